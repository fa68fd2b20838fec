"""Programs on etcd's clients for Go (in `tests/peers/go/story`), Java, Rust and Node, against a real store.

Each connects by the variables of `balsa env`, and goes through the same story with the key that its argument names:
it puts the key with a lease, reads it, watches it, revokes the lease, and prints what it saw.
"""
