"""`balsa chaos`: breaks a cluster on purpose, and says what its users felt.

what is asked for   flags.py, words.py, plan.py, checks.py, fault.py; schedule.py draws rounds from the seed (pure)
in the supervisor   leases.py holds each fault and ends it; cable.py and slow_cable.py break a node's network
in each process     store/component/faults.py
a run               command.py, run.py; strikes.py breaks, steady.py and probes.py watch
the store's history store_check.py, history.py, load.py, operations.py, linearizability.py
what came of it     outcome.py (pure), changes.py, report.py, timeline.py
"""
