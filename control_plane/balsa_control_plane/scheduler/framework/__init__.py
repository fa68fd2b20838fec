"""The scheduling framework: extension points, profiles, and what plugins know of pods and nodes.

plugins       interface (the extension points), profile, status, events (queueing hints), fit_error
their inputs  pod_info, node_info, resources, affinity, annotations
"""
