"""Files that a command line names."""

from pathlib import Path

import pytest

from balsa_base.program import input_files


def test_an_endless_file_is_refused():
    with pytest.raises(OSError, match="more than 64 MiB"):
        input_files.read(Path("/dev/zero"))
