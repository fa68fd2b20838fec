"""Hollow nodes: many simulated nodes in one process, whose pods run nothing.

main       the process and its flags
nodes      registers the nodes, and keeps their status and Leases
pods       watches their pods, and writes the statuses
pod        the state machine of one pod (pure)
behaviour  what a pod's command and annotations ask it to simulate (pure)
slim       trims watched objects to save memory (pure)
"""
