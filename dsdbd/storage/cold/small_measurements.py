"""Reads the small measurements of a cold shard into one table, for queries that select many of them."""

from __future__ import annotations

import itertools
from typing import NamedTuple

import numpy as np

from dsdbd.errors import CorruptData
from dsdbd.model.sized_cache import SizedCache
from dsdbd.storage.blocks.value_table import ValueTable, concat_values
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.inventory.times import Deletes
from dsdbd.storage.manifest.contents import Manifest
from dsdbd.storage.measurement.column_names import number_columns
from dsdbd.storage.nonblocking import check_may_wait
from dsdbd.storage.reading.joined_values import JoinedValues
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.shard.view import ShardView, rows_token
from dsdbd.system.memory import query_memory

_MAX_VALUES, _SERIES_PER_READ = 8_192, 256
"""Adding this many values, or this many series, to the table takes about as long as reading one measurement alone."""
_VALUE_BYTES, _SERIES_BYTES = 32, 300


class SmallMeasurements(NamedTuple):
    """``values`` has all rows of the measurements in ``names``, except for the deleted rows."""

    names: frozenset[str]
    values: JoinedValues


def cached_small_measurements(shard: Shard, cache: SizedCache) -> SmallMeasurements | None:
    """Return the table if it has been built for the shard's current rows. Raises WouldBlock."""
    found: SmallMeasurements | None = cache.get((SmallMeasurements, shard.shard_id), rows_token(shard))
    return found


def small_measurements(shard: Shard, wanted: int, cache: SizedCache) -> SmallMeasurements | None:
    """Return the table, or None if the ``wanted`` number of measurements should be read one by one.

    Raises OSError, WouldBlock or a query memory error.
    """
    check_may_wait()
    if (found := cached_small_measurements(shard, cache)) is not None:
        return found
    view, manifest = ShardView.with_manifest(shard)
    if view.dense or view.values:
        return None
    catalog, max_bytes = SeriesCatalog(), view.state.settings.manifest_cache_bytes // 2
    names = _small_names(manifest, wanted, max_bytes)
    try:
        table = _read(shard, manifest, names, catalog, max_bytes) if names else None
    except (CorruptData, FileNotFoundError):
        return None  # Reading the measurements one by one handles the error.
    if table is None or rows_token(shard) != view.token:
        return None
    values = JoinedValues(catalog, table)
    changed = values.changed
    if deletes := Deletes(view.tombstones, values.names):
        values = JoinedValues(catalog, table.take(~values.are_deleted(deletes, table.version)))
    found = SmallMeasurements(names - changed, values)
    cache.put((SmallMeasurements, shard.shard_id), found, values.size_bytes + 2 * catalog.meter.size_bytes, view.token)
    return found


def _small_names(manifest: Manifest, wanted: int, max_bytes: int) -> frozenset[str]:
    """Return the small measurements, or none if their table would take too much time or memory."""
    parts = manifest.parts
    is_shared = np.array([file.is_shared for file in manifest.files], np.bool_)[parts.file]
    counts = np.bincount(parts.name, parts.rows, len(manifest.names))
    is_small = counts <= _MAX_VALUES
    is_small[parts.name[~is_shared]] = False
    values, series = int(counts[is_small].sum()), int(parts.series[is_shared].sum())
    is_slower = values // _MAX_VALUES + series // _SERIES_PER_READ > min(wanted, int(is_small.sum()))
    if is_slower or values * _VALUE_BYTES + series * _SERIES_BYTES > max_bytes:
        return frozenset()
    return frozenset(itertools.compress(manifest.names, is_small.tolist()))


def _read(
    shard: Shard, manifest: Manifest, names: frozenset[str], catalog: SeriesCatalog, max_bytes: int
) -> ValueTable | None:
    """Return the sorted values of some measurements, or None if long strings make them too large."""
    tables, size_bytes = [], 0
    for listed in (file for file in manifest.files if file.is_shared):
        file = SharedSegment(shard.directory / listed.path, 0, 0)
        file.number_columns(lambda table: number_columns(table, catalog))
        fields = np.array([field for name in names for field in catalog.fields.of(name)], np.int64)
        firsts, ends = file.bounds_of(fields).T
        for start, stop in itertools.pairwise(file.group_starts().tolist()):
            if ((firsts < stop) & (ends > start)).any():
                group = file.read(start, stop, keep=False)
                tables.append(group.take(np.isin(group.fields, fields)).without_unused_strings())
                size_bytes += tables[-1].size_bytes
                if size_bytes > max_bytes:
                    return None
                query_memory.reserve((size_bytes + catalog.meter.size_bytes) // 2)
    return concat_values(tables).in_order()
