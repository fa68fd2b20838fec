# Run by systemd at boot: add the user and an SSH key, then serve root's shell.
set -e
hostname laptop
echo '127.0.0.1 localhost laptop' > /etc/hosts
ln -sf /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
if [ ! -e /home/ada ]; then
    useradd --create-home --uid 1000 --shell /bin/bash --groups docker ada
    ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
    install -D -o ada -m 600 /root/.ssh/id_ed25519.pub /home/ada/.ssh/authorized_keys
    printf 'StrictHostKeyChecking no\nLogLevel ERROR\n' > /root/.ssh/config

    # A logout shows its effect at once, not after ten seconds.
    echo UserStopDelaySec=0 >> /etc/systemd/logind.conf
    systemctl restart systemd-logind

    # After a reboot, /opt is there as early as on any machine.
    echo '/dev/vdb /opt ext4 defaults 0 0' >> /etc/fstab
    printf '[Service]\nExecStartPre=\n' | install -D /dev/stdin /etc/systemd/system/payload.service.d/fstab.conf
fi
systemctl start ssh

[ -e /opt/venv/compiled ] || /opt/venv/bin/python -m compileall -qq /opt/venv/lib || true
cp /bin/busybox /opt/guest/shop/
until [ -e /dev/virtio-ports/terminal ]; do sleep 1; done
HOME=/root exec bash /opt/guest/shell.sh <>/dev/virtio-ports/root >&0 2>&0
