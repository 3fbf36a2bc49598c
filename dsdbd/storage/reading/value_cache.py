"""Cache that combines the small-measurement values of many unchanged shards into a few tables."""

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

_MAX_SYNCHRONOUS_JOIN_BYTES = 4 << 20
"""The maximum size of small-measurement values that a query loads into the cache itself, not in the background.

Up to this size, combining the values into one table is faster than searching thousands of shards individually.
"""
_BACKGROUND_JOIN_DELAY_S = 0.05
"""Delay before the value cache is filled in the background, so that the triggering query can finish first."""
_MERGE_THRESHOLD_TABLES = 4
"""If a query needs this many cached tables of small-measurement values, they are merged into a single table."""


class ShardSpan:
    """A shard and the half-open time range ``start_ns`` to ``end_ns`` of its shard group.

    ``state`` and ``schema`` are fixed when the span is created, so that a query uses one catalog throughout. Scans
    ignore the rows after ``last_visible_ns``, unless it is None.
    """

    __slots__ = ("end_ns", "last_visible_ns", "schema", "shard_id", "start_ns", "state")

    def __init__(
        self, shard: Shard, start_ns: int = -(1 << 63), end_ns: int = (1 << 63) - 1, last_visible_ns: int | None = None
    ) -> None:
        self.shard_id = shard.shard_id
        self.schema = shard.schema
        self.state = self.schema.state
        self.start_ns = start_ns
        self.end_ns = end_ns
        self.last_visible_ns = last_visible_ns


class _Contents(NamedTuple):
    """Describes one shard's part of a cached table that combines the small measurements of several shards.

    It holds the shard's change counter, its time range and the measurements that the table does not include.
    """

    changes: int
    times: tuple[int, int]
    apart: frozenset[str]


