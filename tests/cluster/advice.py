"""Reads advice as a user does."""

import re


def commands_in(output: str) -> list[str]:
    """Return the arguments of each `balsa` command that the output advises, without those that only look."""
    found = re.findall(
        r"(?:`|^  )(?:BALSA_HOME=\S+ )?\S*balsa ((?:up|resume|chaos heal)\b[^`\n]*)", output, re.M
    )
    return list(dict.fromkeys(found))
