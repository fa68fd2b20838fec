# The first process of a machine made of namespaces: put its files together, then serve root's shell.
set -e
base=$1 payload=$2
cd "$3"
mkdir -m 755 upper work root home
mkdir -m 1777 tmp
mount -t overlay -o "lowerdir=$base,upperdir=upper,workdir=work,userxattr" overlay root
# Balsa's overlays cannot have their upper layers on this one.
mount --bind home root/home
mount --bind tmp root/tmp
mount --bind -o ro "$payload" root/opt
mount -t proc proc root/proc
mount -t sysfs -o ro sys root/sys
mount -t tmpfs -o mode=755 run root/run
mount -t tmpfs -o mode=755 dev root/dev
mkdir -m 1777 root/dev/pts root/dev/shm root/run/lock
mount -t devpts -o ptmxmode=666 pts root/dev/pts
for each in null zero full random urandom tty; do
    touch root/dev/$each
    mount --bind /dev/$each root/dev/$each
done
ln -s pts/ptmx /proc/self/fd root/dev/
ln -s fd/0 root/dev/stdin
ln -s fd/1 root/dev/stdout
ln -s fd/2 root/dev/stderr
cd root
pivot_root . mnt
umount --lazy /mnt

ip link set lo up
. /opt/guest/common.sh
exec bash /opt/guest/shell.sh
