"""The etcd v3 API of one member.

the process     main, flags, etcd_flags, config_file, etcd_directory, join, rejoin, lone_member, new_cluster,
                rescue, housekeeping, endings
the listener    frontends, http1 and http1_parser; behind them grpc/, channel (for our own clients), probes (health
                and version), and json_gateway with json_auth, json_encode, json_messages, json_names,
                json_streams and packed_watch
the service     methods, service, service_parts, messages, errors, long_answers; watch_session, lease_calls, leases,
                keep_alive, leader_check, cluster (membership), auth and auth_messages, concurrency (locks and
                elections), downgrade, named_writes, version_switch, quota and quota_guard, watch_admission, guests
                (the limits of a guest)
the state       commands (entries of the Raft log), machine and machine_snapshot, sessions, recovery, hash_check
snapshots       snapshot_file; etcd_buckets and etcd_restore for etcd's own format
metrics         metrics, metrics_listener, calls
`balsa store`   status_command, snapshot_command, snapshot_download, verify_command, certs_command, credentials
"""
