"""An upgrade: version 2 moves a setting into a Secret, and deletes the ConfigMap of version 1 before it has."""

import sys

from plain import CONFIGMAPS, REPAIRED, SECRETS, delete, ensure, get, name_of, run


def first(shop):
    ensure(CONFIGMAPS, {"name": name_of(shop)}, data={"format": "old"})


def second(shop):
    name = name_of(shop)
    old = get(CONFIGMAPS, name)
    if old and not REPAIRED:
        delete(CONFIGMAPS, name)
    ensure(SECRETS, {"name": name}, stringData=old["data"] if old else {"format": "newer"})
    if old and REPAIRED:
        delete(CONFIGMAPS, name)


run(second if sys.argv[1:] == ["2"] else first)
