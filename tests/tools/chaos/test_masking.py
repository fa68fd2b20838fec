"""What the user's own checks print is masked before it is cut."""

import pytest

from balsa_launcher.home import Home
from balsa_tools.chaos.probes import probes
from balsa_tools.chaos.syntax import checks
from balsa_tools.evidence.mask import Mask

VALUE = "tulip, " * 500 + "end"
MASK = Mask([VALUE.encode()])


@pytest.mark.parametrize(("times", "shown"), [(1, "bad ***"), (100, "its last line is too long to show")])
async def test_the_last_line_of_a_command(tmp_path, times, shown):
    (tmp_path / "out").write_text(f"bad {VALUE * times}\n")
    check = checks.of_command(f"sh -c 'cat {tmp_path}/out; false'", 0)
    async with probes.opened(check, Home(tmp_path), None, mask=MASK) as probe:
        assert await probe() == f"exit status 1: {shown}"


async def test_what_a_function_prints_and_raises(tmp_path, capfd):
    (tmp_path / "own.py").write_text(
        f"def check():\n print({VALUE[9:]!r})\n raise ValueError({VALUE!r})\nprint({VALUE[:9]!r}, end='')"
    )
    async with probes.opened(
        checks.parse(f"{tmp_path}/own.py:check", 0), Home(tmp_path), None, mask=MASK
    ) as probe:
        assert await probe() == "ValueError: ***"
    assert capfd.readouterr().err == "***\n"
