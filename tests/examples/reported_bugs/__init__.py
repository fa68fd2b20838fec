"""The gallery of publicly reported bugs in etcd's client libraries, which `balsa chaos --app` has to find.

Each folder with an `entry.toml` is one bug. `entries.py` describes that file, and `programs.py` builds the folder's
program. `gallery.py` runs the trials, and `scores.py` judges their verdicts. An entry's `confirm.py` shows its bug
on real etcd, with `lab.py`, `proxy.py` and `scenarios.py`. `smoke/` has the shared smoke tests.
"""
