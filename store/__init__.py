"""The store: a replicated key-value store that speaks etcd's v3 API.

api/        the server: etcd's API as JSON and gRPC, and the state machine behind it
raft/       consensus: the replicated log, its file, elections, snapshots
mvcc/       keys and revisions; lease/, watch/ and auth/ hold the rest of the replicated state
bbolt/      the file format of etcd's snapshots
client/     a client, which works with a real etcd too
alarms      explains a member's alarm

`data_version` has the versions of the data, and the capabilities of each.
`certificate_login` has the header with which Balsa's client asks to be identified by its certificate.
"""
