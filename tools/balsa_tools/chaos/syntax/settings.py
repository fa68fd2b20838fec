"""The settings of a run, which flags and a plan file give under the same names."""

SINGLE = {  # name of the flag and of the key in a file: what it takes, its default, help
    "workload": ("KIND/NAME", "", "target a workload or namespace/NAME; can also be a positional argument"),
    "command": ("COMMAND", "", "a test command to run repeatedly; it can also follow --"),
    "app": (
        "COMMAND",
        "",
        "test a program that uses etcd: start it on a temporary store, and aim faults at it",
    ),
    "ready": (
        "CHECK",
        "",
        "with --app: a URL, FILE.py:FUNCTION or command that passes once the program has started",
    ),
    "before": (
        "COMMAND",
        "",
        "with --app: run this whenever the store is new or emptied, to seed keys or users",
    ),
    "after-start": ("COMMAND", "", "with --app: run this after each start of the program, until it succeeds"),
    "stores": (
        "1|3|5",
        "",
        "with --app: how many members the store has, whose endpoints the program gets (default: 1)",
    ),
    "replicas": (
        "N",
        "",
        "with --app: how many copies run, each with its number in $BALSA_REPLICA (default: 1)",
    ),
    "port": ("N", "", "with --app: the port of the temporary store; 0 takes a free one (default: 2379)"),
    "namespace": ("NAME", "", "namespace of that workload (default: from your kubeconfig)"),
    "minutes": (
        "N",
        "",
        "stop starting new rounds after this many minutes (default: 2; a workload gets each fault once)",
    ),
    "rounds": ("N", "", "stop after this many rounds"),
    "seed": ("N", "", "random seed; reuse it to repeat the same faults (default: a new one)"),
    "order": ("random|listed", "random", "order of the faults; a workload uses listed"),
    "at-once": ("N", "1", "how many faults a round may have"),
    "rest": ("DURATION", "3s", "time without faults after each round; for a workload, 1s"),
    "tolerate": ("DURATION", "5s", "how long a check may fail in one round; with --app, the default is 10s"),
    "recover": ("DURATION", "60s", "time allowed for recovery after each round"),
    "store-clients": ("N", "4", "clients whose history is checked for linearizability; for a workload, 0"),
    "store-compaction": (
        "auto|always|never",
        "auto",
        "whether the run compacts the store; auto does unless the store contains your own keys",
    ),
    "require-proof": ("", "false", "exit with 3 if any verdict is ?"),
}
SWITCHES = ("require-proof",)  # Their flags take no value. A file gives true or false.
OF_APP = ("ready", "before", "after-start", "stores", "replicas", "port")  # These settings need `app`.
REPEATED = {  # key in a file: the flag, what it takes, help
    "faults": (
        "fault",
        "FAULT",
        "a fault to inject, see below (default: all faults of processes, nodes and machines)",
    ),
    "checks": (
        "check",
        "CHECK",
        "a check to repeat throughout the run: a URL, 'KIND/NAME condition=NAME', or FILE.py:FUNCTION",
    ),
    "invariants": ("invariant", "CHECK", "a check that fails the run the first time that it is false"),
    "limits": (
        "limit",
        "COMPONENT=N",
        "maximum number of a component's processes, or of pods, with a fault at the same time",
    ),
    "spare": ("spare", "NAME", "a process or component to exclude from faults"),
}
