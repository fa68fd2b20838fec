"""etcd's users, roles and permissions, as replicated state."""
