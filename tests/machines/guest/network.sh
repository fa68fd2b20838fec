# Functions for root, which give the machine a network: the namespace `outside` is its router and all that lies beyond.
# There every name leads to 198.51.100.10, which has a web server and the registry, with a CA that the machine trusts.
ROUTER=203.0.113.1 FAR=198.51.100.10

outside() { nsenter --net=/run/netns/outside "$@"; }
serve() { outside setsid --fork "$@" >>/var/log/outside.log 2>&1 </dev/null; }
listens() { outside ss --listening --tcp --numeric "sport = $1" | grep -q ":$1"; }

# certify NAME [OPTION…] makes /srv/NAME.key and /srv/NAME.crt.
certify() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj "/CN=$1" -keyout "/srv/$1.key" \
        -out "/srv/$1.crt" -not_before 20200101000000Z -not_after 20600101000000Z "${@:2}" 2>/dev/null
    chmod a+r "/srv/$1.key"
}
AS_CA=(-addext keyUsage=critical,keyCertSign)

connect() {
    ip netns add outside
    ip link add uplink up type veth peer eth0 netns outside
    ip address add 203.0.113.2/24 dev uplink
    ip route add default via $ROUTER
    outside sh -c "ip link set lo up; ip link set eth0 up; ip address add $ROUTER/24 dev eth0; ip address add $FAR dev lo"
    if [ -d /run/systemd/system ]; then
        resolvectl dns uplink $ROUTER
    else
        rm -f /etc/resolv.conf
        echo "nameserver $ROUTER" > /etc/resolv.conf
    fi
    if [ ! -e /srv/registry.crt ]; then
        certify public "${AS_CA[@]}"
        certify registry -CA /srv/public.crt -CAkey /srv/public.key -addext basicConstraints=CA:FALSE \
            -addext "subjectAltName=DNS:*.docker.io"
        cp /srv/public.crt /usr/local/share/ca-certificates/
        cat /srv/public.crt >> /etc/ssl/certs/ca-certificates.crt
        mkdir /srv/www
        echo "far away" > /srv/www/index.html
    fi
    cat > /srv/registry.yaml <<END
{version: 0.1, log: {level: error, accesslog: {disabled: true}},
 storage: {filesystem: {rootdirectory: /opt/registry}, maintenance: {uploadpurging: {enabled: false}}},
 http: {addr: "$FAR:443", tls: {certificate: /srv/registry.crt, key: /srv/registry.key}}}
END
    serve dnsmasq --keep-in-foreground --no-resolv --no-hosts --local=/#/ "--address=/#/$FAR"
    serve docker-registry serve /srv/registry.yaml
    serve busybox httpd -f -p 80 -h /srv/www
    retry listens 443
}

# Let the router drop what the machine sends beyond it.
forbid_direct_access() {
    outside nft "add table ip fence; add chain ip fence in { type filter hook input priority 0; };
        add rule ip fence in iif eth0 ip daddr $FAR drop"
}

# proxy PORT_OPTIONS LINE… starts squid at the router's port 3128.
proxy() {
    forbid_direct_access
    printf '%s\n' "http_port 3128 $1" "dns_nameservers $ROUTER" "cache deny all" "cache_mem 0" "pid_filename none" \
        "pinger_enable off" "${@:2}" "http_access allow all" > /srv/squid.conf
    serve squid -N -f /srv/squid.conf
    retry listens 3128
}

authenticating_proxy() {
    echo "ada:$(openssl passwd -apr1 "$1")" > /srv/passwords
    proxy "" "auth_param basic program /usr/lib/squid/basic_ncsa_auth /srv/passwords" "acl known proxy_auth REQUIRED" \
        "http_access deny !known"
}

inspecting_proxy() {
    certify company "${AS_CA[@]}"
    proxy "ssl-bump tls-cert=/srv/company.crt tls-key=/srv/company.key" "ssl_bump stare all" "ssl_bump bump all" \
        "sslcrtd_program /usr/lib/squid/security_file_certgen" "tls_outgoing_options cafile=/srv/public.crt"
}

# The port 3129 passes each connection on to squid after five seconds.
slow_proxy() {
    proxy ""
    serve socat TCP-LISTEN:3129,fork,reuseaddr "SYSTEM:sleep 5; exec socat - TCP\:$ROUTER\:3128"
    retry listens 3129
}

# Send everything through a tunnel to the router, as a VPN's client does.
wireguard() {
    forbid_direct_access
    (umask 077; wg genkey > /srv/near.key; wg genkey > /srv/far.key)
    outside ip link add vpn type wireguard
    outside wg set vpn listen-port 51820 private-key /srv/far.key peer "$(wg pubkey < /srv/near.key)" allowed-ips 10.8.0.2
    outside sh -c "ip address add 10.8.0.1/24 dev vpn; ip link set vpn up"
    printf '%s\n' "[Interface]" "PrivateKey = $(cat /srv/near.key)" "Address = 10.8.0.2/24" "[Peer]" \
        "PublicKey = $(wg pubkey < /srv/far.key)" "Endpoint = $ROUTER:51820" "AllowedIPs = 0.0.0.0/0" |
        install -D -m 600 /dev/stdin /etc/wireguard/vpn.conf
    wg-quick up vpn
}
