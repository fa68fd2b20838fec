"""The journal of a cluster, opened with the cluster's keys, and copied without them."""

from __future__ import annotations

import shutil
import sys
from contextlib import suppress
from functools import cache
from pathlib import Path

from cluster.errors import ClusterError
from cluster.home import Home
from cluster.state import spec_file
from control_plane.journal import BadJournal, Journal, NoKey
from control_plane.journal.catch_up import catch_up
from control_plane.journal.change import Decrypt

ENCRYPTION_FLAG = "--encryption-provider-config="
MAX_COPY_BYTES = 64 * 1024 * 1024


@cache  # a file is read several times, and each thing is said once
def warn(text: str) -> None:
    print(f"warning: {text}", file=sys.stderr)


def of_cluster(home: Home) -> Journal:
    """Open it so that those who read changes skip damage, with a warning. Raises ClusterError."""
    config = encryption_config(home)
    return Journal(home.journal, home.pki / "journal.key", _decrypting(config) if config else None, warn)


def encryption_config(home: Home) -> Path | None:
    """That of the API servers, if the user has given them one."""
    spec = spec_file.load(home)
    flags = spec.flags.get("apiserver", []) if spec is not None else []
    given = [each.removeprefix(ENCRYPTION_FLAG) for each in flags if each.startswith(ENCRYPTION_FLAG)]
    return Path(given[-1]) if given else None


def copy(home: Home, directory: Path) -> None:
    """Copy the newest files, in place of a former copy. Nobody can read the Secrets in them. Raises OSError."""
    catch_up(home.journal)
    directory.mkdir(exist_ok=True)
    if home.journal.exists() and directory.samefile(home.journal):
        return
    size = 0
    with suppress(BadJournal):
        for former in Journal(directory).segments():
            former.path.unlink()
        for each in reversed(Journal(home.journal).segments()):
            size += Path(shutil.copy(each.path, directory)).stat().st_size
            if size > MAX_COPY_BYTES:
                break


def _decrypting(config: Path) -> Decrypt:
    # Few clusters need these, and they take long to import.
    from control_plane.apiserver.recording.follower import key_of
    from control_plane.apiserver.storage.encryption.errors import BadConfiguration, CannotDecrypt
    from control_plane.apiserver.storage.encryption.reload import Encryption

    try:
        transformers = Encryption(config, reloads=False).values.transformers
    except BadConfiguration as error:
        raise ClusterError(str(error)) from error

    def decrypt(name: str, value: bytes) -> bytes:
        if transformer := transformers.of(key_of(name)):
            with suppress(CannotDecrypt):
                return transformer.decrypt(value, key_of(name))[0]
        raise NoKey(f"{config} has no key for {name}")

    return decrypt
