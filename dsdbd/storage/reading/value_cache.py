"""ValueCache: the values of small measurements of shards that do not change, joined over many shards."""

from __future__ import annotations

import contextlib
import threading
import time
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from typing import NamedTuple

from dsdbd.errors import DSDBError
from dsdbd.storage.blocks.value_table import concat_values
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.nonblocking import check_may_read
from dsdbd.storage.reading.joined_values import VALUE_BYTES, JoinedValues, joined_spans
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.shard.state import ShardState

_FEW_BYTES = 4 << 20
"""So many are joined in less time than one measurement is found in each of thousands of shards."""
_FIRST_REST_S = 0.05
"""The question that needs the values next time is answered meanwhile."""
_MANY_TABLES = 4
"""So many tables become one."""


class ShardSpan:
    """A shard, and the time range of its shard group from ``start_ns`` up to, not including, ``end_ns``.

    ``state`` and ``schema`` are fixed when the span is created, so that a query uses one catalog throughout.
    """

    __slots__ = ("end_ns", "schema", "shard_id", "start_ns", "state")

    def __init__(self, shard: Shard, start_ns: int = -(1 << 63), end_ns: int = (1 << 63) - 1) -> None:
        self.shard_id = shard.shard_id
        self.schema = shard.schema
        self.state = self.schema.state
        self.start_ns = start_ns
        self.end_ns = end_ns


class _Contents(NamedTuple):
    """What a table has of a shard: its state and times, and the measurements of which it has nothing."""

    changes: int
    times: tuple[int, int]
    apart: frozenset[str]


class JoinedShards:
    """The values of small measurements of some shards, by their ids.

    ``apart``: for each measurement that some of them have elsewhere, the ids of these.
    """

    def __init__(self, values: JoinedValues, shards: Mapping[int, _Contents]) -> None:
        self.values = values
        self.shards = shards
        self.apart: dict[str, list[int]] = {}
        for shard_id, one in shards.items():
            for name in one.apart:
                self.apart.setdefault(name, []).append(shard_id)

    def only(self, kept: AbstractSet[int]) -> JoinedShards:
        """Those of some of the shards, without any whose times another shard has too."""
        others = joined_spans([one.times for shard_id, one in self.shards.items() if shard_id not in kept])
        ends = [end for _, end in others]
        chosen = {}
        for shard_id in kept:
            first, end = self.shards[shard_id].times
            at = bisect_right(ends, first)
            if at == len(others) or others[at][0] >= end:
                chosen[shard_id] = self.shards[shard_id]
        return JoinedShards(self.values.within([one.times for one in chosen.values()]), chosen)


