"""The settings of a run, which flags and a plan file give under the same names."""

from __future__ import annotations

SINGLE = {  # name of the flag and of the key in a file: what it takes, its default, help
    "workload": ("KIND/NAME", "", "aim at a workload or at namespace/NAME; the flag's name can be left out"),
    "command": ("COMMAND", "", "your own test, which is run again and again; it can also follow --"),
    "namespace": ("NAME", "", "namespace of that workload (default: that of your kubeconfig)"),
    "minutes": ("N", "", "how long new rounds begin (default: 2; a workload gets each fault once)"),
    "rounds": ("N", "", "end after so many rounds"),
    "seed": ("N", "", "the same seed draws the same faults again (default: a new one)"),
    "order": ("random|listed", "random", "in which order the faults come; a workload's are listed"),
    "at-once": ("N", "1", "how many faults a round may have"),
    "rest": ("DURATION", "3s", "time without faults after each round; for a workload, 1s"),
    "tolerate": ("DURATION", "5s", "how long a check may fail in one round"),
    "recover": ("DURATION", "60s", "how soon after a round everything has to be well again"),
    "store-clients": ("N", "4", "clients whose history is checked for linearizability; for a workload, 0"),
    "store-compaction": (
        "auto|always|never",
        "auto",
        "auto compacts the store unless you keep own keys there",
    ),
}
REPEATED = {  # key in a file: the flag, what it takes, help
    "faults": ("fault", "FAULT", "a fault, see below (default: all that strike processes)"),
    "checks": ("check", "CHECK", "what has to hold: a URL, 'KIND/NAME condition=NAME', or FILE.py:FUNCTION"),
    "invariants": ("invariant", "CHECK", "a check that fails the run the first time that it is false"),
    "limits": ("limit", "COMPONENT=N", "how many of its processes, or of pods, may be broken at once"),
    "spare": ("spare", "NAME", "a process or component that is never struck"),
}
