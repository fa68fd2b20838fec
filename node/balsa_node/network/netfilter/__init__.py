"""The kernel's packet filter, spoken to by netlink: the program `nft` is not needed.

Everything is about the network namespace of the calling thread: see `namespaces.run_in`.
"""
