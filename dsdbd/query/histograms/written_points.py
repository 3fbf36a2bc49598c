"""Derives the bucket series of written native histograms, for receivers that cannot decode them."""

from __future__ import annotations

import contextlib

import numpy as np

from dsdbd.model.columns import Column, Points
from dsdbd.model.field_type import FieldType
from dsdbd.model.metric_storage import BOUND_TAG, INFINITE_BOUND, NATIVE, VALUE
from dsdbd.query.histograms.decoding import BadRow, decode

_TAG = f",{BOUND_TAG}=".encode()
_STORED_TAG = _TAG + INFINITE_BOUND.encode()


def bucket_points(points: Points) -> list[Points]:
    """Return the points of the finite bounds, if there are any."""
    column = points.fields.get(NATIVE)
    if column is None or column.type is not FieldType.STRING:
        return []
    keys, texts = [bytes(key).partition(_STORED_TAG) for key in points.series], column.to_arrow().to_pylist()
    rows = np.flatnonzero([bool(text and keys[at][1]) for text, at in zip(texts, points.series_index, strict=True)])
    series: dict[bytes, int] = {}
    indexes, times, counts = list[int](), [], []
    with contextlib.suppress(BadRow):  # Line protocol can write any string.
        for found in decode([texts[row] for row in rows]):
            tags = [_TAG + bound.encode() for bound in found.bounds]
            for before, _, after in (keys[at] for at in points.series_index[rows[found.rows]]):
                indexes += [series.setdefault(before + tag + after, len(series)) for tag in tags]
            times.append(np.repeat(points.time_ns[rows[found.rows]], len(tags)))
            counts.append(found.counts.ravel())
    if not indexes:
        return []
    values = np.concatenate(counts)
    fields = {VALUE: Column(FieldType.FLOAT, values)}
    buckets = Points(points.measurement, list(series), np.array(indexes, np.int32), np.concatenate(times), fields)
    return [buckets.take(np.flatnonzero(np.isfinite(values)))]
