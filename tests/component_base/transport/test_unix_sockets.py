"""A socket can be bound and reached in a directory of any depth, with and without Linux's O_PATH."""

import os
import socket
from pathlib import Path

import pytest

from balsa_base.transport.unix_sockets import MAX_ADDRESS_BYTES, short_address


@pytest.fixture(params=["with O_PATH", "without"], autouse=True)
def system(request, monkeypatch):
    if request.param == "without":
        monkeypatch.delattr(os, "O_PATH")


@pytest.mark.parametrize("depth_bytes", [0, 200])
def test_the_address_is_short_and_leads_to_the_path(tmp_path_factory, depth_bytes):
    path = tmp_path_factory.mktemp("s") / ("d" * depth_bytes) / "a.sock"
    path.parent.mkdir(exist_ok=True)
    with short_address(path) as address, socket.create_server(address, family=socket.AF_UNIX):
        assert (len(address) <= MAX_ADDRESS_BYTES, path.is_socket()) == (True, True)
        with short_address(path) as again, socket.socket(socket.AF_UNIX) as client:
            client.connect(again)
    assert address == str(path) or not Path(address).parent.exists()
    assert path.is_socket()


def test_a_missing_directory_is_an_error(tmp_path):
    with pytest.raises(FileNotFoundError), short_address(tmp_path / "missing" / "a.sock"):
        pass
