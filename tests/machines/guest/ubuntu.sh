# Run a command under the restriction of Ubuntu 24.04. Debian's kernel lacks that patch, but has AppArmor's rule
# `userns`: so the command gets a profile that allows all else, and sees a file in place of Ubuntu's sysctl.
set -e
[ "$1" = --inside ] || exec unshare --mount --propagation slave sh "$0" --inside "$@"
shift
apparmor_parser --replace <<'END'
abi <abi/4.0>,
profile restricted flags=(attach_disconnected, mediate_deleted) {
  capability, network, unix, signal, ptrace, mount, umount, pivot_root, dbus, mqueue, io_uring,
  / rwlkm,
  /** rwlkm,
  /** pix,
}
END
# A user namespace may mount /proc only while one mount of it is wholly visible.
mkdir -p /run/whole-proc
mount -t proc proc /run/whole-proc
mount -t tmpfs -o mode=755 sysctls /proc/sys/kernel
ln -s /run/whole-proc/sys/kernel/* /proc/sys/kernel/
echo 1 > /proc/sys/kernel/apparmor_restrict_unprivileged_userns
exec aa-exec --profile restricted -- "$@"