class JoinedShards:
    """The combined small-measurement values of several shards, which ``shards`` lists by ID.

    ``apart`` maps each measurement that some shards store separately to the IDs of those shards.
    """

    def __init__(self, values: JoinedValues, shards: Mapping[int, _Contents]) -> None:
        self.values = values
        self.shards = shards
        self.apart: dict[str, list[int]] = {}
        for shard_id, one in shards.items():
            for name in one.apart:
                self.apart.setdefault(name, []).append(shard_id)

    def only(self, kept: AbstractSet[int]) -> JoinedShards:
        """Return a copy of this multi-shard table that is restricted to the shards in ``kept``.

        Values are filtered by time, so a shard is also omitted if it overlaps in time with a shard that is not in
        ``kept``.
        """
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
    """A thread-safe, size-limited cache of tables that each combine the small measurements of many shards."""

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._lock = threading.Lock()
        self._joining = threading.Lock()
        self._tables: list[JoinedShards] = []
        self._thread: threading.Thread | None = None
        self._is_closed = threading.Event()
        self._is_awaited = False

    def find(self, spans: Sequence[ShardSpan], min_shards: int) -> tuple[list[JoinedShards], list[ShardSpan]]:
        """Return cached tables with the small measurements of the given shards, and the shards that no table covers.

        The shards must share a series catalog. If at least ``min_shards`` shards are uncovered, they are read and
        combined first. Raises OSError or WouldBlock.
        """
        found, missing = self._known(spans)
        if len(missing) < min_shards or not missing:
            return found, missing
        check_may_read()
        self._is_awaited = True
        with self._joining:
            self._is_awaited = False
            found, missing = self._known(spans)
            return (found, missing) if len(missing) < min_shards or not missing else self._join(found, missing)

    def has_table_of(self, span: ShardSpan) -> bool:
        """Return True if the cache has values from the catalog of a shard."""
        return any(table.values.catalog is span.state.catalog for table in self._tables)

    def find_soon(
        self, spans: Sequence[ShardSpan], min_shards: int
    ) -> tuple[list[JoinedShards], list[ShardSpan], bool]:
        """Look up the cached small-measurement tables of the given shards, without waiting for a large build.

        Return the tables, the shards that they do not cover, and whether a build is in progress. Unlike ``find``, this
        combines large shards in a background thread, so a query for one measurement does not wait for all other
        measurements to be read.
        """
        found, missing = self._known(spans)
        if len(missing) < min_shards:
            return found, missing, False
        check_may_read()
        for span in missing:
            # A shard's value count is known only after the shard is loaded.
            span.state.load()
        if _joined_bytes(found) + _small_bytes(missing[-1].state) > self._max_bytes:
            return found, missing, False
        if sum(_small_bytes(span.state) for span in missing) <= _MAX_SYNCHRONOUS_JOIN_BYTES:
            return *self.find(spans, min_shards), False
        with self._lock:
            if self._thread is None and not self._is_closed.is_set():
                self._thread = threading.Thread(target=self._join_in_background, args=(spans,), name="dsdb-join")
                self._thread.start()
        return found, missing, True

    def _join_in_background(self, spans: Sequence[ShardSpan]) -> None:
        self._is_closed.wait(_BACKGROUND_JOIN_DELAY_S)
        # An unreadable file is reported by the query that needs it.
        with contextlib.suppress(OSError, DSDBError), self._joining:
            found, missing = self._known(spans)
            if missing:
                self._join(found, missing, gently=True)
        with self._lock:
            self._thread = None

    def close(self) -> None:
        """Stop the background thread, wait for it to exit, and prevent new threads from starting."""
        with self._lock:
            self._is_closed.set()
            thread = self._thread
        if thread is not None:
            thread.join()

    def size_bytes(self) -> int:
        """Return the memory used by the cached tables, in bytes."""
        return _joined_bytes(self._tables)

    def shrink(self) -> None:
        """Evict the older half of the cached tables to free memory."""
        with self._lock:
            self._tables = self._tables[(len(self._tables) + 1) // 2 :]

    def evict_stale(self, catalogs: Mapping[int, SeriesCatalog]) -> None:
        """Evict the cached values of shards that were removed or moved to a new series catalog.

        A table is evicted if it includes any such shard. ``catalogs`` maps shard IDs to their current catalogs.
        """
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
        # Prefer tables that can be used whole, without filtering out shards.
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
        """Replace the ``old`` tables with ``new``, evicting the oldest tables if the size limit is exceeded."""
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
        """Combine the small measurements of as many uncached shards as fit in the cache into one table.

        If ``gently`` is set, the work is throttled unless a query is waiting for it.
        """
        size_bytes = _joined_bytes(found)
        together = found if len(found) >= _MERGE_THRESHOLD_TABLES else []
        parts = [table.values.table() for table in together]
        shards = {shard_id: one for table in together for shard_id, one in table.shards.items()}
        left = list(missing)
        while left and not self._is_closed.is_set():
            span = left[-1]
            started_s = time.monotonic()
            span.state.load()
            size_bytes += _small_bytes(span.state)
            if size_bytes > self._max_bytes:
                break
            # Read the change counter first, so that a concurrent write invalidates the values.
            changes = span.state.changes
            small = span.state.small_values()
            parts.append(small.values)
            apart = small.apart & span.schema.measurements()
            shards[span.shard_id] = _Contents(changes, (span.start_ns, span.end_ns), apart)
            left.pop()
            if gently and not self._is_awaited:
                self._is_closed.wait(time.monotonic() - started_s)
        if len(left) == len(missing):
            return found, left
        catalog = missing[0].state.catalog
        values = JoinedValues(catalog, concat_values(parts[::-1]).in_order().without_unused_strings())
        joined = JoinedShards(values, shards)
        self._replace(together, joined)
        return [joined, *(table for table in found if all(table is not one for one in together))], left


def _joined_bytes(tables: Sequence[JoinedShards]) -> int:
    return sum(table.values.size_bytes for table in tables)


def _small_bytes(state: ShardState) -> int:
    """Estimate the memory needed for the values of a shard's small measurements, in bytes."""
    values: int = sum(file.values for file in state.shared)
    return state.head_bytes + VALUE_BYTES * values
