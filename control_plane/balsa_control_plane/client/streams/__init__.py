"""Streams over an upgraded HTTP connection, which exec, attach and port-forward use.

Shared by the apiserver, which passes these streams on, and the node agent, where they end.
"""