class ValueCache:
    """The joined values that were used last; any thread may call every method."""

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._lock = threading.Lock()
        self._joining = threading.Lock()
        self._tables: list[JoinedShards] = []
        self._thread: threading.Thread | None = None
        self._is_closed = threading.Event()
        self._is_awaited = False

    def find(self, spans: Sequence[ShardSpan], least: int) -> tuple[list[JoinedShards], list[ShardSpan]]:
        """Values of shards that share a catalog, and the shards that are in none of these tables.

        These are read and joined first if they are at least ``least``. Raises OSError, WouldBlock.
        """
        found, missing = self._known(spans)
        if len(missing) < least or not missing:
            return found, missing
        check_may_read()
        self._is_awaited = True
        with self._joining:
            self._is_awaited = False
            found, missing = self._known(spans)
            return (found, missing) if len(missing) < least or not missing else self._join(found, missing)

    def find_soon(self, spans: Sequence[ShardSpan], least: int) -> tuple[list[JoinedShards], list[ShardSpan], bool]:
        """As ``find``, but another thread joins the shards if they have many values; tells whether it does.

        A question about one measurement need not wait until the values of all others were read.
        """
        found, missing = self._known(spans)
        if len(missing) < least:
            return found, missing, False
        check_may_read()
        for span in missing:
            # Only a shard that is open tells how many values it has.
            span.state.load()
        if _joined_bytes(found) + _small_bytes(missing[-1].state) > self._max_bytes:
            return found, missing, False
        if sum(_small_bytes(span.state) for span in missing) <= _FEW_BYTES:
            return *self.find(spans, least), False
        with self._lock:
            if self._thread is None and not self._is_closed.is_set():
                self._thread = threading.Thread(target=self._join_gently, args=(spans,), name="dsdb-join")
                self._thread.start()
        return found, missing, True

    def _join_gently(self, spans: Sequence[ShardSpan]) -> None:
        self._is_closed.wait(_FIRST_REST_S)
        # The question that needs an unreadable file reports it.
        with contextlib.suppress(OSError, DSDBError), self._joining:
            found, missing = self._known(spans)
            if missing:
                self._join(found, missing, gently=True)
        with self._lock:
            self._thread = None

    def close(self) -> None:
        """End the other thread soon, and start no more."""
        with self._lock:
            self._is_closed.set()
            thread = self._thread
        if thread is not None:
            thread.join()

    def size_bytes(self) -> int:
        """Return the memory of the cached tables."""
        return _joined_bytes(self._tables)

    def shrink(self) -> None:
        """Evict the older half of the tables."""
        with self._lock:
            self._tables = self._tables[(len(self._tables) + 1) // 2 :]

    def keep_current(self, catalogs: Mapping[int, SeriesCatalog]) -> None:
        """Forget the tables of shards that were removed or moved to another catalog. ``catalogs``: by shard ID."""
        with self._lock:
            self._tables = [
                table
                for table in self._tables
                if all(catalogs.get(shard_id) is table.values.catalog for shard_id in table.shards)
            ]

    def _known(self, spans: Sequence[ShardSpan]) -> tuple[list[JoinedShards], list[ShardSpan]]:
        changes = {span.shard_id: span.state.changes for span in spans}
        with self._lock:
            tables = [table for table in self._tables if not table.shards.keys().isdisjoint(changes)]
        tables = [table for table in tables if table.values.catalog is spans[0].state.catalog]
        found, left = [], set(changes)
        # Those that need no cut come first.
        for table in sorted(tables, key=lambda one: not one.shards.keys() <= changes.keys()):
            shards = table.shards
            stale = {shard_id for shard_id, one in shards.items() if changes.get(shard_id, one.changes) != one.changes}
            kept = (left & shards.keys()) - stale
            if not kept and not stale:
                continue
            if len(kept) < len(shards):
                part = table.only(kept)
                self._replace([table] if stale else [], part)
                table = part
            if table.shards:
                found.append(table)
                left -= table.shards.keys()
        return found, [span for span in spans if span.shard_id in left]

    def _replace(self, old: Sequence[JoinedShards], new: JoinedShards) -> None:
        """Add a table in place of others; the oldest go when there is too much."""
        with self._lock:
            tables = [table for table in self._tables if all(table is not one for one in old)]
            if new.shards:
                tables.append(new)
            while len(tables) > 1 and sum(table.values.size_bytes for table in tables) > self._max_bytes:
                del tables[0]
            self._tables = tables

    def _join(
        self, found: list[JoinedShards], missing: Sequence[ShardSpan], *, gently: bool = False
    ) -> tuple[list[JoinedShards], list[ShardSpan]]:
        """Join as many shards as there is room for; ``gently``: leave time to others, unless one waits for this."""
        size_bytes = _joined_bytes(found)
        together = found if len(found) >= _MANY_TABLES else []
        parts = [table.values.table() for table in together]
        shards = {shard_id: one for table in together for shard_id, one in table.shards.items()}
        left = list(missing)
        while left and not self._is_closed.is_set():
            span = left[-1]
            began_s = time.monotonic()
            span.state.load()
            size_bytes += _small_bytes(span.state)
            if size_bytes > self._max_bytes:
                break
            changes = span.state.changes  # before the values: a write meanwhile makes the next caller read them again
            small = span.state.small_values()
            parts.append(small.values)
            apart = small.apart & span.schema.measurements()
            shards[span.shard_id] = _Contents(changes, (span.start_ns, span.end_ns), apart)
            left.pop()
            if gently and not self._is_awaited:
                self._is_closed.wait(time.monotonic() - began_s)
        if len(left) == len(missing):
            return found, left
        catalog = missing[0].state.catalog
        values = JoinedValues(catalog, concat_values(parts[::-1]).in_order().without_unused_texts())
        joined = JoinedShards(values, shards)
        self._replace(together, joined)
        return [joined, *(table for table in found if all(table is not one for one in together))], left


def _joined_bytes(tables: Sequence[JoinedShards]) -> int:
    return sum(table.values.size_bytes for table in tables)


def _small_bytes(state: ShardState) -> int:
    """About the memory that the values of the small measurements of a shard take."""
    values: int = sum(file.values for file in state.shared)
    return state.head_bytes + VALUE_BYTES * values
