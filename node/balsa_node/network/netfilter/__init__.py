"""The kernel's packet filter, spoken to by netlink: the program `nft` is not needed.

    batch.py          tables, chains, rules and sets, changed together or not at all
    expressions.py    what a rule consists of
    held_packets.py   packets that wait for a decision of this process (NFQUEUE)
    flows.py          lists and deletes conntrack entries
    connections.py    tells conntrack of connections that are older than its tracking
    wire.py           netlink's messages and attributes

Everything is about the network namespace of the calling thread: see `namespaces.run_in`.
"""
