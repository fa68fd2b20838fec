"""The groups of the tiers above the quick one. A file belongs to the first group of its tier that names it, and the
last group of each tier takes the rest, so no test is in none."""

from collections.abc import Iterable
from functools import cache
from pathlib import PurePath
from typing import NamedTuple

from tests.support import tiers
from tests.support.layout import DIRECTORIES, FOLDERS
from tests.support.tiers import E2E, INTEGRATION, PEERS, UPGRADE


class Group(NamedTuple):
    """`tests` has files and folders below tests/, and `folders` beginnings of the paths that they test,
    without the name of the package: `node/dns/` stands for node/balsa_node/dns/.

    `minutes` is about how long a long group takes on two cores. The longest groups start first.
    """

    name: str
    tier: str
    tests: str
    folders: str
    minutes: int = 0

    @property
    def paths(self) -> list[str]:
        return [str(PurePath("tests", name)) for name in self.tests.split() or ["."]]


def _e2e(names: str) -> str:
    return " ".join(f"e2e/test_{name}.py" for name in names.split())


def _peers(names: str) -> str:
    return " ".join(f"peers/test_{name}.py" for name in names.split())


_API = "control_plane/api/ control_plane/apiserver/ control_plane/cel/"
_LIFECYCLE = "cluster/lifecycle/ cluster/supervisor/ cluster/state/ cluster/components/ cluster/settings/"
_NETWORK = "node/network/ node/proxy/ node/dns/ node/ingress/"

GROUPS = (
    Group("node-rootless", INTEGRATION, "node/test_as_user.py", f"node/runtime/ node/images/ {_NETWORK}"),
    Group(
        "apiserver",
        INTEGRATION,
        "control_plane/apiserver/",
        f"{_API} control_plane/journal/ store/client/ certs/",
    ),
    Group("node", INTEGRATION, "node/", "node/"),
    Group("control-plane", INTEGRATION, "control_plane/", "control_plane/"),
    Group("store", INTEGRATION, "store/ chaos/ kit/store/", "store/ certs/ kit/store/"),
    Group("cluster", INTEGRATION, "cluster/ tools/", "cluster/ tools/"),
    Group("simulations", INTEGRATION, "sim/", "store/ control_plane/controllers/ cluster/machines/"),
    Group("others", INTEGRATION, "", ""),
    Group("conformance", E2E, "conformance/", "control_plane/ node/"),
    Group("servers", E2E, _e2e("high_availability"), f"cluster/machines/ node/machine/ {_LIFECYCLE}"),
    Group("kills", E2E, _e2e("kill_matrix"), "cluster/supervisor/ cluster/health/ tools/chaos/ node/dns/"),
    Group("killed-commands", E2E, _e2e("killed_commands"), f"cluster/machines/ tools/saved/ {_LIFECYCLE}"),
    Group(
        "machines",
        E2E,
        _e2e("machines store_on_machines existing_etcd own_data"),
        "cluster/machines/ cluster/lifecycle/ tools/saved/ node/machine/ node/network/ store/",
    ),
    Group("examples", E2E, "examples/", "tools/sweep/ cluster/faults/ tools/chaos/ kit/ examples/"),
    Group(
        "chaos",
        E2E,
        _e2e(
            "chaos bench bench_with_etcd bench_workloads slow_and_dead"
            " store_only store_states store_commands store_clients"
        ),
        "tools/chaos/ cluster/faults/ tools/bench/ store/",
        minutes=40,
    ),
    Group(
        "applications",
        E2E,
        _e2e("chaos_application client_faults"),
        "tools/chaos/ cluster/faults/ store/traffic/ examples/store-service/ examples/store-replicas/",
    ),
    Group(
        "lifecycle",
        E2E,
        f"shortages/ {_e2e('accidents by_load housekeeping changes store_size supervisor')}",
        f"{_LIFECYCLE} cluster/health/ component_base/ certs/",
    ),
    Group("kubectl", E2E, "e2e/kubectl/ e2e/tunnels/", f"{_API} node/agent/streaming/"),
    Group("small-machine", E2E, _e2e("small_machine host_paths"), "node/runtime/ node/agent/"),
    Group("network", E2E, _e2e("dual_stack proxy_modes"), _NETWORK),
    Group(
        "manual",
        E2E,
        _e2e("first_session builds tutorial raft_lesson prepared edits kind kit envtest"),
        "README.md docs/ pyproject.toml cluster/ tools/ kit/",
    ),
    Group("core", E2E, _e2e("core"), ""),
    Group("workloads", E2E, "", "control_plane/ node/ tools/why/ tools/past/ kit/", minutes=55),
    Group("upgrade", UPGRADE, "", f"{_LIFECYCLE} store/ control_plane/apiserver/storage/", minutes=35),
    Group("peers-apiserver", PEERS, f"peers/api/ peers/outbound/ {_peers('envtest_flags')}", "", minutes=50),
    Group(
        "peers-etcd",
        PEERS,
        f"{_peers('store store_streams store_commands etcd_flags')} peers/drop_in/test_streams.py",
        "",
        minutes=20,
    ),
    Group("peers-exchange", PEERS, _peers("exchange etcd_releases"), ""),
    Group("peers-others", PEERS, "", ""),
)


def of_tier(tier: str) -> list[Group]:
    return [group for group in GROUPS if group.tier == tier]


def arguments_of(group: Group) -> list[str]:
    """Return the arguments with which pytest finds the files of a group."""
    siblings = of_tier(group.tier)
    taken = (path for earlier in siblings[: siblings.index(group)] for path in earlier.paths)
    return [*group.paths, *(f"--ignore={path}" for path in taken if _is_in(group, path))]


def files_of(group: Group) -> list[str]:
    """List the files of a group that are in the folders of its tier."""
    return [file for file in _files() if _folder_tier(file) == group.tier and _group_of(file) is group]


def touched(paths: Iterable[str]) -> list[Group]:
    """Select the groups that belong to these files of the repository. One without folders belongs to all.

    The comparisons with the real programs are never selected, because few machines have those programs.
    """
    paths = list(paths)
    return [
        group for group in GROUPS if group.tier != PEERS and any(_belongs_to(group, path) for path in paths)
    ]


def in_package(path: str) -> str:
    """Insert the package's name into a path of `Group.folders`."""
    folder, _, rest = path.partition("/")
    directory = dict(zip(FOLDERS, DIRECTORIES, strict=True)).get(folder)
    return f"{directory}/{rest}" if directory else path


def _belongs_to(group: Group, path: str) -> bool:
    if not path.startswith("tests/"):
        return not group.folders or path.startswith(tuple(map(in_package, group.folders.split())))
    folder, _, name = path.rpartition("/")
    if name.startswith("test_"):
        return _group_of(path) is group
    return any(_group_of(file) is group for file in _files() if file.startswith(f"{folder}/"))


@cache
def _group_of(file: str) -> Group:
    return next(group for group in of_tier(_folder_tier(file) or INTEGRATION) if _is_in(group, file))


def _is_in(group: Group, path: str) -> bool:
    return any(f"{path}/".startswith(f"{own}/") for own in group.paths)


def _folder_tier(file: str) -> str | None:
    return tiers.tier_of_folder(tiers.HERE.parent / file)


@cache
def _files() -> list[str]:
    return [str(file.relative_to(tiers.HERE.parent)) for file in sorted(tiers.HERE.rglob("test_*.py"))]
