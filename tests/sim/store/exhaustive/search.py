"""Tries every order of events from a prepared state, breadth first, so that a violation has its shortest trace.

Each direction of a connection is a queue. Its first message is delivered or waits for ever, which covers
partitions. All else is counted against the start's bounds: a message is lost, or comes again behind the others, or
shares the turn of the next input; a member crashes at rest, or before a sync of any of its turns.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import permutations
from typing import NamedTuple

from store.raft.codec import decode
from tests.sim.store.exhaustive import rules
from tests.sim.store.exhaustive.machine import QUEUED, RECONNECT, Automaton, Input
from tests.sim.store.exhaustive.starts import Start
from tests.sim.store.invariants import Violation
from tests.sim.store.network import _describe

_OF_MESSAGES = ("lose", "duplicate", "bunch")
_MAX_CHECKS, _MAX_SETTLING = 200_000, 500


class State(NamedTuple):
    members: tuple[int, ...]
    links: tuple[tuple[bytes, ...], ...]
    left: tuple[str, ...]  # the events that may still happen, as `Start.bounds` spells them
    history: int


class Event(NamedTuple):
    name: str
    input: Input
    spends: tuple[str, ...] = ()
    fate: str = ""  # of the message

    def __str__(self) -> str:
        kind, peer, message, mode = self.input
        text = f"{kind} {peer}".strip()
        if kind == "deliver":
            text = f"from {peer}, {_describe(decode(message)) if message else 'a new connection'}"
        crash = f"; it crashes before sync {mode}" if mode > 0 else ""
        return f"{self.name}: {text}{f' ({self.fate})' if self.fate else ''}{crash}"


@dataclass
class Result:
    states: int = 0
    depth: int = 0  # every order of up to so many events was tried
    is_complete: bool = False  # the bounds allow no further state
    violation: str = ""
    trace: list[str] = field(default_factory=list)


class Search:
    def __init__(self, start: Start) -> None:
        self._start, self._names = start, start.voters + start.joiners
        self._members = [Automaton(each, start.voters, self._names) for each in self._names]
        self._links = {pair: at for at, pair in enumerate(permutations(self._names, 2))}
        self._histories, self._history_numbers = [rules.History()], {rules.History(): 0}
        self._checked = lru_cache(_MAX_CHECKS)(self._check)

    def run(self, max_states: int) -> Result:
        """Search until the bounds are used up, or until there are `max_states`."""
        first, depth = self._prepare(), 0
        parents, level = {first: None}, [first]
        while level:
            following = []
            for state in level:
                if len(parents) >= max_states:
                    return Result(len(parents), depth)
                for event in self._events(state):
                    try:
                        reached = self._step(state, event)
                    except Violation as error:
                        return Result(
                            len(parents), depth, False, str(error), [*self._trace(parents, state), str(event)]
                        )
                    if reached not in parents:
                        parents[reached] = state
                        following.append(reached)
            level, depth = following, depth + 1
        return Result(len(parents), depth - 1, True)

    def _trace(self, parents: dict, state: State) -> list[str]:
        if (parent := parents[state]) is None:
            return []
        event = next(each for each in self._events(parent) if self._step(parent, each) == state)
        return [*self._trace(parents, parent), str(event)]

    def _prepare(self) -> State:
        state = State((0,) * len(self._names), ((),) * len(self._links), (), 0)
        for word in self._start.script.split():
            kind, among, peer = _parts(word)
            if kind == "settle":
                state = self._settle(state, among or self._names)
            elif kind == "drop":
                state = state._replace(links=((),) * len(self._links))
            elif ">" in kind:
                source, target = kind.split(">")
                state = self._step(
                    state,
                    Event(target, Input("deliver", source, state.links[self._links[source, target]][0])),
                )
            else:
                state = self._step(state, Event(among, Input(kind, peer)))
        return state._replace(left=tuple(sorted(self._start.bounds.split())))

    def _settle(self, state: State, among: str) -> State:
        for _ in range(_MAX_SETTLING):
            inside = (each for each in self._events(state) if each.name in among and each.input.peer in among)
            if (event := next(inside, None)) is None:
                return state
            state = self._step(state, event)
        raise AssertionError("the prepared state does not come to rest")

    def _events(self, state: State) -> Iterator[Event]:
        allowed = _allowed(state.left, self._names)
        for name, member, number in zip(self._names, self._members, state.members, strict=True):
            local, fates, crashes = allowed[name]
            events = [*local]
            for source in self._names:
                if source != name and (queue := state.links[self._links[source, name]]):
                    events += _deliveries(name, source, queue[0], RECONNECT in queue[1:], fates)
            for event in events:
                yield event
                if crashes and not event.fate and event.input.kind != "crash":
                    for sync in range(member.next(number, event.input).syncs):
                        yield Event(name, event.input._replace(mode=sync + 1), (*event.spends, crashes[0]))

    def _step(self, state: State, event: Event) -> State:
        """Return the state after an event. Raises Violation."""
        (name, given, spends, fate), (members, links, left, history) = event, state
        links, at = list(links), self._names.index(name)
        if given.kind == "deliver":
            queue = links[link := self._links[given.peer, name]]
            again = (given.message,) if fate == "duplicate" else ()
            links[link] = queue[queue.index(given.message) + 1 :] + again
        if fate != "lose":
            done, views = self._members[at].next(members[at], given), self._members[at].views
            if done.error:
                raise Violation(f"{name} fails: {done.error}")
            before, members = members[at], (*members[:at], done.state, *members[at + 1 :])
            self._send(links, name, done.sent)
            read = done.reads if given.kind == "read" else 0
            if read or done.answers or views[before] != views[done.state]:
                seen = tuple(each.views[number] for each, number in zip(self._members, members, strict=True))
                history = self._checked(history, name, views[before], seen, done.answers, read)
        return State(members, tuple(links), _without(left, spends) if spends else left, history)

    def _send(self, links: list, name: str, sent: tuple) -> None:
        for target, message in sent:
            there, back = self._links[name, target], self._links[target, name]
            if message == RECONNECT:
                links[back] = ()
            if RECONNECT not in links[back]:  # or else this member still writes to the old connection
                links[there] += (message,)

    def _check(self, number: int, name: str, before: tuple, views: tuple, answers: tuple, read: int) -> int:
        history = self._histories[number].with_read(name, read) if read else self._histories[number]
        history = rules.check(history, name, before, dict(zip(self._names, views, strict=True)), answers)
        if history not in self._history_numbers:
            self._history_numbers[history] = len(self._histories)
            self._histories.append(history)
        return self._history_numbers[history]


@lru_cache(_MAX_CHECKS)
def _deliveries(
    name: str, source: str, first: bytes, has_restarted: bool, fates: tuple[str, ...]
) -> list[Event]:
    events = [Event(name, Input("deliver", source, first))]
    if has_restarted:  # the rest of the old connection may be lost, and nothing of it comes on the new one
        return [*events, Event(name, Input("deliver", source, RECONNECT))]
    for word in fates if first != RECONNECT else ():
        fate = _parts(word)[0]
        events.append(
            Event(name, Input("deliver", source, first, QUEUED if fate == "bunch" else 0), (word,), fate)
        )
    return events


@lru_cache(_MAX_CHECKS)
def _allowed(left: tuple[str, ...], names: str) -> dict[str, tuple]:
    """Return for each member its own events, and the words that allow it a message's fate, and a crash."""
    found = {}
    for name in names:
        words = {each: _parts(each) for each in left if name in (_parts(each)[1] or names)}
        found[name] = (
            [
                Event(name, Input(kind, peer), (word,))
                for word, (kind, _, peer) in words.items()
                if kind not in _OF_MESSAGES
            ],
            tuple(word for word, parts in words.items() if parts[0] in _OF_MESSAGES),
            [word for word, parts in words.items() if parts[0] == "crash"],
        )
    return found


@lru_cache(_MAX_CHECKS)
def _without(left: tuple[str, ...], spent: tuple[str, ...]) -> tuple[str, ...]:
    rest = list(left)
    for each in spent:
        rest.remove(each)
    return tuple(rest)


def _parts(word: str) -> list[str]:
    return f"{word}::".split(":")[:3]
