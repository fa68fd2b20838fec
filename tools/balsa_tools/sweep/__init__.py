"""`balsa test-operator`: a scenario runs as a baseline, then repeatedly with a fault at one of the operator's
writes.

The operator and the scenario reach a temporary cluster through a proxy in this process, which injects the faults.
So no API server has a hook for them.

The modules, by what they are for:

planning    settings; writes (the operator's requests), names (which object names are random), faults (which are
            tried, and in which order)
faults      catalog (one class for each kind), fault_kind (their base class), scene (the state of a run that they
            act on), watches (delayed and broken watches), older_view (stale lists), races (lost updates)
one run     run; injection (calls the fault's hooks), proxy, observer (follows the store), idleness (the clock of
            all waits), operators, scenarios, programs (the user's commands)
comparing   fields and choices (make objects comparable), baseline and baseline_runs (find the differences),
            invariants; coalesced_runs, coalescing and merged_events (the results that are also right when an
            operator has missed changes)
all runs    sweep (schedules them), stage (one temporary cluster), records (files kept between sweeps)
results     outcome, mistakes (the write behind a difference), rights (unused RBAC permissions), text, report (HTML
            and JUnit), masking (keeps secrets out of all of them)
"""
