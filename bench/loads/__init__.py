"""Runs the Go program in `bench/go` against Balsa and Kubernetes, in turns.

rounds.py          the driver `loads`: which sides and loads, and how often
durability.py      the driver `durability`: the writes, beside Kubernetes on three members of etcd
program.py         builds and runs the Go program against one cluster
usage.py           the CPU time and memory of a cluster's processes
medians.py (pure)  the medians and ratios of several rounds
"""
