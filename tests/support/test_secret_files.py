"""The check that follows each test notices a secret that Balsa writes for others to read."""

import pytest

from balsa_certs.files import PRIVATE_MODE, PUBLIC_MODE, write_atomic
from tests.support import secret_files

KEY = b"-----BEGIN EC PRIVATE KEY-----\n"


@pytest.mark.parametrize(
    ("name", "content", "mode", "is_exposed"),
    [
        ("ca.key", b"anything", PUBLIC_MODE, True),
        ("ca.key", b"anything", 0o640, True),
        ("ca.key", KEY, PRIVATE_MODE, False),
        ("ca.crt", KEY, PUBLIC_MODE, True),
        ("ca.crt", b"-----BEGIN CERTIFICATE-----\n", PUBLIC_MODE, False),
        ("config", b"user:\n  client-key-data: LS0t\n", PUBLIC_MODE, True),
        ("joined.json", b'{"token":"abc.def"}', PUBLIC_MODE, True),
        ("joined.json", b'{"token":""}', PUBLIC_MODE, False),
        ("tokens.csv", b"abc,admin,admin", PUBLIC_MODE, True),
        ("snapshots/before", b"every Secret", PUBLIC_MODE, True),
        ("backup.db", b"every Secret", PUBLIC_MODE, True),
    ],
)
def test_a_secret_is_known_by_name_or_content(tmp_path, name, content, mode, is_exposed):
    write_atomic(tmp_path / name, content, mode)
    found = secret_files.exposed(secret_files.take_written())
    assert found == ([str(tmp_path / name)] if is_exposed else [])


def test_what_a_test_writes_itself_does_not_count(tmp_path):
    (tmp_path / "ca.key").write_bytes(KEY)
    (tmp_path / "ca.key").chmod(PUBLIC_MODE)
    assert secret_files.take_written() == []


def test_compiled_source_does_not_count(tmp_path):
    (tmp_path / "__pycache__").mkdir()
    write_atomic(tmp_path / "__pycache__" / "tokens.pyc", KEY, PUBLIC_MODE)
    assert secret_files.take_written() == []
