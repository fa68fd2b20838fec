"""Dynamic resource allocation (DRA): choose devices for the ResourceClaims of a pod.

inputs       state, claims, requests, devices, pools, taint_rules, usage
the search   allocator, selectors (CEL), extended (extended resources)
the outcome  results, writer, readiness (binding conditions), errors
"""
