"""What is typed after `balsa`: which command it is, and how errors are answered."""

from __future__ import annotations

import argparse
import sys

from certs.errors import CertsError
from cluster import commands
from cluster.commands import env
from cluster.commands.hints import as_typed
from cluster.components import AT_FIRST_USE, COMPONENTS, load
from cluster.errors import EXIT_INTERRUPTED, ClusterError, Interrupted
from cluster.lifecycle.progress import error_line

DISTRIBUTIONS = ("balsa-cluster", "balsa")


def run(words: list[str]) -> int:
    """Run a command, and return its exit status; see `cluster.cli`."""
    if words and (words[0] in COMPONENTS or words[0] in AT_FIRST_USE):
        env.lead_to_own_store(words)
        return load(words[0])(words[1:])
    args = _parse(words)
    try:
        status: int = args.run(args)
        sys.stdout.flush()
    except ClusterError as error:
        complain(str(error))
        return EXIT_INTERRUPTED if isinstance(error, Interrupted) else 1
    except CertsError as error:
        complain(f"{error}; `balsa kubeconfig` creates missing certificates again")
        return 1
    except BrokenPipeError:  # the reader of our output has seen enough
        sys.stderr.close()
        return 0
    except OSError as error:  # a disk that is full or read-only, a file of another user
        complain(f"{error.strerror or error}: {error.filename}" if error.filename else str(error))
        return 1
    return status


def complain(text: str) -> None:
    """Print the one line of a command that has failed."""
    print(error_line(sys.stderr, as_typed(text)), file=sys.stderr)


def _parse(words: list[str]) -> argparse.Namespace:
    """Parse the arguments, or exit with status 2 and the usage of the command that was meant."""
    parser, by_name = _parsers(words)
    if not words:
        parser.print_help()
        parser.exit()
    args, unknown = parser.parse_known_args(words)
    if unknown:
        by_name[args.command_name].error(f"unrecognized arguments: {' '.join(unknown)}")
    return args


def _parsers(words: list[str]) -> tuple[argparse.ArgumentParser, dict[str, argparse.ArgumentParser]]:
    """Build the parsers. Only the command that `words` name gets its arguments."""
    meant = next((word for word in words if not word.startswith("-")), "")
    parser = argparse.ArgumentParser(
        prog="balsa",
        description="Run a Kubernetes-compatible cluster as processes of this machine.",
        epilog=f"Flags of single components: balsa {{{','.join(COMPONENTS)}}} --help",
        allow_abbrev=False,
    )
    parser.add_argument(
        "--version", action="version", version=f"balsa {version()}" if "--version" in words else ""
    )
    subparsers = parser.add_subparsers(required=True, metavar="COMMAND")
    by_name = {}
    for command in commands.COMMANDS:
        sub = subparsers.add_parser(
            command.name,
            help=command.help,
            description=f"{command.help[0].upper()}{command.help[1:]}.",
            allow_abbrev=False,
        )
        if command.name == meant:
            command.arguments(sub)
        sub.set_defaults(run=command.run, command_name=command.name)
        by_name[command.name] = sub
    return parser, by_name


def version() -> str:
    """Return the version of the installed distribution."""
    from importlib import metadata  # it takes longer than most commands

    for name in DISTRIBUTIONS:
        try:
            return metadata.version(name)
        except metadata.PackageNotFoundError:
            continue
    return "(not installed)"
