"""Completes the buckets of native and exponential histograms, so that they can be aggregated by ``le``.

Each point of such a histogram stores cumulative counts only at the bounds of its own non-empty buckets. Adding series
requires a count at every bound of every series. The count at a missing bound is known if the stored counts on both
sides are equal. Otherwise, the bound lies inside a coarser bucket, and is omitted from all series. This reduces the
histograms to their lowest common resolution, as Prometheus does when it adds native histograms.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.metric_storage import FIXED_BOUNDS, NAME_LABEL, STALE_NAN_BITS
from dsdbd.promql.labels import BOUND_LABEL, Labels, Matcher, label_value, with_labels, without_label
from dsdbd.promql.reading.runs import Floats, FoundSamples, Runs
from dsdbd.promql.reading.samples import Samples, SeriesRuns, is_stale
from dsdbd.promql.reading.selection import Selection

_Series = tuple[Labels, Int64s, Floats]
_STALE_NAN = np.int64(STALE_NAN_BITS).view(np.float64)


class _Bucket(NamedTuple):
    bound: float
    text: str
    time_ms: Int64s
    counts: Floats


class _Histogram(NamedTuple):
    """The bucket series that differ only in ``le``, by ascending bound.

    ``sparse_ms`` holds the timestamps of the complete sparse points, and ``plain_ms`` those of the points that are
    returned as they are stored.
    """

    labels: Labels
    buckets: list[_Bucket]
    sparse_ms: Int64s
    plain_ms: Int64s

    @staticmethod
    def of(labels: Labels, buckets: list[_Bucket], marked_ms: Int64s, markers: Floats) -> _Histogram:
        """Classify the points. Buckets can be in different shards, so a point that is being written is incomplete."""
        buckets.sort(key=lambda bucket: bucket.bound)
        sparse_ms, expected = marked_ms[markers != FIXED_BOUNDS], markers[markers != FIXED_BOUNDS]
        stored_ms = np.sort(np.concatenate([bucket.time_ms for bucket in buckets]))
        stored = stored_ms.searchsorted(sparse_ms, "right") - stored_ms.searchsorted(sparse_ms, "left")
        plain_ms = np.setdiff1d(buckets[-1].time_ms, sparse_ms) if len(sparse_ms) else stored_ms
        return _Histogram(labels, buckets, sparse_ms[stored >= expected], plain_ms)

    def counts_at(self, bounds: Floats) -> tuple[Floats, Bools]:
        """Return the counts at the bounds (rows) of the sparse points, and for each bound whether all are known."""
        stored = np.full((len(self.buckets) + 2, len(self.sparse_ms)), np.nan)
        stored[0] = 0
        for row, bucket in enumerate(self.buckets, 1):
            at = self.sparse_ms.searchsorted(bucket.time_ms).clip(max=len(self.sparse_ms) - 1)
            is_sparse = self.sparse_ms[at] == bucket.time_ms
            stored[row, at[is_sparse]] = bucket.counts[is_sparse]
        own = np.array([-math.inf, *(bucket.bound for bucket in self.buckets)])
        below = np.fmax.accumulate(stored)[own.searchsorted(bounds, "right") - 1]
        above = np.fmin.accumulate(stored[::-1])[::-1][own.searchsorted(bounds, "left")]
        return below, np.logical_and.reduce(below >= above, axis=1)


def needs_all_bounds(found: FoundSamples, selection: Selection) -> bool:
    """Return True if the selection must be read again without its matchers on ``le`` to complete the buckets."""
    return bool(found.histograms and selection.on(BOUND_LABEL))


def selected_samples(
    found: FoundSamples, selection: Selection, charge: Callable[[int], None], *, allows_conflicts: bool = False
) -> SeriesRuns:
    """Group the runs that the owners have read, complete sparse histograms, and apply the matchers on ``le``.

    ``charge`` is called with the total number of samples before they are created, and may raise an error.
    """
    samples, on_bound = SeriesRuns(found.runs, allows_conflicts=allows_conflicts), selection.on(BOUND_LABEL)
    if not found.histograms and not on_bound:
        return samples
    series = _completed(
        samples.joined(), SeriesRuns(found.histograms, allows_conflicts=True).joined(), on_bound, charge
    )
    runs = [
        Runs([labels], np.array([0]), np.array([len(values)]), time_ms, values)
        for labels, time_ms, values in series
        if len(values) and all(one.matches(label_value(labels, BOUND_LABEL)) for one in on_bound)
    ]
    return SeriesRuns(runs, allows_conflicts=True, are_ms=True)


def _completed(
    samples: Samples, markers: Samples, on_bound: Sequence[Matcher], charge: Callable[[int], None]
) -> Iterator[_Series]:
    """Yield the samples in runs that may overlap, with the buckets of marked histograms completed."""
    marked = [without_label(labels, BOUND_LABEL) for labels in markers.labels]
    buckets: dict[Labels, list[_Bucket]] = {labels: [] for labels in marked}
    for index, labels in enumerate(samples.labels):
        own, text = buckets.get(without_label(labels, BOUND_LABEL)), label_value(labels, BOUND_LABEL)
        if own is None or math.isnan(bound := bound_of(text)):
            yield labels, *samples.series(index)
        else:
            own.append(_Bucket(bound, text, *samples.series(index)))
    by_name: dict[str, list[_Histogram]] = {}
    for index, labels in enumerate(marked):
        if own := buckets.pop(labels, None):
            histogram = _Histogram.of(labels, own, *markers.series(index))
            by_name.setdefault(label_value(labels, NAME_LABEL), []).append(histogram)
    total = len(samples.values)
    for of_metric in by_name.values():
        sparse = [one for one in of_metric if len(one.sparse_ms)]
        texts = _candidate_bounds(sparse, on_bound)
        total += sum(max(len(texts), len(one.buckets)) * len(one.sparse_ms) for one in sparse)
        charge(total)
        yield from _metric(of_metric, texts)


def _candidate_bounds(histograms: Sequence[_Histogram], on_bound: Sequence[Matcher]) -> list[str]:
    """Return the values of ``le`` that the selector names, or otherwise those of all sparse points."""
    for matcher in on_bound:
        if not matcher.is_negated and (texts := matcher.literals()) is not None:
            return [text for text in dict.fromkeys(texts) if not math.isnan(bound_of(text))]
    return list(dict.fromkeys(bucket.text for one in histograms for bucket in one.buckets))


def _metric(histograms: Sequence[_Histogram], texts: Sequence[str]) -> Iterator[_Series]:
    """Yield the bucket series of the histograms of one metric."""
    bounds = np.array([bound_of(text) for text in texts])
    counts, is_known = {}, np.ones(len(texts), np.bool_)
    for histogram in histograms:
        if len(histogram.sparse_ms):
            counts[histogram.labels], known = histogram.counts_at(bounds)
            is_known &= known
    for labels, buckets, sparse_ms, plain_ms in histograms:
        runs = []
        for _, text, time_ms, values in buckets:
            is_plain = np.isin(time_ms, plain_ms) & ~is_stale(values)
            runs.append((text, time_ms[is_plain], values[is_plain]))
        if len(sparse_ms):
            runs += [(texts[row], sparse_ms, counts[labels][row]) for row in np.flatnonzero(is_known).tolist()]
        # A stale marker of the bucket +Inf ends all buckets, because the marker of a native histogram has no bounds.
        ended = {text: time_ms[is_stale(values)] for _, text, time_ms, values in buckets}
        all_ended_ms = ended[buckets[-1].text] if buckets[-1].bound == math.inf else sparse_ms[:0]
        for text in dict.fromkeys([*ended, *(run[0] for run in runs)]):
            ended_ms = np.union1d(all_ended_ms, ended[text]) if len(ended.get(text, ())) else all_ended_ms
            runs.append((text, ended_ms, np.full(len(ended_ms), _STALE_NAN)))
        for text, time_ms, values in runs:
            if len(values):
                yield with_labels(labels, [(BOUND_LABEL, text)]), time_ms, values


def bound_of(text: str) -> float:
    """Return the bound that a value of the label ``le`` stands for, or NaN if the value is not a number."""
    with contextlib.suppress(ValueError):
        return float(text)
    return math.nan
