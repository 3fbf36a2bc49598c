"""Counts the measurements and series of each database on this node, for monitoring."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Bools
from dsdbd.storage.blocks.value_table import fields_of
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.shard.schema import ShardSchema
from dsdbd.storage.shard.shard import Shard

_SLOW_COUNT_THRESHOLD_S = 0.02
_RECOUNT_DELAY_FACTOR = 1_000
"""The delay before a slow series count is repeated, as a multiple of its duration.

A count is slow if it takes longer than ``_SLOW_COUNT_THRESHOLD_S``.
"""


class SeriesCounts(NamedTuple):
    """The number of distinct measurements and of distinct series."""

    measurements: int
    series: int


class _Counted(NamedTuple):
    """Cached counts. ``shards`` records the shard state from which they were computed."""

    shards: list[tuple[int, int, int, int]]
    counts: SeriesCounts
    valid_until_s: float


class SeriesCounter:
    """Counts the series of each database and caches the result until a shard changes, so polling is cheap.

    If counting is slow, the result may be minutes out of date, because counting is limited to 0.1% of one CPU.
    """

    def __init__(self) -> None:
        self._known: dict[str, _Counted] = {}

    def count(self, databases: Mapping[str, Sequence[Shard]]) -> dict[str, SeriesCounts]:
        """Return the measurement and series counts of each database (see ``count_series``). Raises OSError."""
        self._known = {name: self._count(self._known.get(name), shards) for name, shards in databases.items()}
        return {name: counted.counts for name, counted in self._known.items()}

    def _count(self, known: _Counted | None, shards: Sequence[Shard]) -> _Counted:
        now = [_contents(shard) for shard in shards]
        if known is not None and (known.shards == now or time.monotonic() < known.valid_until_s):
            return known
        started_s = time.thread_time()
        counts = count_series(shards)
        took_s = time.thread_time() - started_s
        delay_s = _RECOUNT_DELAY_FACTOR * took_s if took_s > _SLOW_COUNT_THRESHOLD_S else 0.0
        return _Counted(now, counts, time.monotonic() + delay_s)


def _contents(shard: Shard) -> tuple[int, int, int, int]:
    """Return a fingerprint that changes whenever the shard's set of series may have changed."""
    sizes = shard.sizes()
    # After a delete, any write may re-create a series.
    return shard.shard_id, sizes.measurements, sizes.series, shard.changes if sizes.has_deleted else 0


def count_series(shards: Iterable[Shard]) -> SeriesCounts:
    """Count the distinct measurements and series in the given shards.

    A series is counted once per retention policy. Shards that have not been loaded since startup are skipped, so that
    no file is opened just for counting. This takes milliseconds with thousands of measurements, so call it from a
    worker thread. Raises OSError.
    """
    by_catalog: dict[SeriesCatalog, list[ShardSchema]] = defaultdict(list)
    for schema in [shard.schema for shard in shards]:
        if schema.state.loaded:
            by_catalog[schema.state.catalog].append(schema)
    names: set[str] = set()
    series = 0
    for catalog, some in by_catalog.items():
        here = set().union(*(schema.measurements() for schema in some))
        names |= here
        held = [schema.series_of_values() for schema in some]
        others = set().union(*(with_tables for _, with_tables in held))
        values = np.unique(np.concatenate([numbers for numbers, _ in held]))
        apart = [catalog.fields.measurement(name) for name in others]
        series += int(np.count_nonzero(~np.isin(fields_of(values), apart)))
        series += sum(_distinct_series(len(catalog.entry(name)), name, some) for name in here & others)
    return SeriesCounts(len(names), series)


def _distinct_series(known: int, name: str, schemas: Sequence[ShardSchema]) -> int:
    """Count the distinct series of a non-empty measurement. ``known`` is its series count in the catalog."""
    if known <= 1:
        return 1
    found = []
    for schema in schemas:
        with schema.state.lock:
            if (measurement := schema.state.find(name)) is not None:
                found.append((schema, measurement))
    if not any(one.deleted_from for _, one in found) and any(one.series.count == known for _, one in found):
        return known
    masks = [schema.live_series(name) if one.deleted_from else one.series.mask() for schema, one in found]
    union: Bools = np.zeros(max(map(len, masks), default=0), dtype=np.bool_)
    for mask in masks:
        union[: len(mask)] |= mask
    return int(np.count_nonzero(union))
