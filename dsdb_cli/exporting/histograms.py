"""Adds the buckets that queries derive from stored histograms to the rows of an export.

The last column, ``DERIVED``, lists the fields of a row that are not stored, so that an import can leave them out.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.exporting.catalog import Measurement
from dsdb_cli.importing.exports.manifest import ARROW_TYPES, DERIVED
from dsdb_cli.output.table_points import series_of
from dsdbd.model.histograms.classic import classic_samples
from dsdbd.model.histograms.completion import POWERS_OF_TWO, completed_fields, counts_at
from dsdbd.model.histograms.packing import BadHistogram, unpack
from dsdbd.model.metric_storage import BOUND_TAG, FIXED_BOUNDS, HISTOGRAM, INFINITE_BOUND, NATIVE, VALUE

_SLICE_CHARS = 1 << 16
"""The amount of stored text to decode at once. A bound takes at least one character."""


def with_buckets(measurement: Measurement, batches: Iterable[Any]) -> Iterator[Any]:
    """Yield record batches of the time, the tags and the fields with their derived buckets, still in time order."""
    for rows in _whole_timestamps(_cast(batch, measurement) for batch in batches):
        table = _with_bucket_fields(rows, measurement.bucket_fields)
        for part in _with_bucket_rows(table, measurement) if measurement.has_bucket_series else [table]:
            yield from part.to_batches()


def completed_columns(measurement: Measurement, batch: Any) -> list[Any]:
    """Return the tag and field columns of a batch that starts with the time, with completed bucket fields."""
    table = _with_bucket_fields(pa.table(_cast(batch, measurement)), measurement.bucket_fields)
    return [column.combine_chunks() for column in table.columns[1:-1]]


def _cast(batch: Any, measurement: Measurement) -> Any:
    keys = [*((key, "tag") for key in measurement.tags), *measurement.typed_fields]
    fields = [(_name(key, kind), ARROW_TYPES.get(kind, pa.string())) for key, kind in keys]
    return pa.RecordBatch.from_arrays(batch.columns, schema=pa.schema([("time", batch.column(0).type), *fields]))


def _name(key: str, kind: str) -> str:
    return f"{key}::{kind}"


def _whole_timestamps(batches: Iterable[Any]) -> Iterator[Any]:
    """Yield tables such that all rows with one timestamp are in the same table."""
    waiting: list[Any] = []
    for batch in batches:
        times = np.asarray(batch.column(0).view("int64"))
        last = int(times.searchsorted(times[-1]))
        if last:
            yield pa.Table.from_batches([*waiting, batch.slice(0, last)])
            waiting = []
        elif waiting and waiting[0].column(0)[0] != batch.column(0)[0]:
            yield pa.Table.from_batches(waiting)
            waiting = []
        waiting.append(batch.slice(last))
    if waiting:
        yield pa.Table.from_batches(waiting)


def _floats(table: Any, key: str) -> Any:
    """Return the values of a float field, with NaN for missing values."""
    name = _name(key, "float")
    return table[name].to_numpy() if name in table.schema.names else np.full(len(table), np.nan)


def _has_tag(table: Any, key: str, value: str) -> Any:
    name = _name(key, "tag")
    if name not in table.schema.names:
        return np.zeros(len(table), np.bool_)
    return pc.equal(table[name], value).fill_null(False).to_numpy()


def _with_column(table: Any, name: str, values: Any) -> Any:
    return table.set_column(table.schema.get_field_index(name), name, values)


def _with_bucket_fields(table: Any, bounds: list[str]) -> Any:
    """Complete the bucket fields of OpenTelemetry histograms, and append the column ``DERIVED``."""
    marker, completed = _floats(table, HISTOGRAM), table
    is_completed = (marker > FIXED_BOUNDS) | ((marker == FIXED_BOUNDS) & _has_tag(table, "temporality", "delta"))
    derived = np.full(len(table), "", object)
    for key, values in completed_fields(bounds, set(bounds), partial(_floats, table), is_completed):
        derived[np.isnan(_floats(table, key)) & ~np.isnan(values)] += f" {key}"
        completed = _with_column(completed, _name(key, "float"), pa.array(values, from_pandas=True))
    return completed.append_column(DERIVED, pa.array([text[1:] or None for text in derived], pa.string()))


def _with_bucket_rows(table: Any, measurement: Measurement) -> Iterator[Any]:
    """Insert a row for each finite bound before each native histogram, unless a classic histogram has that row."""
    bound_name, value_name = _name(BOUND_TAG, "tag"), _name(VALUE, "float")
    table = table.combine_chunks()
    tags = {key: table[_name(key, "tag")].chunk(0) for key in measurement.tags if key != BOUND_TAG}
    series = series_of(pa.repeat(measurement.name, len(table)), tags)[1].tolist()
    points = list(zip(series, table["time"].cast(pa.int64()).to_pylist(), strict=True))
    own_bounds, totals = table[bound_name].to_pylist(), _floats(table, VALUE)
    classic = {(points[row], own_bounds[row]) for row in np.flatnonzero(~np.isnan(totals)).tolist()}
    is_delta, texts = _has_tag(table, "temporality", "delta"), table[_name(NATIVE, "string")].to_pylist()
    kept = {"time", *(_name(key, "tag") for key in tags)}
    slices = np.cumsum([len(text or "") for text in texts]) // _SLICE_CHARS
    for rows in np.split(np.arange(len(table)), np.flatnonzero(np.diff(slices)) + 1):
        found = [
            (row, bound, count)
            for row in rows.tolist()
            if texts[row] and own_bounds[row] == INFINITE_BOUND
            for bound, count in _finite_buckets(texts[row], totals[row] if is_delta[row] else None)
            if (points[row], bound) not in classic
        ]
        if not found:
            yield table.take(rows)
            continue
        owners, bounds, counts = map(list, zip(*found, strict=True))
        added = table.select(list(kept)).take(owners)
        for name, values in ((bound_name, bounds), (value_name, counts), (DERIVED, [VALUE] * len(found))):
            added = added.append_column(name, pa.array(values))
        both = pa.concat_tables([table.take(rows), added], promote_options="default")
        yield both.take(np.concatenate([2 * rows + 1, 2 * np.array(owners)]).argsort(kind="stable"))


def _finite_buckets(text: str, delta_total: float | None) -> list[tuple[str, float]]:
    """Return the bounds and cumulative counts of a stored histogram. ``delta_total`` is set for a delta histogram."""
    try:
        samples = classic_samples(unpack(text))[2:-1]
    except BadHistogram:  # Line protocol can write any string.
        return []
    bounds, counts = [one.bound for one in samples], np.array([[one.value for one in samples]])
    if delta_total is not None:
        bounds, counts = POWERS_OF_TWO, counts_at(POWERS_OF_TWO, bounds, counts, [delta_total])
    return [(bound, count) for bound, count in zip(bounds, counts[0].tolist(), strict=True) if math.isfinite(count)]
