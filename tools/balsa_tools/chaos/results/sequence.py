"""Draws a verdict's requests as a sequence diagram: processes on the left, members on the right, and time
downwards. Rows have a fixed height, so the distance between them says nothing about time. Pure.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from balsa_store.client import request_text
from balsa_store.client.request_record import LEASE_EXPIRE, WATCH_END, Client, Request
from balsa_tools.chaos.results.verdicts import FaultSpan
from balsa_tools.report.markup import Markup, tag

MAX_REQUESTS = 40  # With more, the middle is left out.
_LEAST_WIDTH = 1080
_TIME_WIDTH = 100
_LANE_WIDTH = 160
_LEAST_GAP = 300  # between the processes and the members
_HEAD_HEIGHT = 44
_STEP = 26  # the height of an arrow with its label
_MAX_LABEL_CHARS = 100
_MAX_NAME_CHARS = 22


class _Note(NamedTuple):
    """A row that is no request, such as the start of a fault."""

    time_s: float
    text: str


def drawn(requests: Sequence[Request], spans: Sequence[FaultSpan], instances: Mapping[int, int]) -> Markup:
    """`instances` has the number of each of the program's instances, by the ID of its session."""
    ordered = sorted(requests, key=lambda request: request.time_s)
    notes = [note for span in spans for note in _notes(span)]
    if (omitted := len(ordered) - MAX_REQUESTS) > 0:
        middle = slice(MAX_REQUESTS // 2, MAX_REQUESTS // 2 + omitted)
        notes.append(_Note(ordered[middle.start].time_s, f"{omitted:,} more requests are not drawn"))
        del ordered[middle]
    rows: list[Request | _Note] = [*notes, *ordered]
    return _Diagram(ordered, instances).drawn(sorted(rows, key=lambda row: row.time_s))


def _notes(span: FaultSpan) -> list[_Note]:
    if span.is_instant:
        return [_Note(span.from_s, f"fault: {span.name}")]
    end = f"{span.name} ends after {span.to_s - span.from_s:.1f} s"
    return [_Note(span.from_s, f"fault: {span.name} begins"), _Note(span.to_s, end)]


class _Diagram:
    def __init__(self, requests: Sequence[Request], instances: Mapping[int, int]) -> None:
        self._instances = instances
        senders = [request.client for request in requests if request.method != LEASE_EXPIRE]
        senders.sort(key=lambda client: instances.get(client.session, 0))
        self._clients = {client.identity: client for client in senders}
        self._members = sorted({request.member for request in requests})
        lanes = len(self._clients) + len(self._members)
        self._width = max(_LEAST_WIDTH, _TIME_WIDTH + lanes * _LANE_WIDTH + _LEAST_GAP)
        self._y = _HEAD_HEIGHT + 8

    def drawn(self, rows: Sequence[Request | _Note]) -> Markup:
        backs = []
        fronts: list[Markup] = []
        for row in rows:
            top = self._y
            fronts.append(tag("text", request_text.clock(row.time_s)[-12:], x=6, y=top + 17, class_="time"))
            fronts += self._note(row) if isinstance(row, _Note) else self._request(row)
            if isinstance(row, _Note) or row.fault:
                tone = "note" if isinstance(row, _Note) else "struck"
                backs.append(
                    tag("rect", x=0, y=top, width=self._width, height=self._y - top, rx=4, class_=tone)
                )
            self._y += 4
        box = f"0 0 {self._width} {self._y + 4}"
        lanes = self._lanes()
        return tag(
            "svg", *backs, *lanes, *fronts, viewBox=box, class_="sequence", role="img", aria_label="Requests"
        )

    def _client_x(self, client: Client) -> float:
        return _TIME_WIDTH + (list(self._clients).index(client.identity) + 0.5) * _LANE_WIDTH

    def _member_x(self, member: str) -> float:
        return self._width - (len(self._members) - self._members.index(member) - 0.5) * _LANE_WIDTH

    def _lanes(self) -> Iterator[Markup]:
        for client in self._clients.values():
            number = self._instances.get(client.session)
            name = f"instance {number}" if number else "process"
            yield from self._lane(self._client_x(client), name, request_text.client(client))
        for member in self._members:
            yield from self._lane(
                self._member_x(member), request_text.printable(member), "member of the store"
            )

    def _lane(self, x: float, name: str, detail: str) -> Iterator[Markup]:
        width = _LANE_WIDTH - 10
        yield tag("path", d=f"M{x} {_HEAD_HEIGHT}V{self._y}", class_="life")
        yield tag("rect", x=x - width / 2, y=1, width=width, height=_HEAD_HEIGHT - 1, rx=6, class_="head")
        yield _text(name, x, 19, "who", _MAX_NAME_CHARS)
        yield _text(detail, x, 35, "detail", _MAX_NAME_CHARS + 2)

    def _note(self, note: _Note) -> Iterator[Markup]:
        yield _text(note.text, (_TIME_WIDTH + self._width) / 2, self._y + 17, "who")
        self._y += _STEP

    def _request(self, request: Request) -> Iterator[Markup]:
        member_x = self._member_x(request.member)
        action = request_text.action(request)
        revision = f"rev {request.revision}, " if request.revision else ""
        answer = f"{revision}{request_text.outcome(request)}"
        if request.method == LEASE_EXPIRE:  # The member does this by itself.
            yield tag("circle", cx=member_x, cy=self._y + 13, r=5)
            yield _text(f"{action}: {answer}", member_x - 12, self._y + 17, "label own")
            self._y += _STEP
            return
        client_x = self._client_x(request.client)
        if request.method == WATCH_END:
            yield from self._arrow(member_x, client_x, f"{action}: {answer}", "reply")
        else:
            yield from self._arrow(client_x, member_x, action, "call")
            yield from self._arrow(member_x, client_x, answer, "reply" if request.is_answered else "lost")
        self._y += 8

    def _arrow(self, from_x: float, to_x: float, label: str, kind: str) -> Iterator[Markup]:
        self._y += _STEP
        y = self._y - 3
        if kind == "lost":  # It ends in a cross before it arrives.
            end_x = to_x + 50
            tip = f"M{end_x - 6} {y - 6}l12 12m0 -12l-12 12"
        else:
            end_x = to_x
            back = -9 if to_x > from_x else 9
            tip = f"M{to_x + back} {y - 4}L{to_x} {y}L{to_x + back} {y + 4}"
        yield tag("path", d=f"M{from_x} {y}H{end_x}", class_=f"arrow {kind}")
        yield tag("path", d=tip, class_=f"tip {kind}")
        yield _text(label, (from_x + to_x) / 2, y - 6, f"label {kind}")


def _text(text: str, x: float, y: float, kind: str, most_chars: int = _MAX_LABEL_CHARS) -> Markup:
    if len(text) <= most_chars:
        return tag("text", text, x=x, y=y, class_=kind)
    # The end has the PID, or the outcome.
    shortened = f"{text[: most_chars // 2 - 1]}…{text[-(most_chars // 2) :]}"
    return tag("text", shortened, tag("title", text), x=x, y=y, class_=kind)
