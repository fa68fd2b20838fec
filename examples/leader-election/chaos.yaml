rounds: 1
rest: 3s
faults: ["pod-pause app=ledger leader for=10s"] # twice as long as the leader's lease
checks: [{python: "checks.py:ledger_is_written", tolerate: 20s}]
invariants: ["checks.py:only_one_replica_writes"]
