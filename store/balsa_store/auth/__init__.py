"""etcd's users, roles and permissions, as replicated state.

table      the state machine of users and roles
messages   its commands and its state, as they are in the log and in snapshots
authorize  which permissions a request needs
ranges     the key ranges that permissions cover
reserved   the key prefixes that guests may not touch
passwords  bcrypt hashes
tokens     the tokens that a member accepts, and their expiry
errors     etcd's authentication errors
"""
