balsa up --store-only
balsa store put greeting hello
example guides/store-recovery:40
example guides/store-recovery:225
(
  example guides/store-recovery:179
  printed '^hello$'
  example guides/store-recovery:133 URL "${ETCDCTL_ENDPOINTS%%,*}"
  balsa down --delete --name restored
)
balsa down
example guides/store-recovery:286
example guides/store-recovery:142 DIR .balsa/store/store-1
example guides/store-recovery:155
example guides/store-recovery:308 DIR .balsa/store/store-1
example reference/recovery-cases:183 set-aside/NAME-UID/ ''
example guides/existing-etcd:108
balsa down --delete --name previous
for member in store-1 store-2 store-3; do
  example guides/store-recovery:239 store-1 $member
done
balsa up
balsa down
rm -r .balsa/store/store-2 .balsa/store/store-3
example guides/store-recovery:114
eventually '^hello$' balsa store get greeting
balsa down --delete
example guides/store-recovery:206
eventually '^hello$' balsa store get greeting
balsa down --delete

# The members that the reader starts.
example guides/store-instead-of-etcd:77
eventually '^OK$' etcdctl --endpoints http://127.0.0.1:12379 put a b
eventually 'leads in term' example guides/store-instead-of-etcd:87
kill $!
example guides/store-recovery:70 'etcdctl member remove' 'eventually removed etcdctl member remove' \
  OLD-ID "$(etcdctl member list | awk -F', ' '$3 == "m3" { print $1 }')"
export ETCDCTL_ENDPOINTS=http://127.0.0.1:12379
eventually 'added to cluster' example guides/store-recovery:80 https://HOST:PORT http://127.0.0.1:42380
example guides/store-recovery:87 m1=…,m2=… "${members%,*}" 'https://HOST:PORT …' \
  'http://127.0.0.1:42380 --listen-peer-urls http://127.0.0.1:42380 --listen-client-urls http://127.0.0.1:42379 &'
eventually promoted example guides/store-recovery:93 \
  NEW-ID "$(etcdctl member list | awk -F', ' '$4 ~ /42380/ { print $1 }')"
kill $(jobs -pr)
wait

for i in 1 2 3; do
  chosen=(NEW-DIR "new-$i" m1=…,m2=…,m3=… "$members" '--name m1' "--name m$i")
  example guides/store-recovery:248 "${chosen[@]}"
  example guides/store-recovery:256 "${chosen[@]}" \
    ' …' " --listen-peer-urls http://127.0.0.1:${i}2380 --listen-client-urls http://127.0.0.1:${i}2379 &"
done
eventually '^hello$' etcdctl get greeting
