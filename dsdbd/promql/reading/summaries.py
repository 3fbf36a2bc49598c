"""Replaces downsampling summaries with estimated samples (see ``query.summaries``)."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from dsdbd.errors import NeedsRawPoints
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import ScanChunk
from dsdbd.promql.errors import EvaluationError
from dsdbd.promql.labels import DELTA
from dsdbd.promql.reading.selection import Selection
from dsdbd.promql.summary_demands import COUNTERS, SAMPLE, function_demands
from dsdbd.query.logical_plan import Shape
from dsdbd.query.summaries.checks import check_requirements
from dsdbd.query.summaries.field import FieldSummaries
from dsdbd.query.summaries.points import estimate_points

_ASSUMED_WINDOW_MS = 300_000
"""The window that gets peaks if the coordinator has not sent its length. Longer windows then have peaks too."""


def estimate_samples(chunk: ScanChunk, field: str, selection: Selection) -> Iterator[ScanChunk]:
    """Yield the samples of a field in the selected time range. Raises EvaluationError."""
    if selection.function not in (*COUNTERS, "resets") or DELTA[0] not in chunk.series.tags:
        yield from _estimate(chunk, field, selection)
        return
    is_delta = chunk.spread(np.array([text == DELTA[1] for text in chunk.series.texts(DELTA[0])], np.int32)) > 0
    for rows, own in ((~is_delta, selection), (is_delta, selection._replace(function="sum_over_time", demands=None))):
        if rows.any():
            yield from _estimate(chunk.where(rows), field, own)


def _estimate(chunk: ScanChunk, field: str, selection: Selection) -> Iterator[ScanChunk]:
    range_ms = selection.max_ms - selection.min_ms + 1
    if selection.function in ("min_over_time", "max_over_time"):
        range_ms = min(range_ms, _ASSUMED_WINDOW_MS)
    demands = selection.demands or function_demands(selection.function, range_ms)
    if demands.reads_stored and selection.function in ("", "last_over_time") and not demands.combines_rows:
        is_inside = chunk.time_ns <= selection.times_ns()[1]
        return iter([chunk.where(is_inside)] if is_inside.any() else [])
    summaries = FieldSummaries(chunk.fields, field)
    try:
        check_requirements(demands, chunk, {SAMPLE: summaries})
    except NeedsRawPoints as error:
        raise EvaluationError(error.message.replace("raw points", "raw samples", 1)) from None
    is_counter = selection.function in COUNTERS and summaries.last.type is not FieldType.BOOLEAN
    shape = Shape(increase="reset") if is_counter else demands.shapes.get(SAMPLE, Shape())
    return estimate_points(chunk, {field: (field, shape)}, selection.times_ns())
