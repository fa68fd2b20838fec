"""The forms of a Dockerfile that Buildah and Podman read otherwise than BuildKit. Pure.

This is no interpreter: it looks at the flags of single instructions, and knows no variable. A form that has another
spelling with the same meaning is respelled. One that would give a wrong image is refused. For one at which some
releases of Buildah stop, there is advice.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import NamedTuple

ModeOf = Callable[[str], int | None]
"""Returns the mode of a regular file of the context, and None for any other name."""

_INSTEAD = "build with BuildKit: BALSA_BUILDER=docker, or BALSA_BUILDER=balsa with its default image"
_ESCAPE = re.compile(r"\A(?:#.*=.*\n)*?#\s*escape\s*=\s*`", re.IGNORECASE)
_PARTS = re.compile(r"""\s*((?:ONBUILD\s+)?\S*)((?:\s+--(?:"[^"]*"|'[^']*'|\S)+)*)\s*(.*)""", re.I | re.S)
_WORD = re.compile(r"""(?:<<-?\s*|\\.|"(?:\\.|[^"\\])*"|'[^']*'|\S)+""")
_HEREDOC = re.compile(r"\d*<<(-?)\s*([^<]+)")
_QUOTED_STEP = re.compile(r"(?:STEP [\d/]+:|\d+/\d+\]) (?!STEP)(.*)")
_OLDER_BUILDAH = {
    r"--mount=\S*\benv=": "read the secret from /run/secrets/ID",
    r"--chmod=[^\d$]": "write the mode in octal, as in --chmod=755",
    r"--(link|parents|exclude|unpack|keep-git-dir|security|device)\b": "do without this flag",
}


class _Instruction(NamedTuple):
    line: int
    keyword: str
    flags: tuple[str, ...]
    rest: str
    heredocs: str

    def __str__(self) -> str:
        return " ".join((self.keyword, *self.flags, self.rest))


def respelled(dockerfile: str, name: str, mode_of: ModeOf) -> str:
    """Return a Dockerfile that means to Buildah what this one means to BuildKit. Raises ClusterError."""
    found = list(_instructions(dockerfile))
    stages = {each.rest.split()[-1].lower() for each in found if _names_a_stage(each)}
    has_sh = all(re.search(r'\b(a|ba|da)?sh"', each.rest) for each in found if each.keyword == "SHELL")
    text = "# escape=`\n" if _ESCAPE.match(dockerfile) else ""
    for each in found:
        new = _with_octal_mode(_with_mount_types(_with_lower_case_stages(each, stages)), mode_of)
        text += "\n" * (each.line - 1 - text.count("\n"))
        text += f"{_with_secret_variables(new) if has_sh else new}\n{new.heredocs}"
    return text


def mounts_the_context(dockerfile: str) -> bool:
    mounts = (_mount(flag) for each in _instructions(dockerfile) for flag in each.flags)
    return any(each.get("type") == "bind" and "from" not in each for each in mounts)


def advice(dockerfile: str, name: str, error: str) -> str:
    """Return a line for each form that may have made Buildah fail with this error."""
    line = line_of(dockerfile, error)
    if re.search(r"/dev/std(err|out)\W+Permission denied", error):
        return (
            f"\n  {name}:{line or '?'}: only root can open /dev/stderr in Buildah; write >&2, or {_INSTEAD}"
        )
    if re.search(r'(while running runtime|"): exit status \d+', error):
        return ""
    return "".join(
        f"\n  {name}:{each.line}: if this Buildah lacks {flag}, {remedy}, or {_INSTEAD}"
        for each in _instructions(dockerfile)
        for flag in each.flags
        for form, remedy in _OLDER_BUILDAH.items()
        if re.match(form, flag) and line in (0, each.line)
    )


def line_of(dockerfile: str, error: str) -> int:
    """Return the line of the last step that an error quotes, or 0 if no single instruction reads so."""
    steps = [each.split() for each in _QUOTED_STEP.findall(error)[-1:]]
    lines = [each.line for each in _instructions(dockerfile) if str(each).split() in steps]
    return lines[0] if len(lines) == 1 else 0


def _instructions(dockerfile: str) -> Iterator[_Instruction]:
    escape = "`" if _ESCAPE.match(dockerfile) else "\\"
    lines = enumerate(re.findall(r".*\n", f"{dockerfile}\n"), start=1)
    written = ((at, it.rstrip("\r\n")) for at, it in lines if it.strip() and not it.lstrip().startswith("#"))
    for number, first in written:
        text = first
        while text.rstrip(" \t").endswith(escape) and not text.rstrip(" \t").endswith(2 * escape):
            text = text.rstrip(" \t")[:-1] + next(written, (0, ""))[1]
        keyword, flags, rest = _PARTS.findall(text)[0]
        keyword = " ".join(keyword.upper().split())
        heredocs = "".join(_heredocs(rest, lines)) if keyword.endswith(("RUN", "COPY", "ADD")) else ""
        yield _Instruction(number, keyword, tuple(_WORD.findall(flags)), rest, heredocs)


def _heredocs(command: str, lines: Iterator[tuple[int, str]]) -> Iterator[str]:
    """Take the lines that belong to the heredocs of a command."""
    for found in filter(None, map(_HEREDOC.fullmatch, _WORD.findall(command))):
        for _, line in lines:
            yield line
            if line.rstrip("\r\n").lstrip("\t" if found[1] else "") == re.sub(r"""["'\\]""", "", found[2]):
                break


def _mount(flag: str) -> dict[str, str]:
    """Return the options of a `--mount`, and none for another flag."""
    if not flag.startswith("--mount="):
        return {}
    options = (each.partition("=") for each in re.sub("[\"']", "", flag.removeprefix("--mount=")).split(","))
    return {"type": "bind"} | {key.lower(): value for key, _, value in options}


def _mount_flag(options: dict[str, str]) -> str:
    text = ",".join(f"{key}={value}" if value else key for key, value in options.items())
    return f'--mount="{text}"' if " " in text else f"--mount={text}"


def _with_mount_types(given: _Instruction) -> _Instruction:
    """Spell out `type=bind`. Without it, Buildah takes the step from its cache although the files have changed."""
    return given._replace(flags=tuple(_mount_flag(_mount(it)) if _mount(it) else it for it in given.flags))


def _names_a_stage(given: _Instruction) -> bool:
    return given.keyword == "FROM" and len(given.rest.split()) == 3


def _with_lower_case_stages(given: _Instruction, stages: set[str]) -> _Instruction:
    def lowered(found: re.Match[str]) -> str:
        return found[0].lower() if found[0].lower() in stages else found[0]

    rest = re.sub(r"\S+", lowered, given.rest) if given.keyword == "FROM" else given.rest
    flags = (re.sub(r"(?<=[-=,]from=)[^,]+", lowered, each) for each in given.flags)
    return given._replace(flags=tuple(flags), rest=rest)


def _with_octal_mode(given: _Instruction, mode_of: ModeOf) -> _Instruction:
    """Write `--chmod=+x` in octal, where it applies to files of the context that have one mode."""
    if given.keyword != "COPY" or any(each.startswith("--from") for each in given.flags):
        return given
    modes = {mode and mode | 0o111 for mode in map(mode_of, given.rest.split()[:-1])}
    if len(modes) != 1 or not (mode := modes.pop()):
        return given
    return given._replace(
        flags=tuple(re.sub(r"^--chmod=a?\+x$", f"--chmod={mode:o}", it) for it in given.flags)
    )


def _with_secret_variables(given: _Instruction) -> _Instruction:
    """Let the shell of a step set the variable that a secret's `env=` names."""
    if given.keyword != "RUN" or given.heredocs or re.match(r'\[\s*"', given.rest):
        return given
    flags, rest = list(given.flags), given.rest
    for number, options in enumerate(map(_mount, given.flags)):
        name = options.pop("env", "")
        if name.isidentifier() and options.keys() - {"required"} == {"type", "id"}:
            file = f"/run/secrets/env-{name}"
            flags[number] = _mount_flag(options | {"target": file, "mode": "0444"})
            # The dot keeps the shell from dropping the value's last newline.
            rest = f'{name}=$(cat {file} 2>/dev/null || :; echo .); export {name}="${{{name}%.}}"; {rest}'
    return given._replace(flags=tuple(flags), rest=rest)
