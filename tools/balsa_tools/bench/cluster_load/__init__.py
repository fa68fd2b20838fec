"""The workload `cluster-load`: Deployments and Services on simulated nodes, in the shape of Kubernetes' own load
test.

shape.py (pure)   which objects there are, and which nodes take them
phases.py         create, rest, roll out, delete
progress.py       follows the Deployments, and counts their ready pods
late_events.py    follows the Events that are written after the pods are ready
probes.py         the writes and lists beside the load, and what the cluster's processes use
"""
