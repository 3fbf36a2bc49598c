"""Collects the native histograms of a remote read query, and encodes them as they were stored."""

from __future__ import annotations

import binascii
from typing import TYPE_CHECKING, Any

import numpy as np

from dsdbd.model.histograms import messages
from dsdbd.model.histograms.packing import GAUGE
from dsdbd.model.metric_storage import INFINITE_BOUND, NAME_LABEL, NATIVE, STALE, STALE_NAN_BITS, VALUE, original_label
from dsdbd.promql.histograms.references import is_histogram, rows_of
from dsdbd.promql.labels import BOUND_LABEL, Matcher, label_value, with_labels, without_label
from dsdbd.promql.reading.metric_names import BUCKETS, matches_native, native_metric, returns_native
from dsdbd.promql.reading.runs import FoundSamples, Runs, sample_values, with_histograms
from dsdbd.promql.reading.samples import is_stale
from dsdbd.promql.reading.selection import inexact
from dsdbd.promql.reading.series_labels import labels_of

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Sequence

    from dsdbd.model.columns import Bools, Int64s
    from dsdbd.promql.histograms.decoding import Packed
    from dsdbd.promql.labels import Labels
    from dsdbd.promql.reading.runs import Floats
    from dsdbd.promql.reading.selection import Selection
    from dsdbd.query import SeriesRows

    Native = list[tuple[Runs, Packed]]
    """The runs of native histograms, each of which has one series and refers to the histograms beside it.

    An ordinary number stands for a scrape that has only the classic form.
    """

FIELDS = (NATIVE, STALE, VALUE)
_STALE_NAN = np.int64(STALE_NAN_BITS).view(np.float64)


def measurements(query: Selection, schema: Iterable[tuple[str, Container[str]]]) -> list[str]:
    """Return the measurements that hold the selected native histograms."""
    return [
        name
        for name, fields in schema
        if name.endswith(BUCKETS) and NATIVE in fields and VALUE in fields
        if matches_native(query, native_metric(original_label(name), ()).name)
    ]


def stored_series(query: Selection) -> Selection:
    """Return the selection of the series in these measurements that hold the histograms."""
    return query.without(BOUND_LABEL).within((Matcher(BOUND_LABEL, "=", INFINITE_BOUND),))


def add_rows(native: Native, query: Selection, rows: SeriesRows) -> int:
    """Add the rows of one series, which have the ``FIELDS``, and return their size in a response."""
    metric = native_metric(original_label(rows.name), ())
    labels = labels_of(tuple((rows.tags or {}).items()), metric.name, metric.label)
    if not all(one.matches(label_value(labels, one.name)) for one in inexact(query.matchers)):
        return 0
    time_ns, columns = rows.data[0].values, dict(zip(FIELDS, rows.data[1:], strict=True))
    packed, values, valid = with_histograms(columns[NATIVE], *sample_values(columns, NATIVE, len(time_ns)))
    values = values if valid is None else np.where(valid, values, 0.0)
    native += [(runs, packed) for runs in runs_of(labels, time_ns, values, None)]
    return len(packed.data) + int(time_ns.nbytes)


def runs_of(labels: Labels, time_ns: Int64s, values: Floats, valid: Bools | None) -> list[Runs]:
    """Return a copy of the valid samples as one run, or no run if there are none."""
    time_ns, values = (time_ns.copy(), values.copy()) if valid is None else (time_ns[valid], values[valid])
    return [Runs([labels], np.array([0]), np.array([len(values)]), time_ns, values)] if len(values) else []


