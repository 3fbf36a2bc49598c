"""Completes the buckets of native and exponential histograms, so that they can be aggregated by ``le``.

Each point of such a histogram stores cumulative counts only at the bounds of its own non-empty buckets. Adding series
requires a count at every bound of every series. The count at a missing bound is known if the stored counts on both
sides are equal. Otherwise, the bound lies inside a coarser bucket, and is omitted from all series. This reduces the
histograms to their lowest common resolution, as Prometheus does when it adds native histograms.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.metric_storage import FIXED_BOUNDS, NAME_LABEL, STALE_NAN_BITS
from dsdbd.promql.labels import BOUND_LABEL, Labels, label_value, with_labels, without_label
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

    selection: Selection
    labels: Labels
    buckets: list[_Bucket]
    sparse_ms: Int64s
    plain_ms: Int64s

    @staticmethod
    def of(
        selection: Selection, labels: Labels, buckets: list[_Bucket], marked_ms: Int64s, markers: Floats
    ) -> _Histogram:
        """Classify the points. Buckets can be in different shards, so a point that is being written is incomplete."""
        buckets.sort(key=lambda bucket: bucket.bound)
        sparse_ms, expected = marked_ms[markers != FIXED_BOUNDS], markers[markers != FIXED_BOUNDS]
        stored_ms = np.sort(np.concatenate([bucket.time_ms for bucket in buckets]))
        stored = stored_ms.searchsorted(sparse_ms, "right") - stored_ms.searchsorted(sparse_ms, "left")
        plain_ms = np.setdiff1d(buckets[-1].time_ms, sparse_ms) if len(sparse_ms) else stored_ms
        return _Histogram(selection, labels, buckets, sparse_ms[stored >= expected], plain_ms)

    def has_plain_values(self) -> bool:
        """Return True if any point has fixed bounds or no marker, apart from stale markers."""
        last = self.buckets[-1]
        return bool(np.isin(self.plain_ms, last.time_ms[~is_stale(last.counts)]).any())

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
    found: Mapping[Selection, FoundSamples],
    charge: Callable[[int], None],
    notes: set[str],
    *,
    allows_conflicts: bool = False,
) -> dict[Selection, SeriesRuns]:
    """Group the runs of a query's selections by series, complete sparse histograms, and apply the matchers on ``le``.

    ``charge`` is called with the total number of completed samples before they are created, and may raise an error.
    Warnings are added to ``notes``.
    """
    samples = {one: SeriesRuns(read.runs, allows_conflicts=allows_conflicts) for one, read in found.items()}
    series: dict[Selection, list[_Series]] = {}
    histograms: list[_Histogram] = []
    for selection, read in found.items():
        if read.histograms or selection.on(BOUND_LABEL):
            markers = SeriesRuns(read.histograms, allows_conflicts=True).joined()
            series[selection], marked = _separated(selection, samples[selection].joined(), markers)
            histograms += marked
    if not series:
        return samples
    notes.update(_mixed_layouts(histograms, samples))
    total = 0
    for group in _addable_groups(histograms):
        texts = _candidate_bounds(group)
        total += sum(max(len(texts), len(one.buckets)) * len(one.sparse_ms) for one in group)
        charge(total)
        for histogram, counts in zip(group, _common_counts(group, texts, notes), strict=True):
            series[histogram.selection] += _bucket_series(histogram, counts)
    for selection, own in series.items():
        on_bound = selection.on(BOUND_LABEL)
        runs = [
            Runs([labels], np.array([0]), np.array([len(values)]), time_ms, values)
            for labels, time_ms, values in own
            if all(one.matches(label_value(labels, BOUND_LABEL)) for one in on_bound)
        ]
        samples[selection] = SeriesRuns(runs, allows_conflicts=True, are_ms=True)
    return samples


def _separated(selection: Selection, samples: Samples, markers: Samples) -> tuple[list[_Series], list[_Histogram]]:
    """Return the series that do not belong to a histogram with markers, and the histograms with markers."""
    marked = [without_label(labels, BOUND_LABEL) for labels in markers.labels]
    buckets: dict[Labels, list[_Bucket]] = {labels: [] for labels in marked}
    plain: list[_Series] = []
    for index, labels in enumerate(samples.labels):
        own, text = buckets.get(without_label(labels, BOUND_LABEL)), label_value(labels, BOUND_LABEL)
        if own is None or math.isnan(bound := bound_of(text)):
            plain.append((labels, *samples.series(index)))
        else:
            own.append(_Bucket(bound, text, *samples.series(index)))
    return plain, [
        _Histogram.of(selection, labels, own, *markers.series(index))
        for index, labels in enumerate(marked)
        if (own := buckets.pop(labels, None))
    ]


def _mixed_layouts(histograms: Sequence[_Histogram], samples: Mapping[Selection, SeriesRuns]) -> Iterator[str]:
    """Yield a warning for each metric that has both sparse points and points whose bounds cannot be completed."""
    sparse = {one.labels for one in histograms if len(one.sparse_ms)}
    if not sparse:
        return
    fixed = {one.labels for one in histograms if one.has_plain_values()}
    unmarked = {
        without_label(labels, BOUND_LABEL)
        for runs in samples.values()
        for labels in runs.labels
        if math.isfinite(bound_of(label_value(labels, BOUND_LABEL)))
    } - {one.labels for one in histograms}
    names = {label_value(labels, NAME_LABEL) for labels in fixed | unmarked}
    for name in names.intersection(label_value(labels, NAME_LABEL) for labels in sparse):
        yield (
            f'PromQL warning: "{name}" contains a mix of classic and native histograms, whose buckets cannot be added; '
            "select series and a time range with only one kind"
        )


def _addable_groups(histograms: Sequence[_Histogram]) -> list[list[_Histogram]]:
    """Group the histograms that need equal bounds, because the query may add or subtract them.

    All metrics that the query names form one group. Metrics that only match a pattern are usually unrelated.
    """
    selections = {one.selection for one in histograms}
    named = {name for one in selections for name in one.exact_names() or ()}
    with_bounds = {one for one in selections if _named_bounds(one) is not None}
    groups: dict[tuple[Selection | None, str], list[_Histogram]] = {}
    for one in histograms:
        name = label_value(one.labels, NAME_LABEL)
        key = one.selection if one.selection in with_bounds else None, "" if name in named else name
        groups.setdefault(key, []).append(one)
    return list(groups.values())


def _named_bounds(selection: Selection) -> list[str] | None:
    """Return the values of ``le`` that a selector lists, or None if it does not list any."""
    for matcher in selection.on(BOUND_LABEL):
        if not matcher.is_negated and (texts := matcher.literals()) is not None:
            return [text for text in texts if not math.isnan(bound_of(text))]
    return None


def _candidate_bounds(group: Sequence[_Histogram]) -> list[str]:
    """Return one value of ``le`` for each bound that the selector names, or otherwise for each stored bound."""
    texts = _named_bounds(group[0].selection)
    if texts is None:
        texts = list({bucket.text for one in group if len(one.sparse_ms) for bucket in one.buckets})
    return list({bound_of(text): text for text in sorted(texts, reverse=True)}.values())


def _common_counts(group: Sequence[_Histogram], texts: Sequence[str], notes: set[str]) -> list[dict[str, Floats]]:
    """Return the counts of each histogram's sparse points, for the bounds at which all histograms have known counts."""
    bounds = np.array([bound_of(text) for text in texts])
    found = [one.counts_at(bounds) if len(one.sparse_ms) else None for one in group]
    is_known = np.ones(len(texts), np.bool_)
    for _, known in filter(None, found):
        is_known &= known
    if not is_known.all() and _named_bounds(group[0].selection):
        notes.add(
            f'PromQL warning: le="{texts[int(is_known.argmin())]}" is inside a bucket of a native histogram, so its '
            "count is unknown; use histogram_fraction() to estimate it"
        )
    rows = np.flatnonzero(is_known).tolist()
    return [{texts[row]: one[0][row] for row in rows} if one else {} for one in found]


def _bucket_series(histogram: _Histogram, counts: Mapping[str, Floats]) -> Iterator[_Series]:
    """Yield the samples of a histogram in runs that may overlap, given the counts of its sparse points by bound."""
    labels, buckets, sparse_ms, plain_ms = histogram[1:]
    runs = [(text, sparse_ms, values) for text, values in counts.items()]
    for _, text, time_ms, values in buckets if len(plain_ms) else ():
        is_plain = np.isin(time_ms, plain_ms) & ~is_stale(values)
        runs.append((text, time_ms[is_plain], values[is_plain]))
    # A stale marker of the bucket +Inf ends all buckets, because the marker of a native histogram has no bounds.
    ended = {text: time_ms[is_stale(values)] for _, text, time_ms, values in buckets}
    all_ended_ms = ended[buckets[-1].text] if buckets[-1].bound == math.inf else sparse_ms[:0]
    for text in dict.fromkeys([*ended, *counts]):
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
