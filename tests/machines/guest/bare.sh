# The first process of a machine without systemd: mount what the kernel offers, then serve root's shell.
export PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
mount -t cgroup2 cgroup2 /sys/fs/cgroup
echo +memory +cpu > /sys/fs/cgroup/cgroup.subtree_control
until name=$(grep -lx root /sys/class/virtio-ports/*/name); do sleep 1; done
bash /opt/guest/shell.sh <>"/dev/$(basename "$(dirname "$name")")" >&0 2>&0
