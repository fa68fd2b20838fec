"""`balsa chaos --app`: its settings, its temporary store and its output. `chaos.application` does the work."""

from __future__ import annotations

import asyncio
import os
import shutil
import time
from argparse import ArgumentParser, Namespace
from dataclasses import replace

from balsa_launcher.client import ClusterClient
from balsa_launcher.lifecycle import launch
from balsa_launcher.state import spec_file
from balsa_tools.chaos.application import run, trials
from balsa_tools.chaos.faults import plan as plans
from balsa_tools.chaos.faults.plan import Settings
from balsa_tools.chaos.results.outcome import Outcome
from balsa_tools.chaos.syntax import words
from balsa_tools.chaos.syntax.words import BadPlan
from balsa_tools.commands import chaos_port, hints, up
from balsa_tools.commands import run as run_command
from balsa_tools.commands.chaos_results import Results

_TAKEN = ("app", "command", "seed", "tolerate", "recover", "faults", "port", "require-proof")
_PATIENCE = "10s"


def test(args: Namespace, given: Settings) -> int:
    """Test the application, and return the exit status. Raises ClusterError."""
    flags = [name for name in ("observe", "history", "dry_run") if getattr(args, name)]
    for name in (*given.single, *given.repeated, *flags):
        if name not in _TAKEN:
            raise BadPlan(f"--app chooses its own faults and checks, so it takes no {name.replace('_', '-')}")
    if not given.single["app"].strip():
        raise BadPlan("--app needs the command line of a program")
    command = given.single.get("command")
    if command and shutil.which(program := words.split(command)[0]) is None:
        raise BadPlan(f"the command {program} that follows --app is not found, or is not executable")
    kinds = [
        words.choice("a fault of --app", kind, trials.KINDS) for kind in given.repeated.get("faults", ())
    ]
    plan = plans.of(replace(given, repeated={}))
    patience_s = words.seconds("tolerate", given.single.get("tolerate", _PATIENCE), plans.MAX_WAIT_S, 1.0)
    application = run.Application(
        given.single["app"], command, kinds or trials.KINDS, plan.recover_s, patience_s
    )
    port = words.number("port", given.single.get("port", str(chaos_port.ETCD_PORT)), 0, 65535)
    outcome = Outcome(plan.seed, time.time(), replay=given.replay(None, hints.program()), is_of_program=True)
    with (
        launch.interrupted_by_signals(),
        chaos_port.reserved(port),
        run_command.temporary_cluster(_store_settings(port), {}) as (_, variables),
    ):
        cluster = ClusterClient(*spec_file.existing())
        results = Results(args, cluster, plan)
        endpoint = cluster.spec.store_endpoints()[0].replace("https:", "http:", 1)
        os.environ.clear()
        os.environ.update(variables, ETCDCTL_ENDPOINTS=endpoint, ETCD_ENDPOINTS=endpoint)
        results.say(f"The seed is {plan.seed}. The temporary store is at {endpoint}.")
        try:
            asyncio.run(run.run(cluster, application, outcome, results.say))
        except KeyboardInterrupt:
            outcome.interrupted = True
        outcome.seconds = time.time() - outcome.began
        return results.finish(outcome)


def _store_settings(port: int) -> Namespace:
    """Choose one member, which suffices for the faults of clients."""
    parser = ArgumentParser()
    up.settings_arguments(parser)
    ports = [] if port == chaos_port.ANY_PORT else [f"--port={port}"]
    return parser.parse_args(["--store-only=on", "--stores=1", "--plain-http=on", *ports])
