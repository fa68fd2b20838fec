"""etcd's JSON gateway."""
