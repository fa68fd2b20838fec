"""The engine of `balsa chaos`: inject faults into a cluster, and report what its users saw.

the plan             settings.py, words.py, plan.py and checks.py parse it into planned.py; schedule.py draws rounds
                     from the seed (pure); aim.py makes checks for a workload, and default_plan.py its faults
a workload           its calls, which are observed; dependencies.py guesses them; leaders.py (Leases), liveness.py
                     (probes), store_leaders.py (elections in the store), empty_dirs.py and naming.py
                     (which pods a run may replace)
the faults           catalog has one class for each kind, on fault_kind.py, and they share a scene.py; strikes.py
                     finds their targets; drain.py, rollout.py, oom.py, endings.py and time_skip.py do longer work
credentials          what the faults that renew tokens and Secrets know about pods
a run                run.py, rounds.py and recovery.py; baseline.py is its control; watchers.py, steady.py and
                     probes.py watch
the load             command_probe.py; http_get.py; for a Service, service_probe.py with routing.py (pure) and
                     sockets.py; presence.py for a workload without one; session_guard.py ends a command
consistency          the check of the store and the API, which store_check.py and api_check.py run on a cluster
outages              services.py probes the cluster's services, with work.py; owner.py names what a run creates
--app                application/ tests a program that uses the store
--observe            observe.py with invariants.py; happenings.py reads kills and elections from the logs
kill --wait          aftermath.py
kill --whole-node    lost_node.py follows the loss, and lost_pods.py gives each pod its fate (pure)
the store's tests    linearizability.py searches for an order of the clients' operations
Secrets              masking.py keeps them out of what checks print
helpers              user_function.py calls a user's check; elections.py reads the store's elections from its logs;
                     environment.py leads a user's check to the cluster
the result           outcome.py (pure); review.py, remedies.py and verdicts.py give each fault its verdict;
                     changes.py; junit.py; report.py with timeline.py, evidence.py and call_graph.py

How the supervisor holds a fault is in `balsa_launcher/faults/`.
"""
