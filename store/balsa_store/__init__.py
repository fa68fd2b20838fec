"""The store: a replicated key-value store that speaks etcd's v3 API.

Each layer imports only those below it:

cli/        the commands for members and their files
member/     the process: flags, start, listeners and end
api/        the protocols: gRPC, the JSON gateway and the channel
traffic/    the clients' connections, and the record of their requests
service/    the etcd v3 service
backup/     snapshot files and stopped members; bbolt/ and protobuf/ are the formats of etcd's snapshots
state/      the replicated state machine
mvcc/       keys and revisions; lease/, watch/ and auth/ hold the rest of the replicated state
raft/       consensus: the replicated log, its files, elections and snapshots

client/ is a client, which works with a real etcd too. It shares only messages with the rest.
`errors` has the service's errors, and `alarms` explains a member's alarm.
`data_version` has the versions of the data, and the capabilities of each.
`certificate_login` has the header with which Balsa's client asks to be identified by its certificate.
`own_client` marks the connections of Balsa's own processes.
"""
