"""The command line of `balsa chaos`. Every command imports this file, so it imports nothing."""

from __future__ import annotations

from argparse import SUPPRESS, ArgumentParser, RawDescriptionHelpFormatter

SINGLE = {  # name of the flag and of the key in a file: what it takes, its default, help
    "minutes": ("N", "", "how long new rounds begin (default: 2, unless --rounds is given)"),
    "rounds": ("N", "", "end after so many rounds"),
    "seed": ("N", "", "the same seed draws the same faults again (default: a new one)"),
    "order": ("random|listed", "random", "in which order the faults come"),
    "at-once": ("N", "1", "how many faults a round may have"),
    "rest": ("DURATION", "3s", "calm time after each round"),
    "tolerate": ("DURATION", "5s", "how long a check may fail in one round"),
    "recover": ("DURATION", "60s", "how soon after a round everything has to be well again"),
    "store-clients": ("N", "4", "clients whose history is checked for linearizability; 0: none"),
}
REPEATED = {  # key in a file: the flag, what it takes, help
    "faults": ("fault", "FAULT", "a fault, see below (default: all but pod-kill)"),
    "checks": ("check", "CHECK", "what has to hold: a URL, 'KIND/NAME condition=NAME', or FILE.py:FUNCTION"),
    "limits": ("limit", "COMPONENT=N", "how many of its processes, or of pods, may be broken at once"),
    "spare": ("spare", "NAME", "a process or component that is never struck"),
}
EPILOG = """\
a fault is 'KIND [TARGET] [leader] [count=N] [for=3s..10s] [OPTION]'; a target is a process, a component or all:
  kill                                 the process is killed, and stays away
  pause                                the process is frozen
  partition     direction=both|in|out  the process is cut off; a node with its pods
  slow-network  delay=50ms..400ms      what it receives is late; a node with its pods
  slow-disk     delay=50ms..400ms      every sync of a store member takes longer
  full-disk                            every write of a store member fails
  clock         offset=-10m..10m       its time of day jumps
  node-loss                            a node loses its power, with all its pods
  dns           mode=fail|silent       the name server of a node fails
  pod-kill SELECTOR namespace=default  pods are deleted without grace

examples:
  balsa chaos --minutes 5 --check http://127.0.0.1:30080/health
  balsa chaos --fault node-loss --fault 'pod-kill app=web' --check 'deployment/web condition=Available'
  balsa chaos -f plan.yaml
  balsa chaos inject partition store leader for=30s

exit status: 0 everything held, 1 something did not, 2 the plan is wrong, 3 nothing was proven, 130 interrupted
"""


def arguments(parser: ArgumentParser) -> None:
    parser.epilog, parser.formatter_class = EPILOG, RawDescriptionHelpFormatter
    parser.add_argument(
        "-f", "--plan", metavar="FILE", help="YAML file of these settings; flags take precedence"
    )
    for key, (flag, metavar, text) in REPEATED.items():
        parser.add_argument(
            f"--{flag}", dest=key, metavar=metavar, action="append", help=f"{text}; repeatable"
        )
    for name, (metavar, default, text) in SINGLE.items():
        parser.add_argument(
            f"--{name}", dest=name, metavar=metavar, help=text + f" (default: {default})" * bool(default)
        )
    parser.add_argument(
        "--report", metavar="FILE", default="report.html", help="the report (default: report.html)"
    )
    parser.add_argument("--dry-run", action="store_true", help="print the rounds, and break nothing")
    parser.add_argument("-o", "--output", choices=["text", "json"], default="text", help="form of the output")
    actions = parser.add_subparsers(
        dest="action", metavar="[ACTION]", title="single faults, instead of a run"
    )
    inject = actions.add_parser("inject", help="begin one fault, which ends by itself after 1m or its for=")
    inject.add_argument("words", nargs="+", metavar="WORD", help="the fault, such as: pause node-2 for=30s")
    inject.add_argument(
        "--holder", type=int, default=0, metavar="PID", help="end it also when this process ends"
    )
    listing = actions.add_parser("ls", help="list the faults that are in force")
    heal = actions.add_parser("heal", help="end faults now")
    heal.add_argument("ids", nargs="*", type=int, metavar="ID", help="as ls shows it (default: all)")
    for each in (inject, listing, heal):
        each.add_argument(
            "-o", "--output", choices=["text", "json"], default=SUPPRESS, help="form of the output"
        )
