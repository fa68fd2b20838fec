"""The environment of the user's own checks, which leads them to the cluster under test."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from balsa_launcher.home import HOME_VARIABLE, Home
from balsa_launcher.state import spec_file
from balsa_launcher.store_access import StoreAccess
from balsa_tools import etcdctl_wrapper, store_variables

_MAX_SCRIPT_BYTES = 1 << 18
_CONNECTION_FLAG = re.compile(r"--(endpoints|cacert|cert|key|user)\b")


def of_checks(home: Home, argv: Sequence[str] = ()) -> dict[str, str]:
    """Return the environment for a function, or for the command `argv`. Raises ClusterError.

    A command gets the store's variables that the user has not set, unless they would conflict with its flags for
    etcdctl. A function gets them only as defaults.
    """
    variables = {**os.environ, "KUBECONFIG": str(home.kubeconfig), HOME_VARIABLE: str(home.root)}
    if (spec := spec_file.load(home)) is None:
        return variables
    own = StoreAccess.of(home, spec).variables()
    variables = store_variables.of_user(variables)
    variables |= store_variables.as_defaults(own)
    if argv and Path(argv[0]).name == "etcdctl":  # With a directory, it would bypass the wrapper.
        return store_variables.for_flags(variables, argv[1:])
    if argv and not _bypasses_wrapper(argv):
        variables = store_variables.with_defaults(variables)
    return etcdctl_wrapper.with_wrapper(variables, home.root)


def without_exports(variables: Mapping[str, str]) -> dict[str, str]:
    """Return the environment in which the variables that Balsa has added are only defaults."""
    users = store_variables.without_added(variables)
    added = {name: variables[name] for name in variables.keys() - users.keys() if name.startswith("ETCDCTL_")}
    if not added:
        return dict(variables)
    endpoints = {store_variables.ENDPOINTS: variables[store_variables.ENDPOINTS]}
    return users | store_variables.as_defaults(endpoints | added)


def _bypasses_wrapper(argv: Sequence[str]) -> bool:
    """Tell whether the command, or a script that it names, runs etcdctl by its path with connection flags."""
    paths = [value for value in os.environ.values() if value.endswith("/etcdctl")]
    text = "\n".join([*argv, *paths, *map(_script, (shutil.which(argv[0]) or argv[0], *argv[1:]))])
    reads_variable = re.search(r"\$\{?ETCDCTL_ENDPOINTS", text)
    return "/etcdctl" in text and bool(_CONNECTION_FLAG.search(text)) and not reads_variable


def _script(word: str) -> str:
    """Return the text of the small file with this name, or "" if there is none."""
    with suppress(OSError, ValueError):
        if (path := Path(word)).is_file() and path.stat().st_size <= _MAX_SCRIPT_BYTES:
            return path.read_text()
    return ""
