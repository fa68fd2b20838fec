"""The entry point of the `balsa` command. `cluster/commands/` has the commands.

Exit status: 0 done, 1 a ClusterError (one line on stderr), 2 wrong usage, 130 interrupted.
"""

from __future__ import annotations

import gc
import os
import sys
from collections.abc import Sequence

from cluster import surroundings
from cluster.errors import EXIT_INTERRUPTED, ClusterError

COLLECT_AFTER = 100_000  # new objects; imports make many, and none of them is garbage


def main(argv: Sequence[str] | None = None) -> int:
    gc.set_threshold(COLLECT_AFTER)
    if argv is None:
        surroundings.settle()
    try:
        return _run(list(sys.argv[1:] if argv is None else argv))
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    except ClusterError as error:
        from cluster.commands import parser

        parser.complain(str(error))
        return 1


def _run(words: list[str]) -> int:
    from cluster.commands import selection

    if not words and "_ARGCOMPLETE" in os.environ:
        from cluster.commands import completion

        completion.answer()
    words = selection.take(words, 0)
    if words[:1] == ["at"]:  # it is typed again and again, and needs little
        from cluster.commands import at

        return at.main(selection.take(selection.take(words, 1), 2)[1:])
    from cluster.commands import parser  # it takes a while to import, in which Ctrl-C may come

    return parser.run(words)


if __name__ == "__main__":
    status = main()
    gc.freeze()
    sys.exit(status)
