"""Raft consensus: a durable, linearizable replicated log behind the protocols in `interface`.

`engine.RaftNode` is the engine, and `config.RaftConfig` is its configuration.

the engine     engine, turns (the event loop's side), background, member_chores, history_check,
               stretch (longer timeouts under load)
damaged data   repair/, offline (reading a stopped member's directory)
core/          the deterministic member: elections, replication and reads
network/       the connections between members
storage/       the write-ahead log and the snapshots
shared         interface, config, errors, membership, codec
"""
