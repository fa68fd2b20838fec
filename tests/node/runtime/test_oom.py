"""Finding the shim that is to kill a container."""

import pytest

from balsa_node.runtime import oom
from balsa_node.runtime.interface import NotFound
from balsa_node.runtime.process.shim_client import ShimGone


async def test_only_the_shim_of_the_container_is_asked(tmp_path):
    (tmp_path / "runtime/sandboxes/1/containers/a").mkdir(parents=True)
    with pytest.raises(ShimGone):
        await oom.kill(tmp_path, "a")
    with pytest.raises(NotFound, match="built-in runtime"):
        await oom.kill(tmp_path, "b")
