"""The picture of a run: a lane for each check, for each process that was struck, and for pods and nodes. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from cluster.chaos.markup import Markup, tag
from cluster.chaos.outcome import Outcome, Record

STEPS_S = (1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1800, 3600, 7200)
PIXELS_PER_S = 2.5  # at least, up to MAX_PIXELS: a long run scrolls
MIN_PIXELS, MAX_PIXELS, TICK_PIXELS = 700, 20_000, 70


def clock(seconds: float) -> str:
    return f"{int(seconds // 60)}:{int(seconds % 60):02}"


class Timeline:
    def __init__(self, outcome: Outcome) -> None:
        self._outcome = outcome
        self._length_s = max(outcome.seconds, 1.0)
        self._pixels = min(max(self._length_s * PIXELS_PER_S, MIN_PIXELS), MAX_PIXELS)

    def drawn(self) -> Markup:
        lanes = [*map(self._check, self._outcome.checks), *self._faults(), *self._marks(), self._axis()]
        inside = tag("div", *lanes, style=f"min-width:{self._pixels:.0f}px")
        return tag("div", inside, class_="timeline", tabindex=0, role="group", aria_label="Timeline")

    def _check(self, record: Record) -> Markup:
        blows = (blow for each in self._outcome.rounds for blow in each.blows)
        shades = [tag("i", class_="shade", style=self._place(each.from_s, each.to_s)) for each in blows]
        slowest_s = max([*record.slowest_s.values(), 0.001])
        bars = "".join(
            f"M{at} 100h1v-{max(4, 100 * took / slowest_s):.0f}h-1z" for at, took in record.slowest_s.items()
        )
        answers = tag(
            "svg", tag("path", d=bars), viewBox=f"0 0 {self._length_s:.2f} 100", preserveAspectRatio="none"
        )
        outages = [
            tag(
                "i",
                class_="outage",
                style=self._place(each.from_s, each.to_s),
                title=f"{each.to_s - each.from_s:.1f} s: {each.reason}",
            )
            for each in record.outages
        ]
        return _lane(record.name, [*shades, answers, *outages], "tall")

    def _faults(self) -> Iterator[Markup]:
        lanes = defaultdict(list)
        for round_ in self._outcome.rounds:
            for blow in round_.blows:
                place, link = self._place(blow.from_s, blow.to_s), f"#round-{round_.number}"
                band = tag(
                    "a", round_.number, class_="fault", style=place, href=link, title=blow, aria_label=blow
                )
                for name in {"killed pods" if "/" in each else each for each in blow.struck}:
                    lanes[name].append(band)
        return (_lane(name, bands) for name, bands in sorted(lanes.items()))

    def _marks(self) -> Iterator[Markup]:
        lanes = defaultdict(list)
        for each in self._outcome.marks:
            tone = "mark up" if each.is_good else "mark down"
            lanes[each.lane].append(tag("i", class_=tone, style=self._place(each.at_s), title=each.text))
        return (_lane(f"changes of {name}", marks) for name, marks in sorted(lanes.items()))

    def _axis(self) -> Markup:
        least_s = self._length_s * TICK_PIXELS / self._pixels
        step_s = next((each for each in STEPS_S if each >= least_s), STEPS_S[-1])
        times = range(0, int(self._length_s - least_s / 2) + 1, step_s)
        return _lane("", [tag("span", clock(each), style=self._place(each)) for each in times], "axis")

    def _place(self, from_s: float, to_s: float | None = None) -> str:
        width = "" if to_s is None else f";width:{(to_s - from_s) / self._length_s:.3%}"
        return f"left:{from_s / self._length_s:.3%}{width}"


def _lane(name: str, things: list[Markup], kind: str = "") -> Markup:
    return tag(
        "div",
        tag("div", name, class_="name", title=name),
        tag("div", *things, class_="track"),
        class_=f"lane {kind}",
    )
