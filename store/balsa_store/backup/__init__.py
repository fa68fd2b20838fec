"""The state outside a running member: snapshot files in etcd's format, and stopped members' directories."""
