"""`etcd` is a store member, and `kube-apiserver` an API server without Balsa's add-ons.

Controllers, a scheduler and simulated nodes are children of the API server's process, which end with it. They are
administrators by a token that only they are given.
"""

from __future__ import annotations

import argparse
import os
import secrets
import signal
import sys
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

WILDCARDS = {"0.0.0.0": "127.0.0.1", "::": "::1"}
ALONE = ("--leader-elect=false", "--secure-port=0")


@dataclass(frozen=True, slots=True)
class Extras:
    """What runs beside the API server."""

    controllers: str = ""
    scheduler: bool = False
    nodes: int = 0

    def words(self) -> list[str]:
        return [self.controllers, str(int(self.scheduler)), str(self.nodes)]

    @classmethod
    def of(cls, words: Sequence[str]) -> Extras:
        return cls(words[0], bool(int(words[1])), int(words[2]))


def main(argv: list[str]) -> int:
    program, extras, flags = argv[0], Extras.of(argv[1:4]), argv[4:]
    if program == "etcd":
        from store.api.main import main as store

        return store([each for each in flags if not each.startswith("--unsafe-no-fsync")])
    from cluster.supervisor import fork

    fork.import_aiohttp()
    from control_plane.apiserver.main import main as apiserver

    flags = ["--enable-add-ons=false", *flags]
    if extras == Extras():
        return apiserver(flags)
    with tempfile.TemporaryDirectory(prefix="balsa-envtest-") as directory:
        tokens, children = _start_extras(extras, flags, Path(directory))
        try:
            return apiserver([*flags, f"--token-auth-file={tokens}"])
        finally:
            for pid in children:  # they have nothing to save
                os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, 0)


def _start_extras(extras: Extras, flags: list[str], directory: Path) -> tuple[Path, list[int]]:
    """Return the API server's file of tokens, and the PIDs."""
    from certs.kubeconfig import KubeConfig
    from cluster import components
    from cluster.supervisor import fork
    from control_plane.apiserver import config, serving_certificate
    from store.component.process import FatalError

    args = config.parser().parse(flags)
    try:
        certificate, _ = serving_certificate.files(args)
        given = args.token_auth_file.read_text() if args.token_auth_file else ""
    except (FatalError, OSError) as error:
        sys.exit(f"kube-apiserver: {error}")
    token, tokens, kubeconfig = secrets.token_hex(32), directory / "tokens.csv", directory / "kubeconfig"
    tokens.write_text(f"{token},balsa:envtest,balsa:envtest,system:masters\n{given}")
    host = WILDCARDS.get(args.bind_address, args.bind_address)
    server = f"https://{f'[{host}]' if ':' in host else host}:{args.secure_port}"
    KubeConfig(server, certificate.read_bytes(), token=token).write(kubeconfig)
    wanted = dict(_extra_flags(extras, args, certificate))
    for name in wanted:
        components.load(name)
    return tokens, [
        fork.start(name, [f"--kubeconfig={kubeconfig}", *more], fork.INHERITED, (), title=name)
        for name, more in wanted.items()
    ]


def _extra_flags(extras: Extras, args: argparse.Namespace, ca: Path) -> Iterator[tuple[str, list[str]]]:
    if extras.controllers:
        yield (
            "controller-manager",
            [
                *ALONE,
                f"--controllers={extras.controllers}",
                "--use-service-account-credentials=false",
                f"--root-ca-file={ca}",
                f"--service-cluster-ip-range={args.service_cluster_ip_range}",
                f"--service-account-private-key-file={args.service_account_signing_key_file or ''}",
            ],
        )
    if extras.scheduler:
        yield "scheduler", [*ALONE]
    if extras.nodes:
        yield "hollow-node", [f"--count={extras.nodes}", "--secure-port=0"]
