"""The `balsa` command.

    balsa up | down | run | status | why | kill | pause | resume | chaos | logs | export
    balsa env | kubeconfig | image | cloud | net | doctor
    balsa store | apiserver | scheduler | controller-manager | cloud-controller-manager | node | hollow-node
                                                                                     (one process, own flags)

Exit status: 0 done, 1 a ClusterError (one line on stderr), 2 wrong usage, 130 interrupted.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Sequence

from cluster.errors import EXIT_INTERRUPTED, ClusterError

COLLECT_AFTER = 100_000  # new objects; imports make many, and none of them is garbage


def main(argv: Sequence[str] | None = None) -> int:
    gc.set_threshold(COLLECT_AFTER)
    try:
        words = list(sys.argv[1:] if argv is None else argv)
        if words[:1] == ["at"]:  # it is typed again and again, and needs little
            return _at(words[1:])
        from cluster import command_line  # it takes a while to import, in which Ctrl-C may come

        return command_line.run(words)
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED


def _at(words: list[str]) -> int:
    from cluster.past import at_command

    try:
        return at_command.main(words)
    except ClusterError as error:
        from cluster import command_line

        command_line.complain(str(error))
        return 1


if __name__ == "__main__":
    sys.exit(main())
