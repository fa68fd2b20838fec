"""Real clusters that run out of something: `make shortages` runs the whole table, and CI a few of its cells.

host       a PID and mount namespace with a small disk and cgroups, which keeps a runaway cluster off the machine
resources  how each resource is taken away, and given back
load       writes whose acknowledgements are remembered
"""
