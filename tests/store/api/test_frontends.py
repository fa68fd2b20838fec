"""A client port that serves clients with and without TLS."""

from __future__ import annotations

from pathlib import Path

import pytest

from component_base.program.process import FatalError
from store.api import flags
from store.client import StoreClient, StoreError
from tests.store.api.grpc.peer import Peer, Refused
from tests.store.members import Cluster
from tests.store.tls_files import TlsFiles

pytestmark = [pytest.mark.usefixtures("in_process"), pytest.mark.costly]


async def test_one_port_serves_both_schemes_and_only_tls_identifies_a_client(
    tls: TlsFiles, tmp_path: Path
) -> None:
    cluster = Cluster(tmp_path, tls, 1)
    member = cluster.members[0]
    plain_url = f"http://127.0.0.1:{member.port}"
    member.flags = [f"--listen-client-urls={member.url},{plain_url}", f"--advertise-client-urls={member.url}"]
    async with cluster.running(), cluster.client() as secure, StoreClient([plain_url], None) as plain:
        await plain.put(b"a", b"1")
        assert (await plain.members())[0].client_urls == [plain_url]
        assert (await secure.members())[0].client_urls == [member.url]
        for user in ("root", "client"):
            await secure.auth.add_user(user, None)
            await secure.auth.grant_role(user, "root")
        await secure.auth.enable()

        assert (await secure.range(b"a")).kvs[0].value == b"1"
        with pytest.raises(StoreError, match="user name is empty"):
            await plain.range(b"a")
        peer = await Peer.connect(member.port, None)
        with pytest.raises(Refused, match="user name is empty"):
            await peer.call("Range", key=b"a")
        peer.transport.abort()


@pytest.mark.parametrize("flag", ["--guest-denied-prefixes=/registry/", "--guest-host=host.test"])
def test_limits_without_guests_are_refused(flag: str) -> None:
    with pytest.raises(FatalError, match="need --guest-ca-file"):
        flags.check(flags.parser().parse([flag]))
