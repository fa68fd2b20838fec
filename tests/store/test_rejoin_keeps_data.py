"""`--rejoin` makes room only in a directory that has promised nothing."""

import shutil

import pytest

from store.component.exits import EXIT_FORGOTTEN
from tests.store.members import running_cluster

pytestmark = pytest.mark.usefixtures("in_process")


async def test_a_member_that_has_lost_only_its_log_keeps_the_rest(tmp_path, tls):
    async with running_cluster(tmp_path, tls, flags=["--rejoin"]) as cluster:
        (member,) = cluster.members
        await member.terminate()
        shutil.rmtree(member.data_dir / "member/wal")
        (kept := member.data_dir / "member/a copy").write_text("perhaps the last one")
        await member.start()
        status, why = await member.ended()
    assert (status, "is missing" in why, kept.exists()) == (EXIT_FORGOTTEN, True, True)
