"""The etcd v3 service: typed requests in and typed responses out, whatever the protocol.

keys           service, limits, methods, messages, quota, quota_guard
watches        watch_session, watch_admission, leader_check
leases         lease_calls, keep_alive, concurrency (locks and elections)
users          auth, auth_messages, guests
the cluster    membership, downgrade, hash_check
"""
