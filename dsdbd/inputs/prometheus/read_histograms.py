"""Collects the native histograms of a remote read query, and encodes them as they were stored."""

from __future__ import annotations

import binascii
from typing import TYPE_CHECKING

import numpy as np

from dsdbd.model.histograms import messages
from dsdbd.model.histograms.packing import GAUGE
from dsdbd.model.metric_storage import INFINITE_BOUND, NATIVE, STALE, VALUE, original_label
from dsdbd.promql.histograms.references import rows_of
from dsdbd.promql.labels import BOUND_LABEL, Matcher, label_value
from dsdbd.promql.reading.metric_names import BUCKETS, native_metric, returns_native
from dsdbd.promql.reading.runs import Runs, sample_values, with_histograms
from dsdbd.promql.reading.selection import inexact
from dsdbd.promql.reading.series_labels import labels_of

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Sequence

    from dsdbd.model.columns import Int64s
    from dsdbd.promql.reading.runs import Floats, FoundSamples
    from dsdbd.promql.reading.selection import Selection
    from dsdbd.query import SeriesRows

FIELDS = (NATIVE, STALE)


def measurements(query: Selection, schema: Iterable[tuple[str, Container[str]]]) -> list[str]:
    """Return the measurements that hold the selected native histograms."""
    return [
        name
        for name, fields in schema
        if name.endswith(BUCKETS) and NATIVE in fields and VALUE in fields
        if returns_native(query, native_metric(original_label(name), ()).name)
    ]


def stored_series(query: Selection) -> Selection:
    """Return the selection of the series in these measurements that hold the histograms."""
    return query.without(BOUND_LABEL).within((Matcher(BOUND_LABEL, "=", INFINITE_BOUND),))


def add_rows(found: FoundSamples, query: Selection, rows: SeriesRows) -> int:
    """Add the rows of one series, which have the ``FIELDS``, and return their size in a response."""
    metric = native_metric(original_label(rows.name), ())
    labels = labels_of(tuple((rows.tags or {}).items()), metric.name, metric.label)
    if not all(one.matches(label_value(labels, one.name)) for one in inexact(query.matchers)):
        return 0
    time_ns, columns = rows.data[0].values, dict(zip(FIELDS, rows.data[1:], strict=True))
    packed, values, _ = with_histograms(columns[NATIVE], *sample_values(columns, NATIVE, len(time_ns)))
    found.packed.append((Runs([labels], np.array([0]), np.array([len(values)]), time_ns.copy(), values), packed))
    return len(packed.data) + int(time_ns.nbytes)


def encode(texts: Sequence[str], time_ms: Int64s, references: Floats) -> bytes:
    """Encode references to stored strings as the ``histograms`` field of a ``TimeSeries`` message."""
    histograms = [
        messages.Histogram.FromString(binascii.a2b_base64(texts[row])) for row in rows_of(references).tolist()
    ]
    for histogram, time in zip(histograms, time_ms.tolist(), strict=True):
        # A hint about a reset refers to the sender's previous sample, which need not be the previous one here.
        histogram.timestamp, histogram.reset_hint = time, GAUGE if histogram.reset_hint == GAUGE else 0
    encoded: bytes = messages.TimeSeries(histograms=histograms).SerializeToString()
    return encoded
