"""Keeps the Python names of earlier releases working: what a program imported from a checkout then, it still can.

    table.py     where each moved or removed name is today
    hook.py      decides whether a process gets the import hook; each of the six packages asks it
    serving.py   the import hook
    adapters.py  lets a function accept its earlier arguments beside today's
    records.py   lets a class be used as the dataclass or named tuple that it was

The other modules implement, on top of today's code, the released names that it no longer needs:

    by package       api, apiserver, cluster, sweep, node, store, network_policy
    CEL              cel, cel_costs, cel_trees
    wire formats     wire, wire_http2, ingress_streams
    chaos runs       chaos_history, chaos_load
    optimisations    dataclass_cache, deferred_events, free_pages, once_per_template
    without callers  unused_cluster, unused_control_plane, unused_node, constants

Today's code uses nothing from here but `hook`, and runs without the import hook.
"""
