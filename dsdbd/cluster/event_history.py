"""A node's copy of the cluster's event history. ``dsdbd.coordinator.events`` stores it and exchanges it with peers."""

from __future__ import annotations

import asyncio
import uuid
from collections import Counter
from typing import TYPE_CHECKING

import msgspec

from dsdbd.limits import MAX_EVENT_CHARACTERS, MAX_EVENTS_PER_KIND
from dsdbd.text.redaction import redact

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.system.clock import Clock

NODE_DOWN, NODE_UP = "node_down", "node_up"
_SAME_OUTAGE_NS = 60 * 10**9
"""The longest time between the reports of different nodes about one outage."""
_FUTURE_NS = 3_600 * 10**9


class Event(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    """A row of ``system.events``. Nodes that observe the same event independently give it the same ``key``."""

    key: str
    time_ns: int
    kind: str
    message: str
    node: str = ""
    database: str = ""
    user: str = ""
    address: str = ""


class EventHistory:
    """The newest events of each kind. Use it on the event loop.

    Events are numbered as they arrive, so that a peer can be sent only those that it lacks. The numbers are valid
    for one ``epoch``, which ends with the process.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._by_kind: dict[str, dict[str, tuple[int, Event]]] = {}
        self.epoch = uuid.uuid4().hex
        self.last_number = 0
        self.last_own_number = 0
        """The number of the last event that this node has recorded itself."""
        self.changed = asyncio.Event()

    def record(self, kind: str, message: str, *, key: str = "", time_ns: int | None = None, **columns: str) -> None:
        """Add an event, unless its key is known. ``columns`` holds the optional fields of ``Event``."""
        if key in self._by_kind.get(kind, ()):
            return
        # Cut generously at first, because a secret that is cut in half may no longer be recognized.
        message = _storable(redact(message[: 8 * MAX_EVENT_CHARACTERS]))
        time_ns = self._clock.now_ns() if time_ns is None else time_ns
        columns = {name: _storable(text) for name, text in columns.items()}
        self.merge([Event(key or uuid.uuid4().hex, time_ns, kind, message, **columns)])
        self.last_own_number = self.last_number

    def merge(self, events: Iterable[Event]) -> None:
        """Add events from a peer or a file. Of several reports about one event, the earliest is kept."""
        kinds = set()
        for event in events:
            known = self._by_kind.setdefault(event.kind, {})
            if event.key not in known or event.time_ns < known[event.key][1].time_ns:
                self.last_number += 1
                known[event.key] = self.last_number, event
                kinds.add(event.kind)
        if kinds & {NODE_DOWN, NODE_UP}:
            self._drop_repeated_reports()
        for kind in kinds:
            self._evict(kind)
            self.changed.set()

    def since(self, number: int = 0) -> list[Event]:
        """Return the events that arrived after the given number, in no particular order."""
        return [event for known in self._by_kind.values() for arrived, event in known.values() if arrived > number]

    def open_outage(self, node: str) -> Event | None:
        """Return the report that a node is down, unless the node has recovered since."""
        last = next((one for one in reversed(self._sorted(NODE_DOWN, NODE_UP)) if one.node == node), None)
        return last if last is not None and last.kind == NODE_DOWN else None

    def _sorted(self, *kinds: str) -> list[Event]:
        events = [event for kind in kinds for _, event in self._by_kind.get(kind, {}).values()]
        return sorted(events, key=lambda event: (event.time_ns, event.key))

    def _drop_repeated_reports(self) -> None:
        """Keep only the first report of each outage and recovery, for which the observers have no common key."""
        previous: dict[str, Event] = {}
        for event in self._sorted(NODE_DOWN, NODE_UP):
            first = previous.get(event.node)
            is_recent = first is not None and event.time_ns - first.time_ns < _SAME_OUTAGE_NS
            if first is not None and first.kind == event.kind and (is_recent or event.kind == NODE_UP):
                del self._by_kind[event.kind][event.key]
            else:
                previous[event.node] = event

    def _evict(self, kind: str) -> None:
        known = self._by_kind[kind]
        if len(known) > MAX_EVENTS_PER_KIND:
            # Events from a clock that was far ahead go first, because they would otherwise displace all later events.
            latest_ns = self._clock.now_ns() + _FUTURE_NS
            events = sorted(self._sorted(kind), key=lambda one: one.time_ns < latest_ns)[::-1]
            # The newest events fill half of the room. The rest is shared, so that one job cannot displace all others.
            seen, ranks, half = Counter[tuple[str, str]](), {}, MAX_EVENTS_PER_KIND // 2
            for event in events:
                seen[event.user, event.database] += 1
                ranks[event.key] = event.time_ns >= latest_ns, seen[event.user, event.database]
            for event in sorted(events[half:], key=lambda one: ranks[one.key])[MAX_EVENTS_PER_KIND - half :]:
                del known[event.key]


def _storable(text: str) -> str:
    """Limit the length of a text, and replace anything that UTF-8 cannot encode."""
    cut = text if len(text) <= MAX_EVENT_CHARACTERS else text[: MAX_EVENT_CHARACTERS - 1] + "…"
    return cut.encode(errors="replace").decode()
