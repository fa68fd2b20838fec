"""What plain clients feel of every single fault, beside kube-apiserver on three etcd members.

The clients and Balsa's faults are in tests/support/failover.

kubernetes.py  the peer, and the faults of its store
table.py       tries each fault again and again, and prints the table
"""
