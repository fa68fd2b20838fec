"""Makes every command that a message suggests name the user's cluster, wherever the message is printed.

While a command runs, its standard output and standard error pass text through `hints.as_typed`. A message
therefore needs no code of its own for this. The user's data is never rewritten, because it takes one of these ways:

- Keys, values and logs are written as bytes, to the stream's `buffer`.
- A command that prints data, or a document for programs, keeps its plain standard output.
- A child process writes to the file descriptors directly.
- Other text of the user's goes to `wording.verbatim(stream)`, or is quoted as `hints.as_typed` describes.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, redirect_stderr, redirect_stdout
from typing import Any, TextIO, cast

from balsa_tools.commands import hints


@contextmanager
def naming_cluster(*, prints_data: bool) -> Iterator[None]:
    """Rewrite the suggested commands that the block prints. With `prints_data`, standard output stays as it is."""
    with ExitStack() as streams:
        # Python sets a stream to None if its file descriptor was closed at the start.
        if sys.stderr:
            streams.enter_context(redirect_stderr(cast(TextIO, _MessageStream(sys.stderr))))
        if sys.stdout and not prints_data:
            streams.enter_context(redirect_stdout(cast(TextIO, _MessageStream(sys.stdout))))
        yield


class _MessageStream:
    def __init__(self, stream: TextIO) -> None:
        self.verbatim = stream
        self._pid = os.getpid()

    def write(self, text: str) -> int:
        # The supervisor is a fork of `balsa up`, and its log is for all readers.
        is_rewritten = ("balsa " in text or "kubectl " in text) and os.getpid() == self._pid
        self.verbatim.write(hints.with_cluster_name(text) if is_rewritten else text)
        return len(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.verbatim, name)
