"""Merges hints for the same shard, so that a recovered owner can receive hundreds of them in one request.

Each row keeps the version of its write, so the result is the same as applying the writes individually, in any order.
This module performs no I/O.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import numpy as np
from msgspec import structs

from dsdbd.errors import CorruptData
from dsdbd.model.columns import Batch, Points, concat_columns
from dsdbd.model.encoding.batch_codec import decode_batch, encode_batch
from dsdbd.storage import Record, RecordKind

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.storage import ShardKey

MAX_MERGED_RECORD_BYTES = 64 << 10
"""The maximum size of a hint that may be merged with others into one request.

For larger hints, the per-request overhead is negligible.
"""
MAX_CONCURRENT_REQUESTS = 16
"""The maximum number of concurrent hint delivery requests to one owner."""


class MergedHints(NamedTuple):
    """One or more hints that are merged into ``record`` and delivered in a single request.

    ``places`` holds the positions of these hints in the input of ``merge_hints``.
    """

    places: tuple[int, ...]
    record: Record


def merge_hints(records: Sequence[Record], most: int) -> list[MergedHints]:
    """Merge up to ``most`` hints from the start of ``records`` into as few delivery requests as possible."""
    merged: list[MergedHints] = []
    found: dict[ShardKey, list[tuple[int, Batch]]] = {}
    for place, record in enumerate(records[:most]):
        batch = _small_batch(record) if most > 1 else None
        if (batch is None or record.key not in found) and len(merged) + len(found) >= MAX_CONCURRENT_REQUESTS:
            break
        if batch is None:
            merged.append(MergedHints((place,), record))
        else:
            found.setdefault(record.key, []).append((place, batch))
    for key, members in found.items():
        places = tuple(place for place, _ in members)
        payload = (
            encode_batch(merge_batches([batch for _, batch in members]))
            if len(places) > 1
            else records[places[0]].payload
        )
        merged.append(MergedHints(places, Record(RecordKind.WRITE, key, payload)))
    return merged


def _small_batch(record: Record) -> Batch | None:
    """Return the decoded points of a hint if the hint can be merged with others, and None otherwise."""
    if record.kind is not RecordKind.WRITE or len(record.payload) > MAX_MERGED_RECORD_BYTES:
        return None
    try:
        batch = decode_batch(bytes(record.payload))
    except CorruptData:
        return None  # Send the record unmerged, so that the owner rejects only this record.
    names = {points.measurement for points in batch.points}
    # Rows with the same version are applied in batch order, so do not merge a batch that repeats a measurement.
    return batch if len(names) == len(batch.points) else None


def merge_batches(batches: Sequence[Batch]) -> Batch:
    """Merge several batches of points into one batch, preserving the write version of each row."""
    alike: dict[tuple[object, ...], list[Points]] = {}
    for batch in batches:
        for points in batch.points:
            versions = np.full(len(points), batch.version, np.int64) if points.versions is None else points.versions
            layout = (points.measurement, *((name, column.type) for name, column in points.fields.items()))
            alike.setdefault(layout, []).append(structs.replace(points, versions=versions))
    return Batch(max(batch.version for batch in batches), tuple(map(_concatenate, alike.values())))


def _concatenate(parts: Sequence[Points]) -> Points:
    series = dict.fromkeys(key for part in parts for key in part.series)
    numbers = {key: number for number, key in enumerate(series)}
    index = [np.array([numbers[key] for key in part.series], np.int32)[part.series_index] for part in parts]
    return Points(
        parts[0].measurement,
        list(series),
        np.concatenate(index),
        np.concatenate([part.time_ns for part in parts]),
        {name: concat_columns([part.fields[name] for part in parts]) for name in parts[0].fields},
        np.concatenate([part.versions for part in parts if part.versions is not None]),
    )
