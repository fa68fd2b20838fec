"""The page in a real browser, before a cluster that is made up: by keys alone, with names that are markup."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from pathlib import Path

import orjson
import pytest

from cluster.dashboard.board import Board
from control_plane.journal import Kind
from control_plane.journal.encoder import Recorded
from control_plane.journal.notes import Note
from tests import browser
from tests.browser import Page
from tests.cluster.dashboard import crowd
from tests.control_plane.journal.test_journal import begin

pytestmark = pytest.mark.skipif(browser.found() is None, reason="Chromium is not installed")

MARKUP = "<img src=x onerror=alert(1)>"


async def show(tmp_path: Path, board: Board, use: Callable[[Page], None]) -> None:
    def look(link: str) -> None:
        with browser.started(tmp_path / "profile") as page:
            page.open(link)
            page.until("!!document.querySelector('.grid')")
            use(page)

    async with crowd.served(tmp_path, board) as link:
        await asyncio.to_thread(look, link)


def a_board(pods: int = 50) -> Board:
    board = Board(lambda: int(time.time() * 1000))
    crowd.fill(board, 3, pods)
    return board


async def test_everything_by_keys_alone(tmp_path: Path) -> None:
    def use(page: Page) -> None:
        page.until("document.querySelectorAll('.grid-row').length > 5")
        assert "login" not in str(page.run("location.href"))
        page.press("/")
        page.press("web-7")
        page.until("document.querySelector('.grid').getAttribute('aria-rowcount') === '2'")
        page.press("ArrowDown", "Enter")
        assert page.until("document.querySelector('.panel:not([hidden]) h2')?.textContent") == "pod/web-7"
        page.press("Tab", "Tab")
        for tab in ("events", "history"):
            page.press("ArrowRight")
            page.until(
                f"document.activeElement.id === 'tab-{tab}' && document.activeElement.ariaSelected === 'true'"
            )
        page.press("Escape")
        page.until("document.querySelector('.panel').hidden")
        assert page.run("document.activeElement.getAttribute('role')") == "grid"
        for key, name in (("2", "Machine"), ("3", "Services"), ("4", "Timeline")):
            page.press(key)
            page.until(f"document.title.startsWith('{name}')")

    await show(tmp_path, a_board(), use)


async def test_markup_in_names_is_text(tmp_path: Path) -> None:
    board = a_board(1)
    board.put("pods", "evil", {**crowd.pod(1, "node-1"), "name": MARKUP, "state": MARKUP, "tone": "bad"})

    def use(page: Page) -> None:
        page.until("document.querySelectorAll('.grid-row').length === 2")
        page.run("document.querySelector('.grid-row').click()")
        page.until("!document.querySelector('.panel').hidden")
        page.press("4")
        page.until("document.title.startsWith('Timeline')")
        assert MARKUP in page.text()
        assert page.run("document.images.length") == 0

    await show(tmp_path, board, use)


async def test_a_moment_of_the_past_is_shown_in_every_view(tmp_path: Path) -> None:
    board = a_board(3)

    def use(page: Page) -> None:
        rows = "document.querySelector('.grid').getAttribute('aria-rowcount')"
        page.until(f"{rows} === '4'")
        before = int(time.time() * 1000)
        time.sleep(0.01)
        for id_ in ("p0", "p1"):
            loop.call_soon_threadsafe(board.put, "pods", id_, None)
        page.until(f"{rows} === '2'")
        # The slider's end moves once a second, and means the present.
        page.until(f"Number(document.querySelector('input[type=range]').max) > {before}")
        page.run(
            "(() => { const slider = document.querySelector('input[type=range]'); slider.step = 'any';"
            f" slider.value = {before}; slider.dispatchEvent(new Event('input')); }})()"
        )
        page.until(f"{rows} === '4'")
        page.run("document.activeElement.blur()")
        page.press("l")
        page.until(f"{rows} === '2'")

    loop = asyncio.get_running_loop()
    await show(tmp_path, board, use)


async def test_yesterday_comes_from_the_journal_with_its_causes(tmp_path: Path) -> None:
    then_ms = int(time.time() - 86400) * 1000
    pod = orjson.dumps({"metadata": {"name": "old", "namespace": "default", "uid": "u"}, "spec": {}})
    site, sizes = "example.com/sites/default/shop", [orjson.dumps({"spec": {"size": n}}) for n in (1, MARKUP)]
    (tmp_path / "journal").mkdir()
    writer = begin(tmp_path / "journal", [Recorded(site, 9, then_ms, Kind.KEPT, sizes[0])], 10, then_ms)
    writer.append([Recorded(site, 11, then_ms + 1, Kind.MODIFIED, sizes[1], Note(11, 0, "jane", "patch"))])
    writer.append(
        [Recorded("/pods/default/old", 12, then_ms + 2, Kind.ADDED, pod, Note(12, 0, "op", "create", "", 11))]
    )
    writer.close()

    def use(page: Page) -> None:
        page.until("document.body.dataset.connection === 'live'")
        typed = time.strftime("%Y-%m-%dT%H:%M:%S", time.localtime(then_ms / 1000 + 5))
        page.run(
            "{ const field = document.querySelector('.time-label');"
            f" field.value = '{typed}'; field.dispatchEvent(new Event('change')); }}"
        )
        page.until("document.querySelector('[role=gridcell]')?.textContent === 'old'")
        page.press("4")
        page.until("document.querySelectorAll('.changes li').length === 2")
        page.press("/", "ArrowDown", "Enter")
        assert f"because sites/shop: spec.size: 1 → {MARKUP}" in page.text()
        page.press("Tab", "Enter")
        page.until("document.querySelector('.panel').innerText.includes('because sites/shop was changed')")
        assert page.run("document.images.length") == 0

    await show(tmp_path, a_board(), use)
