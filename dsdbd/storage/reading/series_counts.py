"""Counts the measurements and series of each database on this node, for monitoring."""

from __future__ import annotations

import sys
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from functools import partial
from typing import NamedTuple, TypeVar

import numpy as np

from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.manifest.manifest_file import MANIFEST_FILE
from dsdbd.storage.shard.schema import ShardSchema, distinct_series, live_series
from dsdbd.storage.shard.shard import Shard, ShardSizes

_T = TypeVar("_T")
_SLOW_COUNT_THRESHOLD_S = 0.02
_RECOUNT_DELAY_FACTOR = 1_000
"""The delay before a slow series count is repeated, as a multiple of its duration.

A count is slow if it takes longer than ``_SLOW_COUNT_THRESHOLD_S``.
"""


class SeriesCounts(NamedTuple):
    """The number of distinct measurements and of distinct series."""

    measurements: int
    series: int


class Pacing:
    """Limits a slow count to 0.1% of one CPU, so its result may be minutes out of date."""

    def __init__(self) -> None:
        self._next_s = 0.0

    @property
    def is_due(self) -> bool:
        """Whether the count may be repeated."""
        return time.monotonic() >= self._next_s

    def run(self, count: Callable[[], _T]) -> _T:
        """Call ``count``, and delay the next call if it was slow."""
        started_s = time.thread_time()
        result = count()
        if (took_s := time.thread_time() - started_s) > _SLOW_COUNT_THRESHOLD_S:
            self._next_s = time.monotonic() + _RECOUNT_DELAY_FACTOR * took_s
        return result


def is_settled(shard: Shard) -> bool:
    """Return True unless the counts of a shard can change without an announcement."""
    state = shard.state
    return not state.head_bytes and (state.is_numbered or not state.loaded)


def count_token(shard: Shard, sizes: ShardSizes) -> object:
    """Return a value that changes whenever a shard's share of ``count_series`` may have changed."""
    # After a delete, any write may re-create a series.
    return shard.state.loaded, shard.state.is_numbered, sizes[2:], shard.changes if sizes.has_deleted else 0


def unindexed_measurements(shard: Shard) -> tuple[str, ...]:
    """Return the measurements without tombstones of a shard that ``count_series`` skips. Raises OSError."""
    state = shard.state
    if state.loaded and state.is_resident:
        return ()
    with state.lock:
        names = {name for name in state.names() if state.fields.of(name)}
    if not state.loaded and (shard.directory / MANIFEST_FILE).exists():
        state.load_tombstones()
        names.update(shard.manifest.estimate().names)
    return tuple(map(sys.intern, sorted(names.difference(state.tombstones.measurements))))


def count_series(shards: Iterable[Shard], other_measurements: Iterable[str] = ()) -> SeriesCounts:
    """Count the distinct measurements and series in the given shards, including ``other_measurements``.

    A series is counted once per retention policy. Only the series that are in the index count, so that nothing is
    loaded just for counting. This takes milliseconds with thousands of measurements, so call it from a worker thread.
    Raises OSError.
    """
    by_catalog: dict[SeriesCatalog, list[ShardSchema]] = defaultdict(list)
    for schema in [shard.schema for shard in shards]:
        if schema.state.loaded and schema.state.is_resident:
            by_catalog[schema.state.catalog].append(schema)
    names = set(other_measurements)
    series = 0
    for some in by_catalog.values():
        here = set().union(*map(_measurements, some))
        names |= here
        series += distinct_series(some, partial(_count, some, here))
    return SeriesCounts(len(names), series)


def _measurements(schema: ShardSchema) -> Collection[str]:
    """Return the measurements of a loaded shard, including deleted ones if finding them would index series."""
    state = schema.state
    with state.lock:
        if any(one.deleted_from and state.has_unnumbered_series(name) for name, one in state.made.items()):
            return state.names()
    return schema.measurements()


def _count(schemas: Sequence[ShardSchema], with_rows: Collection[str], name: str) -> int:
    if name not in with_rows or len(schemas[0].state.catalog.entry(name)) <= 1:
        return int(name in with_rows)
    return int(np.count_nonzero(live_series(schemas, name, may_index=False)))
