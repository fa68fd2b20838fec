"""Skips a cluster's time when a user asks for it. `api/skipped_time.py` says how a skip is recorded and obeyed.

loop       jumps from the end of one wait to the next, and lets the cluster react in between
pod_waits  says from a pod's status whether it needs real time, and when its kubelet acts next (pure)
"""
