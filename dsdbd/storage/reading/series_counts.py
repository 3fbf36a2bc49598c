"""Counts the measurements and series that a node has of each database, for monitoring."""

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

_QUICK_S = 0.02
_PAUSES_PER_COUNT = 1_000
"""A count that takes longer is not repeated before so many times its duration have passed."""


class SeriesCounts(NamedTuple):
    """Numbers of distinct measurements and series."""

    measurements: int
    series: int


class _Counted(NamedTuple):
    """``shards``: what the counts depend on, as it was."""

    shards: list[tuple[int, int, int, int]]
    counts: SeriesCounts
    valid_until_s: float


class SeriesCounter:
    """Counts the series of all databases, and again only after a change, so that it may be asked every few seconds.

    Where there are so many names that counting takes long, a change shows minutes later: it never takes more than a
    thousandth of a processor.
    """

    def __init__(self) -> None:
        self._known: dict[str, _Counted] = {}

    def count(self, databases: Mapping[str, Sequence[Shard]]) -> dict[str, SeriesCounts]:
        """What the shards of each database have together, see ``count_series``. Raises OSError."""
        self._known = {name: self._count(self._known.get(name), shards) for name, shards in databases.items()}
        return {name: counted.counts for name, counted in self._known.items()}

    def _count(self, known: _Counted | None, shards: Sequence[Shard]) -> _Counted:
        now = [_contents(shard) for shard in shards]
        if known is not None and (known.shards == now or time.monotonic() < known.valid_until_s):
            return known
        begun_s = time.thread_time()
        counts = count_series(shards)
        took_s = time.thread_time() - begun_s
        pause_s = _PAUSES_PER_COUNT * took_s if took_s > _QUICK_S else 0.0
        return _Counted(now, counts, time.monotonic() + pause_s)


def _contents(shard: Shard) -> tuple[int, int, int, int]:
    """Numbers that change when the shard may have other series."""
    sizes = shard.sizes()
    # After a deletion any write may bring a series back.
    return shard.shard_id, sizes.measurements, sizes.series, shard.changes if sizes.has_deleted else 0


def count_series(shards: Iterable[Shard]) -> SeriesCounts:
    """What several shards have together; a series that several retention policies have counts for each.

    Old shards that were not read since the start do not count: no file is opened for a number. Takes milliseconds where
    there are thousands of measurements, so use it in a thread. Raises OSError.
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
    """How many series of a measurement that has points the shards have, of ``known`` ones that any ever had."""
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
