"""The lock file has a version of each dependency for each supported Python."""

import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

ROOT = Path(__file__).parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
PYTHONS = [each.split()[-1] for each in PROJECT["classifiers"] if ":: 3." in each]


@pytest.mark.parametrize("python", PYTHONS)
def test_every_dependency_is_locked_within_its_bounds(python):
    lines = [
        each for each in (ROOT / "requirements.lock").read_text().splitlines() if not each.startswith("#")
    ]
    where = {"python_version": python, "python_full_version": f"{python}.0"}
    pins = (each for each in map(Requirement, lines) if not each.marker or each.marker.evaluate(where))
    locked = {each.name: str(each.specifier).removeprefix("==") for each in pins}
    for group in (PROJECT["dependencies"], *PROJECT["optional-dependencies"].values()):
        for wanted in map(Requirement, group):
            version = locked.get(canonicalize_name(wanted.name))
            assert version is not None, f"{wanted}: type make lock"
            assert wanted.specifier.contains(version, prereleases=True), f"{wanted}: type make lock"
