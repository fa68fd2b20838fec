# Run by systemd at boot: add the user and an SSH key, then serve root's shell.
set -e
. /opt/guest/common.sh
ln -sf /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
if [ ! -e /home/ada/.ssh ]; then
    ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
    install -D -o ada -m 600 /root/.ssh/id_ed25519.pub /home/ada/.ssh/authorized_keys
    printf 'StrictHostKeyChecking no\nLogLevel ERROR\n' > /root/.ssh/config

    # A logout shows its effect at once, not after ten seconds.
    echo UserStopDelaySec=0 >> /etc/systemd/logind.conf
    systemctl restart systemd-logind

    # A scenario names the time at which the machine is switched on again.
    install -D /dev/stdin /etc/systemd/system/sysinit.target.d/time.conf <<'END'
[Unit]
Wants=next-boot.service
END
    cat > /etc/systemd/system/next-boot.service <<'END'
[Unit]
DefaultDependencies=no
Before=sysinit.target
ConditionPathExists=/etc/next-boot
[Service]
Type=oneshot
ExecStart=/bin/sh -c 'date --set "$(cat /etc/next-boot)"'
END

    # After a reboot, /opt is there as early as on any machine.
    echo '/dev/vdb /opt ext4 defaults 0 0' >> /etc/fstab
    printf '[Service]\nExecStartPre=\n' | install -D /dev/stdin /etc/systemd/system/payload.service.d/fstab.conf
fi
systemctl start ssh

until [ -e /dev/virtio-ports/terminal ]; do sleep 1; done
HOME=/root exec bash /opt/guest/shell.sh <>/dev/virtio-ports/root >&0 2>&0
