"""Completes the bucket fields of OpenTelemetry histograms, so that a field can be added up over rows.

A row stores cumulative counts only at its own bounds. The count at another bound is known if the counts on both sides
are equal, or if the bound is outside the range of the values. Cumulative histograms with explicit bounds are left as
they are, because their sender chose the bounds and their rows are not added up over time.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from functools import partial
from typing import Any

import numpy as np
from msgspec.structs import replace

from dsdbd.errors import RequestError
from dsdbd.model.columns import Bools, Column
from dsdbd.model.field_type import FieldType
from dsdbd.model.histograms.completion import completed_fields
from dsdbd.model.metric_storage import FIXED_BOUNDS, HISTOGRAM, is_bound_field
from dsdbd.model.scan import ScanChunk, ScanRequest
from dsdbd.query.shard_reader import ShardReader

_MAX_BUFFERED_VALUES = 1 << 20


def scan_completed(reader: ShardReader, request: ScanRequest, summed: Collection[str]) -> Iterator[ScanChunk]:
    """Run a scan. Raises RequestError if an exponential delta histogram has no known count for a ``summed`` field."""
    wanted = list(filter(is_bound_field, request.fields))
    if not wanted:
        yield from reader.scan(request)
        return
    stored = filter(is_bound_field, reader.summary(request.measurement).fields)
    wide = replace(request, fields=sorted({*request.fields, *stored, HISTOGRAM, "count", "min", "max"}))
    if request.edge is not None and (chunks := _edge_rows(reader, request, wide)) is not None:
        yield from chunks
        return
    narrow = reader.scan(replace(request, fields=[*wanted, HISTOGRAM], edge=None))
    if not any((_is_completed(chunk) & ~_presence(chunk, wanted).all(axis=0)).any() for chunk in narrow):
        yield from reader.scan(request)
        return
    for chunk in reader.scan(replace(wide, edge=None)):
        completed, is_kept = _completed(chunk, request, summed)
        if is_kept.any():
            yield completed.where(is_kept)


def _edge_rows(reader: ShardReader, request: ScanRequest, wide: ScanRequest) -> list[ScanChunk] | None:
    """Return the oldest or newest rows, or None if there are many or if one of them has no requested value."""
    chunks, values = [], 0
    for chunk in reader.scan(wide):
        completed, is_kept = _completed(chunk, request, ())
        chunks.append(completed)
        values += len(chunk) * len(request.fields)
        if values > _MAX_BUFFERED_VALUES or not is_kept.all():
            return None
    return chunks


def _completed(chunk: ScanChunk, request: ScanRequest, summed: Collection[str]) -> tuple[ScanChunk, Bools]:
    """Return the requested fields, and a mask of the rows that the request selects."""
    fields = {name: chunk.fields[name] for name in request.fields if name in chunk.fields}
    bounds = list(filter(is_bound_field, {*chunk.fields, *request.fields}))
    wanted = {name for name in request.fields if name not in fields or fields[name].type is FieldType.FLOAT}
    is_completed = _is_completed(chunk) & ~np.isnan(_floats(chunk, "count"))
    for name, values in completed_fields(bounds, wanted, partial(_floats, chunk), is_completed):
        is_missing = np.isnan(values)
        if name in summed and is_missing.any():
            _reject_coarse(chunk, name, is_missing & is_completed)
        fields[name] = Column(FieldType.FLOAT, np.nan_to_num(values), ~is_missing if is_missing.any() else None)
    chunk = replace(chunk, fields=fields)
    return chunk, _presence(chunk, request.fields).any(axis=0) | request.every_row


def _reject_coarse(chunk: ScanChunk, name: str, is_unknown: Bools) -> None:
    for row in np.flatnonzero(is_unknown & _is_delta(chunk) & (_floats(chunk, HISTOGRAM) > FIXED_BOUNDS))[:1]:
        raise RequestError(
            f'the sum of "{name}" is unknown, because this bound lies inside a bucket of the histogram '
            f'"{chunk.series.measurement}" at time {chunk.time_ns[row]}; use a bound that this point has, or skip such '
            f'points with WHERE "{name}" >= 0'
        )


def _is_completed(chunk: ScanChunk) -> Bools:
    marker = _floats(chunk, HISTOGRAM)
    found: Bools = (marker > FIXED_BOUNDS) | ((marker == FIXED_BOUNDS) & _is_delta(chunk))
    return found


def _is_delta(chunk: ScanChunk) -> Bools:
    if (column := chunk.series.tags.get("temporality")) is None:
        return np.zeros(len(chunk), np.bool_)
    codes = [code for code in np.unique(column.codes).tolist() if code >= 0 and column.values[code] == "delta"]
    return np.isin(chunk.spread(column.codes), codes)


def _floats(chunk: ScanChunk, name: str) -> Any:
    """Return the values of a float field, with NaN for missing values."""
    if (column := chunk.fields.get(name)) is None or column.type is not FieldType.FLOAT:
        return np.full(len(chunk), np.nan)
    return column.values if column.valid is None else np.where(column.valid, column.values, np.nan)


def _presence(chunk: ScanChunk, names: Collection[str]) -> Any:
    """Return a mask of the existing values, by field and row."""
    found = np.zeros((len(names), len(chunk)), np.bool_)
    for at, name in enumerate(names):
        if (column := chunk.fields.get(name)) is not None:
            found[at] = True if column.valid is None else column.valid
    return found
