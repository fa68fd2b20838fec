"""The etcd v3 service: typed requests in and typed responses out, whatever the protocol.

keys           methods, service, quota, proposer (a write passes them in this order); messages, limits
watches        watch_session, watch_admission, leader_check
leases         lease_calls, keep_alive, concurrency (locks and elections)
users          auth, auth_messages, guests
backups        download
the cluster    membership, downgrade, capabilities, hash_check
"""
