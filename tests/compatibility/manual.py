"""The code blocks in the user docs of the last release, and the sessions that say what to do with each of them.

A block is named after its page and the line of its opening fence, as in `guides/ci:6`. A session is a shell script
in `sessions/` that runs blocks, with the functions of `sessions/functions.bash`. `not_run.yaml` lists the other
blocks, except those of the language `text`, which show output.
"""

import re
import shlex
import subprocess
import textwrap
from collections.abc import Iterator
from functools import cache
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple

import yaml

from tests.compatibility.release import ROOT

COMMIT = "76bc71aa5"
SESSIONS = sorted(Path(__file__).with_name("sessions").glob("*.sh"))
_PAGES = ("README.md", "docs/README.md", "docs/tutorial", "docs/guides", "docs/reference")
_FENCED = re.compile(r"^( *)```(\w*)\n(.*?)^\1```$", re.MULTILINE | re.DOTALL)
_PROMPTED = re.compile(r"^\w*\$ ((?:.*\\\n)*.*\n)", re.MULTILINE)
_USE = re.compile(r"^[^#\n]*\b(?:example|block) ([\w/-]+:\d+)", re.MULTILINE)
_UPGRADE_STEP = re.compile(r"^upgrade_step '(.*)'$", re.MULTILINE)
_BALSA = re.compile(r"(?:^ *|run: |&& )balsa (.*)|\$\(balsa ([^)]*)\)", re.MULTILINE)
# The manual abbreviates the command that `balsa token --control-plane` prints.
_JOIN = (
    f"join 192.0.2.11:6443 --token abcdef.0123456789abcdef --discovery-token-ca-cert-hash sha256:{'0' * 64} "
    f"--control-plane --certificate-key {'0' * 64}"
)


class Block(NamedTuple):
    language: str
    text: str  # If the block shows prompts, this has only what follows them.

    @property
    def is_output(self) -> bool:
        return self.language == "text"


@cache
def blocks() -> dict[str, Block]:
    found = {}
    for page in _git("ls-tree", "-r", "--name-only", COMMIT, *_PAGES).splitlines():
        if page.endswith(".md"):
            found.update(_blocks_of(page))
    return found


def _blocks_of(page: str) -> Iterator[tuple[str, Block]]:
    text = _git("show", f"{COMMIT}:{page}")
    fenced = list(_FENCED.finditer(text))
    assert len(re.findall(r"^[ >]*(?:```|~~~)", text, re.MULTILINE)) == 2 * len(fenced), page
    for match in fenced:
        line = text.count("\n", 0, match.start()) + 1
        content = textwrap.dedent(match[3])
        typed = "".join(_PROMPTED.findall(content))
        block = Block("console", typed) if typed else Block(match[2], content)
        yield f"{page.removeprefix('docs/').removesuffix('.md')}:{line}", block


def used_by(session: Path) -> list[str]:
    return _USE.findall(session.read_text())


def upgrade_steps_of(session: Path) -> list[str]:
    return _UPGRADE_STEP.findall(session.read_text())


def not_run() -> list[str]:
    by_reason = yaml.safe_load(Path(__file__).with_name("not_run.yaml").read_text())
    return [name for names in by_reason.values() for name in names]


def command_lines(block: Block) -> Iterator[list[str]]:
    """Yield the arguments of each `balsa` command in a block, without the operators and comments that follow."""
    for match in _BALSA.finditer(block.text.replace("\\\n", " ").replace("join …", _JOIN)):
        words = shlex.split(match[1] or match[2], comments=True)
        yield list(takewhile(lambda word: word not in (">", "|", "&&", "||", "&"), words))


def _git(*words: str) -> str:
    return subprocess.run(["git", "-C", ROOT, *words], capture_output=True, text=True, check=True).stdout
