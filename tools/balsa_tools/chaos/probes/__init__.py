"""Observes a cluster and its workloads. Nothing here injects a fault.

the user's checks    probes.py chooses among command_probe.py, http_get.py, presence.py, user_function.py and
                     service_probe.py, which uses routing.py (pure) and sockets.py
their surroundings   environment.py leads them to the cluster, masking.py keeps Secrets out of their output, and
                     session_guard.py ends their processes
Balsa's own checks   store_check.py and api_check.py check consistency; services.py measures outages with work.py;
                     owner.py names what they create
what has happened    happenings.py reads the logs, and changes.py the journal
"""
