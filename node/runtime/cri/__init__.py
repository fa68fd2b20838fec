"""A client of the Container Runtime Interface, and one containerd for each node."""
