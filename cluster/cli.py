"""The entry point of the `balsa` command. `cluster/commands/` has the commands.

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
        from cluster.commands import parser  # it takes a while to import, in which Ctrl-C may come

        return parser.run(words)
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED


def _at(words: list[str]) -> int:
    from cluster.commands import at

    try:
        return at.main(words)
    except ClusterError as error:
        from cluster.commands import parser

        parser.complain(str(error))
        return 1


if __name__ == "__main__":
    sys.exit(main())
