"""Conversion of written samples to value tables that use a catalog's field and series IDs."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import numpy as np

from dsdbd.model.columns import Int64s, Points
from dsdbd.model.samples import SampledField, Samples
from dsdbd.storage.blocks.value_table import ValueTable, column_numbers
from dsdbd.storage.catalog.series_catalog import SeriesCatalog

try:
    from dsdbd.model.compiled_fields import remembered_numbers
    from dsdbd.model.compiled_samples import pack_columns
except ImportError:

    def remembered_numbers(
        fields: Sequence[SampledField], registry: int, numbers_of: Callable[[Sequence[SampledField]], Int64s]
    ) -> Int64s:
        """Return ``numbers_of(fields)``."""
        del registry
        return numbers_of(fields)

    def pack_columns(samples: Samples, fields: Int64s, series: Int64s) -> Int64s:
        """Return the column ID of each sample, given the IDs of ``samples.fields`` and ``samples.keys``."""
        return column_numbers(fields[samples.field_of], series[samples.key_of])


_PREASSIGN_THRESHOLD_KEYS = 1_024
"""A write with more series or fields than this gets its series and field IDs before it is applied to a shard.

Assigning that many IDs takes milliseconds, which would hold up the single thread that applies all writes.
"""


def field_numbers(samples: Samples, catalog: SeriesCatalog) -> Int64s:
    """Return the catalog IDs of the fields in ``samples``, assigning new IDs as needed."""
    return remembered_numbers(samples.fields, catalog.id, catalog.fields.numbers)


def values_of(samples: Samples, fields: Int64s, version: int, catalog: SeriesCatalog) -> ValueTable:
    """Convert samples to a ``ValueTable``, given the catalog IDs of their fields."""
    columns = pack_columns(samples, fields, _series_numbers(samples, catalog))
    versions = np.empty(len(columns), np.int64)
    versions.fill(version)
    return ValueTable(columns, samples.time_ns, versions, samples.words, samples.texts)


def _series_numbers(samples: Samples, catalog: SeriesCatalog) -> Int64s:
    def measurements_of(places: Int64s) -> list[str]:
        field_of_key = np.zeros(len(samples.keys), np.int64)
        field_of_key[samples.key_of] = samples.field_of
        return [samples.fields[field].measurement for field in field_of_key[places].tolist()]

    return catalog.series_numbers(samples.keys, measurements_of)


def preassign_ids(points: Sequence[Points], catalog: SeriesCatalog) -> None:
    """Assign field and series IDs for a large batch before the batch is applied.

    All writes on a node wait for the single thread that applies them, so that thread must not be held up by indexing a
    million new series.
    """
    if type(points) is Samples:
        if len(points.keys) > _PREASSIGN_THRESHOLD_KEYS or len(points.fields) > _PREASSIGN_THRESHOLD_KEYS:
            field_numbers(points, catalog)
            _series_numbers(points, catalog)
        return
    for part in points:
        if len(part.series) > _PREASSIGN_THRESHOLD_KEYS:
            catalog.entry(part.measurement).numbers(part.series)
