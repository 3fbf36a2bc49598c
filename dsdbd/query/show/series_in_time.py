"""Restricts lists to the series that have points in a time range."""

from __future__ import annotations

import numpy as np

from dsdbd.model.predicate import TagPredicate
from dsdbd.model.scan import Edge, ScanRequest, SeriesSet
from dsdbd.model.summary_fields import may_have_summaries
from dsdbd.query.show.conditions import take_series
from dsdbd.query.summaries.stored_rows import scan_overlapping
from dsdbd.storage import StoredReader


def series_in_time(reader: StoredReader, times_ns: tuple[int, int], name: str, predicate: TagPredicate) -> SeriesSet:
    """Return the series of a measurement that match the predicate and have a point in an inclusive time range."""
    stored, (low, high) = reader.summary(name).fields if reader.may_have_summaries([name]) else {}, times_ns
    if not may_have_summaries(stored) and (series := reader.series_between(name, predicate, low, high)) is not None:
        return series
    newest = Edge(1, newest=True)  # The newest point of each series is enough.
    request = ScanRequest(measurement=name, predicate=predicate, min_ns=low, max_ns=high, fields=[], edge=newest)
    pieces = list(scan_overlapping(reader, request, stored))
    if not pieces:
        return SeriesSet(name, [], np.empty(0, dtype=np.int64), {})
    return take_series(pieces[0].series, np.unique(np.concatenate([piece.run_series for piece in pieces])))
