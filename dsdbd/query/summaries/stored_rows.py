"""Scans the raw points and the summaries that overlap a time range. A summary is stored with its last point."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

import numpy as np
from msgspec.structs import replace

from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import ScanChunk, ScanRequest
from dsdbd.model.summaries import stored_states
from dsdbd.model.summary_fields import PREFIX, interval_of, intervals_in, is_summary_field
from dsdbd.model.timestamps import MAX_TIME_NS
from dsdbd.query.shard_reader import ShardReader


def scan_overlapping(reader: ShardReader, request: ScanRequest, stored: Mapping[str, FieldType]) -> Iterator[ScanChunk]:
    """Run a scan, and add the later summaries that start in its range. ``stored`` holds the measurement's fields."""
    intervals = intervals_in(stored)
    if not intervals or request.min_ns > request.max_ns:
        yield from reader.scan(request)
        return
    names = [name for name in request.fields or stored if not is_summary_field(name)]
    request = replace(request, fields=sorted({*names, *request.fields, *state_fields(stored, names, ("spacing",))}))
    if request.edge is not None and not request.edge.newest and len(names) > 1:
        # A summary of another field can start before the oldest rows, but not in an earlier interval.
        newest_ns = max((int(chunk.time_ns.max()) for chunk in reader.scan(request)), default=request.max_ns)
        if not any(_later(reader, request, intervals)):
            request = replace(request, max_ns=newest_ns)
        request = replace(request, edge=None)
    yield from reader.scan(request)
    yield from _later(reader, request, intervals)


def interval_end(time_ns: int, intervals: Iterable[int]) -> int:
    """Return the latest time of a row whose summary can span ``time_ns``. Intervals of 0 are ignored."""
    return min(max([time_ns, *((time_ns // one + 1) * one - 1 for one in intervals if one)]), MAX_TIME_NS)


def _later(reader: ShardReader, request: ScanRequest, intervals: Sequence[int]) -> Iterator[ScanChunk]:
    end_ns = interval_end(request.max_ns, intervals)
    later = replace(request, min_ns=request.max_ns + 1, max_ns=end_ns, edge=None)
    for chunk in reader.scan(later) if end_ns > request.max_ns else ():
        if (overlaps := chunk.time_ns - row_ages(chunk) <= request.max_ns).any():
            yield chunk.where(overlaps)


def state_fields(stored: Mapping[str, FieldType], fields: Iterable[str], states: Sequence[str]) -> list[str]:
    """Return the stored marker fields for some states of some fields."""
    return [key for field in fields for key in stored_states(stored, field, states)]


def row_ages(chunk: ScanChunk) -> Any:
    """Return the nanoseconds since the first point that each row stands for, in any scanned field."""
    ages = np.zeros(len(chunk), np.int64)
    for name, column in chunk.fields.items():
        if name.startswith(f"{PREFIX}firstage_") and column.type is FieldType.INTEGER:
            ages = np.maximum(ages, column.values if column.valid is None else column.values * column.valid)
    return ages


def row_counts(chunk: ScanChunk) -> Any:
    """Return the number of raw rows that each row stands for (see ``row_count_field``)."""
    counts = np.ones(len(chunk), np.int64)
    for name, column in chunk.fields.items():
        if interval_of(name) and column.type is FieldType.INTEGER:
            counts = column.values if column.valid is None else np.where(column.valid, column.values, counts)
    return counts
