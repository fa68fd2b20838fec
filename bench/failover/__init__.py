"""What plain clients feel of every single fault, beside kube-apiserver on three etcd members.

clients.py     writers, readers, watches and HTTP clients, none of which sends a request twice
balsa.py       a default cluster with a web server, and its faults
kubernetes.py  the peer, and the faults of its store
table.py       tries each fault again and again, and prints the table
"""