def combined(found: FoundSamples, native: Native, query: Selection) -> FoundSamples:
    """Add the native histograms to the other samples, each run of which has one series.

    A pattern that matches a histogram and its buckets gets the forms that were sent. A classic series that only stores
    a native histogram is returned to the queries that select it but not the histogram, or that list its name.
    """
    native = _without_classic(native)
    finite = [(_histogram_of(runs.labels[0], is_stored=False), runs) for runs in found.runs] if native else []
    sent = _times((labels, runs.time_ns) for labels, runs in finite)
    live = _times((labels, runs.time_ns[~is_stale(runs.values)]) for labels, runs in finite)
    # The stale marker of a classic histogram is in the same place as the marker of a native histogram.
    classic = sent.keys() - {runs.labels[0] for runs, packed in native if packed.histograms}
    native = [(runs, packed) for runs, packed in native if runs.labels[0] not in classic]
    derived = {
        labels: np.setdiff1d(time_ns, live.get(labels, time_ns[:0]))
        for labels, time_ns in _times((runs.labels[0], runs.time_ns) for runs, _ in native).items()
        if not returns_native(query, label_value(labels, NAME_LABEL))
    }

    def remaining(runs: Runs, *, keeps_ends: bool = True) -> list[Runs]:
        """Drop the derived samples. In the scrape that ends the classic form, they hide its stale markers."""
        labels = _histogram_of(runs.labels[0], is_stored=True) if derived else ()
        if labels not in derived:
            return [runs]
        is_derived = np.isin(runs.time_ns, derived[labels])
        is_end = is_derived & np.isin(runs.time_ns, sent.get(labels, runs.time_ns[:0])) & keeps_ends
        return runs_of(runs.labels[0], runs.time_ns, np.where(is_end, _STALE_NAN, runs.values), ~is_derived | is_end)

    return FoundSamples(
        [one for runs in found.runs for one in remaining(runs)] + [runs for runs, own in native if not own.histograms],
        [one for runs in found.histograms for one in remaining(runs, keeps_ends=False)],
        packed=[(one, packed) for runs, packed in found.packed for one in remaining(runs)]
        + [(runs, packed) for runs, packed in native if packed.histograms],
    )


def _without_classic(native: Native) -> Native:
    """Drop the scrapes that have only the classic form, and the stale markers that end them."""
    classic = _times((runs.labels[0], runs.time_ns[np.isfinite(runs.values)]) for runs, _ in native)
    times = {labels: np.unique(one) for labels, one in _times((r.labels[0], r.time_ns) for r, _ in native).items()}
    kept: Native = []
    for runs, packed in native:
        labels = runs.labels[0]
        previous_ns = times[labels][(times[labels].searchsorted(runs.time_ns) - 1).clip(0)]
        is_classic = np.isfinite(runs.values) | is_stale(runs.values) & np.isin(previous_ns, classic[labels])
        kept += [(one, packed) for one in runs_of(labels, runs.time_ns, runs.values, ~is_classic)]
    return kept


def _histogram_of(labels: Labels, *, is_stored: bool) -> Labels:
    """Return the labels of the histogram to which a classic series belongs, or an empty tuple.

    ``is_stored`` selects the three series that a native histogram is stored in, rather than the finite buckets.
    """
    name, _, suffix = label_value(labels, NAME_LABEL).rpartition("_")
    bound = label_value(labels, BOUND_LABEL)
    if is_stored:
        belongs = (suffix, bound) in (("count", ""), ("sum", ""), ("bucket", INFINITE_BOUND))
    else:
        belongs = suffix == "bucket" and bound not in ("", INFINITE_BOUND)
    return with_labels(without_label(labels, BOUND_LABEL), [(NAME_LABEL, name)]) if belongs else ()


def _times(pairs: Iterable[tuple[Labels, Int64s]]) -> dict[Labels, Int64s]:
    times: dict[Labels, list[Int64s]] = {}
    for labels, time_ns in pairs:
        if labels:
            times.setdefault(labels, []).append(time_ns)
    return {labels: np.concatenate(parts) for labels, parts in times.items()}


def are_histograms(values: Floats) -> Bools:
    """Return a mask of the samples that must be encoded as histograms, in a series of a native histogram.

    A stale marker has the kind of the sample that it ends, or else of the next sample. Prometheus skips a histogram
    that follows a leading float sample.
    """
    live = np.flatnonzero(~is_stale(values))
    if not len(live):
        return np.ones(len(values), np.bool_)
    latest = live.searchsorted(np.arange(len(values)), "right") - 1
    return is_histogram(values[live[latest.clip(0)]])


def encode(texts: Sequence[str], time_ms: Int64s, references: Floats) -> bytes:
    """Encode references to stored strings, and stale markers, as the ``histograms`` of a ``TimeSeries`` message."""
    histograms: list[Any] = []
    for time, row, ends in zip(time_ms.tolist(), rows_of(references).tolist(), is_stale(references), strict=True):
        if ends:
            is_float = bool(histograms) and histograms[-1].HasField("count_float")
            counts = ("count_float", "zero_count_float") if is_float else ("count_int", "zero_count_int")
            histogram = messages.Histogram(sum=float(_STALE_NAN), **dict.fromkeys(counts, 0))
        else:
            histogram = messages.Histogram.FromString(binascii.a2b_base64(texts[row]))
        # A hint about a reset refers to the sender's previous sample, which need not be the previous one here.
        histogram.timestamp, histogram.reset_hint = time, GAUGE if histogram.reset_hint == GAUGE else 0
        histograms.append(histogram)
    encoded: bytes = messages.TimeSeries(histograms=histograms).SerializeToString()
    return encoded
