"""Chooses faults and injects them.

choosing     plan.py parses a plan, and schedule.py draws its rounds from the seed (pure); strikes.py finds targets
the kinds    catalog/ has one class for each kind, on fault_kind.py, and they share a scene.py
longer work  drain.py, rollout.py, oom.py, endings.py, time_skip.py, credentials/, lost_node.py and lost_pods.py
afterwards   steady.py tells when the cluster is healthy again; remedies.py explains a failure (pure)

How the supervisor holds a fault is in `balsa_launcher/faults/`.
"""
