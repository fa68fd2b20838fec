"""The scenario `services`: whole members, started from their flags, under everything that etcd's API offers.

It runs on the event loop, the network and the faults of `tests.sim.cluster`, so it needs an interpreter of its own.

simulation.py  one seed: its steps, the time without faults, and the checks of progress
plan.py        draws the steps of a seed
members.py     the members' processes, and disks whose writes fail
ledger.py      the truth: every change that a member has applied, with its time
wire.py        gRPC and the JSON gateway behind one interface
client.py      calls with deadlines, logins and failover
expiries.py    the rule that a deposed leader expires no lease
lease_time.py  the rules on a lease's remaining time
keys.py, watches.py, leases.py, lease_streams.py, locks.py, access.py, membership.py, backups.py
               each a workload with its rules
"""
