"""Released functions and methods of the package `cluster` that nothing calls any more."""

from __future__ import annotations

from argparse import ArgumentParser, ArgumentTypeError
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from typing import TYPE_CHECKING, Any

from cluster import settings
from cluster.state import urls

if TYPE_CHECKING:
    from cluster.home import Home
    from cluster.lifecycle.manifests import Manifest
    from cluster.sweep.scenarios import Step
    from cluster.sweep.settings import Settings
    from cluster.sweep.stage import Stage
    from control_plane.api.meta import Object


OF_THIS_MACHINE = tuple(key for key, each in settings.by_key().items() if not each.is_saved)


def arguments(parser: ArgumentParser) -> None:
    parser.add_argument("process", metavar="PROCESS", help="name of a process, such as store-1 or supervisor")
    parser.add_argument("-f", "--follow", action="store_true", help="continue to print new lines")
    parser.add_argument(
        "-n",
        "--tail",
        type=_parse_line_count,
        default=100,
        metavar="LINES",
        help="number of lines from the end (default: 100)",
    )


def _parse_line_count(text: str) -> int:
    if not (text.isascii() and text.isdigit()):
        raise ArgumentTypeError(f"{text!r} is not a number of lines")
    return int(text)


@asynccontextmanager
async def prepared(
    home: Home,
    settings: Settings,
    environment: Mapping[str, str],
    setup: Sequence[Manifest],
    steps: Sequence[Step],
) -> AsyncIterator[Stage]:
    from cluster.sweep.stage import Stage

    async with AsyncExitStack() as stack:
        stage = Stage(home, settings, steps, stack)
        await stage.prepare(environment, setup)
        yield stage


def of_published_ports(self: urls.Urls) -> list[str]:
    return list(urls._browser_urls(self.published_endpoints()))


def of_ingress(self: urls.Urls, ingress: Object) -> Iterator[str]:
    return urls._browser_urls(self.ingress_endpoints(ingress))


def run_watch(args: Any, file: Any, up: Any, *, must_ask: bool) -> int:
    """Follow the edits with an `up` of three arguments, which builds by itself."""
    from cluster.commands import watch

    return watch.follow(args, file, lambda *given: up(*given[:3]), must_ask=must_ask)
