"""`balsa save` leaves out a node's own files only if no pod has added to them."""

import pytest

from balsa_node.agent.plugins.places import Places
from balsa_node.agent.volumes import node_start, usual_directories


def replace_with_link(path):
    path.rmdir()
    path.symlink_to("opt")


@pytest.mark.parametrize(
    "change",
    [
        lambda host: (host / "var/lib/state").touch(),
        lambda host: (host / "mnt/empty").mkdir(),
        lambda host: (host / "data").mkdir(),
        lambda host: replace_with_link(host / "srv"),
    ],
)
def test_any_addition_is_data(tmp_path, change):
    node_start.prepare(places := Places(tmp_path))
    assert (places.host / "var/lib").is_dir()
    assert usual_directories.hold_no_data(places.host)
    change(places.host)
    assert not usual_directories.hold_no_data(places.host)
