"""Finds out about the user's workloads: their pods, calls, leaders, probes and volumes."""
