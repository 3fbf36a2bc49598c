"""Finds the fields and series that a set of shards contains, for many measurements in one pass."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from collections.abc import Set as AbstractSet

import msgspec
import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.field_type import TYPES, FieldType, add_type
from dsdbd.model.scan import MeasurementSummary
from dsdbd.storage.blocks.value_table import fields_of, series_of
from dsdbd.storage.reading.changed_types import summarize
from dsdbd.storage.shard.schema import ShardSchema

_MAX_PENDING_COLUMNS = 1 << 20
"""The number of (field, series) IDs to collect from shards before removing duplicates, which bounds memory use.

Most shards contain the same fields and series.
"""
_NO_NUMBERS: Int64s = np.empty(0, np.int64)


class MeasurementContents(msgspec.Struct):
    """The fields and series of one measurement in a set of shards. Holds no reference to a shard or catalog.

    Attributes:
        summary: The fields and tag keys, without extents.
        numbers: The IDs of the series that were found without reading the shards listed in ``tables``.
        tables: The positions of the shards that have dense rows or segments of the measurement, and no deletes.
        live: A mask of the series IDs that have points. Set on first use, once all segments are indexed.
        tag_values: The sorted values of each tag key. Set on first use, unless there are too many.
        series_keys: The series keys. Set on first use, unless there are too many.
    """

    summary: MeasurementSummary
    numbers: Int64s
    tables: list[int]
    live: Bools | None = None
    tag_values: dict[str, list[str]] = {}
    series_keys: list[str] | None = None


class _Found(msgspec.Struct):
    fields: dict[str, FieldType] = {}
    tags: set[str] = set()
    numbers: Int64s = _NO_NUMBERS
    tables: list[int] = []

    def add_series(self, numbers: Int64s) -> None:
        self.numbers = np.union1d(self.numbers, numbers) if len(self.numbers) else numbers


def find_contents(shards: Sequence[ShardSchema], names: AbstractSet[str]) -> dict[str, MeasurementContents]:
    """Return the fields and series that have points, for each of the given measurements.

    The shards must be loaded and share a series catalog. Raises OSError or Overloaded.
    """
    catalog = shards[0].state.catalog
    found: dict[str, _Found] = defaultdict(_Found)
    wanted = _field_mask(shards[0], names)
    parts, pending = [_NO_NUMBERS], 0
    for position, shard in enumerate(shards):
        columns, excluded = _add_tables(found, shard, position, names)
        for part in columns:
            fields = fields_of(part)
            # A field that was added after the mask was built can be ignored, because it invalidates the result anyway.
            keep = wanted[np.minimum(fields, len(wanted) - 1)]
            parts.append(part[keep & ~np.isin(fields, excluded) if excluded else keep])
            pending += len(parts[-1])
        if pending > _MAX_PENDING_COLUMNS:
            parts, pending = [np.unique(np.concatenate(parts))], 0
    distinct = np.unique(np.concatenate(parts))
    fields, series = fields_of(distinct), series_of(distinct)
    bounds = np.flatnonzero(np.diff(fields, prepend=-1, append=-1)).tolist()
    for number, start, stop in zip(fields[bounds[:-1]].tolist(), bounds[:-1], bounds[1:], strict=True):
        name, key, kind = catalog.fields.field(number)
        add_type(found[name].fields, key, kind)
        found[name].add_series(series[start:stop])
    contents = {}
    for name in names:
        one = found[name]
        if len(one.numbers):
            one.tags.update(catalog.entry(name).tag_keys(one.numbers))
        # Make a copy, because a slice would keep the series of all other measurements in memory.
        contents[name] = MeasurementContents(summarize(one.fields, one.tags, ()), one.numbers.copy(), one.tables)
    return contents


def _field_mask(shard: ShardSchema, names: AbstractSet[str]) -> Bools:
    """Return a mask of the field IDs that belong to the given measurements. The last element is False."""
    numbers = shard.state.catalog.fields
    fields = [number for name in names for number in numbers.of(name)]
    mask: Bools = np.zeros(len(numbers) * len(TYPES) + 1, np.bool_)
    mask[fields] = True
    return mask


def _add_tables(
    found: dict[str, _Found], shard: ShardSchema, position: int, names: AbstractSet[str]
) -> tuple[list[Int64s], list[int]]:
    """Add to ``found`` the fields and series of measurements that a shard stores separately or has deleted from.

    The other, small measurements share value tables. Return the packed (field, series) IDs in those tables, and the IDs
    of the fields whose entries there must be ignored.
    """
    state = shard.state
    with state.lock:
        heads = state.heads()
        columns = [*(file.columns for file in state.shared), *(head.values.columns() for head in heads)]
        deleted = set(state.tombstones.measurements & names)
        for name in state.made.keys() & names:
            measurement = state.made[name]
            if measurement.deleted_from or name in deleted:
                deleted.add(name)
            elif measurement.segments or (heads and any(name in head.dense for head in heads)):
                found[name].tables.append(position)
                found[name].tags |= measurement.series.tags
                for key, kind in measurement.types.items():
                    add_type(found[name].fields, key, kind)
        excluded = state.fields.refused()
    for name in deleted:
        live, types = shard.live_contents(name)
        found[name].add_series(np.flatnonzero(live))
        for key, kind in types.items():
            add_type(found[name].fields, key, kind)
        excluded += state.catalog.fields.of(name)
    return columns, excluded
