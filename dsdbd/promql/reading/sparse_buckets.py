"""Completes the buckets of native and exponential histograms, so that they can be aggregated by ``le``.

Each point of such a histogram stores cumulative counts only at the bounds of its own non-empty buckets. Adding series
requires a count at every bound of every series. The count at a missing bound is known if the stored counts on both
sides are equal. Otherwise, the bound lies inside a coarser bucket, and is omitted from all series. This reduces the
histograms to their lowest common resolution, as Prometheus does when it adds native histograms.
"""

from __future__ import annotations

import contextlib
import math
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple, TypeVar

import numpy as np

from dsdbd.errors import Unavailable
from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.histograms.classic import bound_text
from dsdbd.model.metric_storage import FIXED_BOUNDS, INFINITE_BOUND, NAME_LABEL, SPARSE_BOUNDS, STALE_NAN_BITS
from dsdbd.promql.errors import Info
from dsdbd.promql.histograms.cumulative import cumulative
from dsdbd.promql.histograms.references import is_histogram, rows_of
from dsdbd.promql.histograms.table import Table
from dsdbd.promql.labels import BOUND_LABEL, Labels, label_value, with_labels, without_label, without_name
from dsdbd.promql.reading.runs import SEPARATE_BOUNDS, Floats, FoundSamples, Runs
from dsdbd.promql.reading.samples import Samples, SeriesRuns, is_stale
from dsdbd.promql.reading.selection import NS_PER_MS, Selection

_Series = tuple[Labels, Int64s, Floats]
_NUMBER = re.compile(r"-?[0-9]+(?:\.[0-9]+)?(?:e[+-]?[0-9]+)?")
_MAX_DELAY_MS = 90_000
_ROUNDING_ERROR = 1e-9
_STALE_NAN = np.int64(STALE_NAN_BITS).view(np.float64)


class Scope(NamedTuple):
    """A part of a query that may combine the buckets of its histograms.

    It combines only series that agree in the labels ``names`` or, if ``excludes`` is true, in all other labels.
    """

    number: int = 0
    names: frozenset[str] = frozenset()
    excludes: bool = False

    def key(self, labels: Labels) -> Labels:
        """Return the labels that keep a series apart from other series."""
        return tuple([pair for pair in without_name(labels) if (pair[0] in self.names) != self.excludes])


class _Bucket(NamedTuple):
    bound: float
    text: str
    time_ms: Int64s
    counts: Floats


class _Expansion:
    """Derives the buckets of the native histograms to which the samples of the bucket ``+Inf`` refer."""

    def __init__(self, table: Table | None, charge: Callable[[int], None]) -> None:
        self._table, self._charge = table, charge
        self._samples = 0

    def of(self, stored: list[_Bucket], marked_ms: Int64s, markers: Floats) -> tuple[list[_Bucket], Int64s, Floats]:
        """Return the buckets and markers of one histogram. Classic buckets that were sent as well take precedence."""
        *finite, top = sorted(stored, key=lambda bucket: bucket.text == INFINITE_BOUND)
        if (table := self._table) is None or not (mask := is_histogram(top.counts)).any():
            return stored, marked_ms, markers
        if finite:
            # OTLP, subscriptions and imports over older data also store native bounds.
            layouts = [table.layouts[at] for at in np.unique(table.heads["layout"][rows_of(top.counts[mask])])]
            foreign = [bucket for bucket in finite if not any(one.has_exponential(bucket.bound) for one in layouts)]
            if not foreign:
                at = mask & np.isin(top.time_ms, marked_ms[markers == SEPARATE_BOUNDS])
                foreign = self._without_copies(table, finite, top.time_ms[at], rows_of(top.counts[at]))
            is_classic = mask & _has_classic_buckets(foreign, top.time_ms[mask], top.time_ms)
            markers = np.where(np.isin(marked_ms, top.time_ms[is_classic]), FIXED_BOUNDS, markers)
            mask &= ~is_classic
        texts, time_ms = {bucket.bound: bucket.text for bucket in finite}, top.time_ms[mask]
        derived = [
            _Bucket(bound, texts.get(bound) or bound_text(bound), time_ms[at], counts)
            for bound, at, counts in cumulative(table, rows_of(top.counts[mask]), self._add)
        ]
        return [*derived, *finite, top._replace(counts=table.magnitudes(top.counts))], marked_ms, markers

    def _without_copies(self, table: Table, finite: list[_Bucket], time_ms: Int64s, rows: Int64s) -> list[_Bucket]:
        """Drop the samples of the scrapes whose stored bounds are those of their native histograms, the ``rows``.

        Classic bounds are often powers of two as well, but they do not follow the observations.
        """
        is_twin = np.isin(time_ms, np.concatenate([bucket.time_ms for bucket in finite]))
        if not is_twin.any():
            return []
        time_ms, stored = time_ms[is_twin], {bucket.bound for bucket in finite}
        derived = {bound: time_ms[at] for bound, at, _ in cumulative(table, rows[is_twin], self._add)}
        missing = [times for bound, times in derived.items() if bound not in stored]
        extra = [np.setdiff1d(np.intersect1d(one.time_ms, time_ms), derived.get(one.bound, [])) for one in finite]
        classic_ms = np.concatenate(missing + extra)
        kept = [(one, np.isin(one.time_ms, classic_ms) | is_stale(one.counts)) for one in finite]
        return [one._replace(time_ms=one.time_ms[at], counts=one.counts[at]) for one, at in kept if at.any()]

    def _add(self, samples: int) -> None:
        self._samples += samples
        self._charge(self._samples)


def _has_classic_buckets(finite: list[_Bucket], native_ms: Int64s, time_ms: Int64s) -> Bools:
    """Return whether each scrape has classic buckets. They may arrive later, so a recent scrape with them suffices."""
    found = np.zeros(len(time_ms), np.bool_)
    for bucket in finite:
        latest = bucket.time_ms.searchsorted(time_ms, "right") - 1
        is_twin = np.isin(bucket.time_ms, native_ms) & ~is_stale(bucket.counts)
        found |= (latest >= 0) & is_twin[latest] & (time_ms - bucket.time_ms[latest] <= _MAX_DELAY_MS)
    return found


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

    def plain_runs(self) -> Iterator[tuple[str, Int64s, Floats]]:
        """Yield the value of ``le`` and the samples of each bucket that has values in the points of ``plain_ms``."""
        for _, text, time_ms, values in self.buckets if len(self.plain_ms) else ():
            is_plain = np.isin(time_ms, self.plain_ms) & ~is_stale(values)
            if is_plain.any():
                yield text, time_ms[is_plain], values[is_plain]

    def counts_at(self, bounds: Floats, notes: set[str]) -> tuple[Floats, Bools]:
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
        if (below > above * (1 + _ROUNDING_ERROR)).any():
            notes.add(
                f'PromQL warning: the buckets of "{label_value(self.labels, NAME_LABEL)}" contradict each other, so '
                "the result may be wrong; they may have been downsampled or partly overwritten"
            )
        return below, np.logical_and.reduce(below >= above, axis=1)

    def unknown_ranges(self) -> Iterator[tuple[float, float]]:
        """Yield the inclusive ranges of the bounds at which a sparse point has no known count."""
        own = np.array([-math.inf, *(bucket.bound for bucket in self.buckets)])
        # All bounds between two stored bounds have the same counts.
        with np.errstate(all="ignore"):
            lows = np.unique([own, np.nextafter(own, math.inf)])
            highs = np.append(np.nextafter(lows[1:], -math.inf), math.inf)
        is_unknown = ~np.concatenate([self.counts_at(half, set())[1] for half in np.array_split(lows, 2)])
        return zip(lows[is_unknown].tolist(), highs[is_unknown].tolist(), strict=True)


class _Surveyed(NamedTuple):
    """The stored bounds and the ``unknown_ranges`` of histograms that are in the same group as ``labels``."""

    selection: Selection
    labels: Labels
    texts: set[str]
    unknown: set[tuple[float, float]]


_Member = TypeVar("_Member", _Histogram, _Surveyed)


class BoundSurvey:
    """Finds the common bounds of histograms that are read in batches. Add all batches before asking for the bounds."""

    def __init__(self, scopes: Mapping[Selection, Scope]) -> None:
        self.layouts: dict[str, set[frozenset[str]]] = {}
        self.selections: set[Selection] = set()
        self._scopes = scopes
        self._surveyed: dict[object, _Surveyed] = {}
        self._groups: dict[object, list[_Surveyed]] = {}

    def add(self, found: Mapping[Selection, FoundSamples], charge: Callable[[int], None]) -> None:
        """Record the bounds in a batch, which may be added again. ``charge`` is as for ``selected_samples``."""
        for selection, read in found.items():
            runs, markers = SeriesRuns(read.runs), SeriesRuns(read.histograms, allows_conflicts=True)
            histograms = []
            if read.histograms:
                histograms = _separated(selection, runs.joined(), markers.joined(), _Expansion(read.table, charge))[1]
            for name, layouts in _classic_layouts(histograms, {selection: runs}).items():
                self.layouts.setdefault(name, set()).update(layouts)
            for one in histograms:
                self.selections.add(selection)
                if len(one.sparse_ms):
                    charge(len(one.buckets) * len(one.sparse_ms))
                    key = selection, self._scopes[selection].key(one.labels), label_value(one.labels, NAME_LABEL)
                    entry = self._surveyed.setdefault(key, _Surveyed(selection, one.labels, set(), set()))
                    entry.texts.update(bucket.text for bucket in one.buckets)
                    entry.unknown.update(one.unknown_ranges())

    def common(self, key: object, selection: Selection, stored: set[str], notes: set[str]) -> list[str]:
        """Return the bounds of a group. A group that is newer than the survey keeps its first ``stored`` bounds."""
        self._groups = self._groups or _addable_groups(list(self._surveyed.values()), self._scopes, self.selections)
        if stored:
            self._groups.setdefault(key, [_Surveyed(selection, (), stored, set())])
        group = self._groups.get(key, [])
        texts = _candidate_bounds(selection, {text for one in group for text in one.texts})
        bounds, is_known = np.array([bound_of(text) for text in texts]), np.ones(len(texts), np.bool_)
        for low, high in {pair for one in group for pair in one.unknown}:
            is_known &= (bounds < low) | (bounds > high)
        return [texts[row] for row in _known_rows(selection, texts, is_known, notes)]


def needs_all_bounds(found: FoundSamples, selection: Selection) -> bool:
    """Return True if the selection must be read again without its matchers on ``le`` to complete the buckets."""
    return bool(found.histograms and selection.on(BOUND_LABEL))


def selected_samples(
    found: Mapping[Selection, FoundSamples],
    scopes: Mapping[Selection, Scope],
    charge: Callable[[int], None],
    notes: set[str],
    *,
    allows_conflicts: bool = False,
    survey: BoundSurvey | None = None,
) -> dict[Selection, SeriesRuns]:
    """Group the runs of a query's selections by series, complete sparse histograms, and apply the matchers on ``le``.

    ``charge`` is called with the total number of completed samples before they are created, and may raise an error.
    ``scopes`` determines which histograms get equal bounds. Warnings are added to ``notes``. If ``found`` is only a
    batch of the series, the bounds come from a ``survey`` of all series.
    """
    samples = {one: SeriesRuns(read.runs, allows_conflicts=allows_conflicts) for one, read in found.items()}
    series: dict[Selection, list[_Series]] = {}
    histograms: list[_Histogram] = []
    for selection, read in found.items():
        samples[selection].outages = read.outages
        if read.stretches:
            samples[selection] = SeriesRuns.of_stretches(*read.stretches)
        elif read.histograms or selection.on(BOUND_LABEL):
            markers = SeriesRuns(read.histograms, allows_conflicts=True).joined()
            series[selection], marked = _separated(
                selection, samples[selection].joined(), markers, _Expansion(read.table, charge)
            )
            histograms += marked
    if not series:
        return samples
    if survey is None:
        layouts = _classic_layouts(histograms, samples) if any(len(one.sparse_ms) for one in histograms) else {}
    else:
        layouts = survey.layouts
    total = 0
    completed: dict[Selection, dict[Labels, list[str]]] = {selection: {} for selection in series}
    for key, group in _addable_groups(histograms, scopes, survey.selections if survey else ()).items():
        stored = {bucket.text for one in group if len(one.sparse_ms) for bucket in one.buckets}
        selection = group[0].selection
        texts = survey.common(key, selection, stored, notes) if survey else _candidate_bounds(selection, stored)
        total += sum(max(len(texts), len(one.buckets)) * len(one.sparse_ms) for one in group)
        charge(total)
        for histogram, counts in zip(group, _common_counts(group, texts, notes), strict=True):
            if survey and len(histogram.sparse_ms) and len(counts) < len(texts):
                raise Unavailable("a histogram changed its resolution while it was being read; retry the query")
            completed[histogram.selection][histogram.labels] = list(counts)
            series[histogram.selection] += _bucket_series(histogram, counts)
            if len(histogram.sparse_ms):
                _check_layouts(histogram, counts, layouts, notes)
    for selection, own in series.items():
        samples[selection] = _selected(selection, own)
        if outages := found[selection].outages:
            expansion = _Expansion(found[selection].table, lambda more: charge(total + more))
            replicas = [_replica_buckets(selection, one, completed[selection], expansion) for one in outages.replicas]
            samples[selection].outages = outages._replace(replicas=replicas)
    return samples


def _selected(selection: Selection, series: Iterable[_Series]) -> SeriesRuns:
    runs = [
        Runs([labels], np.array([0]), np.array([len(values)]), time_ms, values)
        for labels, time_ms, values in series
        if selection.accepts(BOUND_LABEL, label_value(labels, BOUND_LABEL))
    ]
    return SeriesRuns(runs, allows_conflicts=True, are_ms=True)


def _replica_buckets(
    selection: Selection, runs: Runs, bounds: Mapping[Labels, list[str]], expansion: _Expansion
) -> Runs:
    """Give the native histograms of one replica the ``bounds`` of the merged histograms. Omit those that lack one."""
    stored = SeriesRuns([runs]).joined()
    native = stored.where(is_histogram(stored.values)).pruned()
    kinds = [SPARSE_BOUNDS if bounds.get(without_label(one, BOUND_LABEL)) else SEPARATE_BOUNDS for one in native.labels]
    markers = native._replace(values=np.repeat(kinds, np.diff(native.offsets)))
    plain, histograms = _separated(selection, stored, markers, expansion)
    series = [one for one in plain if not bounds.get(without_label(one[0], BOUND_LABEL))]
    for one in histograms:
        (counts,) = _common_counts([one], texts := bounds.get(one.labels, []), set())
        if len(counts) == len(texts):
            series += _bucket_series(one, counts)
    labels, offsets, time_ms, values = _selected(selection, series).joined()
    return Runs(labels, offsets[:-1], offsets[1:], time_ms * NS_PER_MS, values)


def _separated(
    selection: Selection, samples: Samples, markers: Samples, expansion: _Expansion
) -> tuple[list[_Series], list[_Histogram]]:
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
        _Histogram.of(selection, labels, *expansion.of(own, *markers.series(index)))
        for index, labels in enumerate(marked)
        if (own := buckets.pop(labels, None))
    ]


def _classic_layouts(
    histograms: Sequence[_Histogram], samples: Mapping[Selection, SeriesRuns]
) -> dict[str, set[frozenset[str]]]:
    """Return, by metric name, the distinct sets of ``le`` values of the histograms that cannot be completed."""
    bounds: dict[Labels, set[str]] = {}
    marked = {(one.selection, one.labels) for one in histograms}
    for selection, runs in samples.items():
        for labels in runs.labels:
            text, histogram = label_value(labels, BOUND_LABEL), without_label(labels, BOUND_LABEL)
            if text and (selection, histogram) not in marked:
                bounds.setdefault(histogram, set()).add(text)
    for one in histograms:
        bounds.setdefault(one.labels, set()).update(run[0] for run in one.plain_runs())
    layouts: dict[str, set[frozenset[str]]] = {}
    for labels, texts in bounds.items():
        if texts - {INFINITE_BOUND}:  # The stale marker of a native histogram has only this bound.
            layouts.setdefault(label_value(labels, NAME_LABEL), set()).add(frozenset(texts))
    return layouts


def _check_layouts(
    histogram: _Histogram, texts: Iterable[str], layouts: Mapping[str, set[frozenset[str]]], notes: set[str]
) -> None:
    """Add a warning if the completed bounds of a histogram differ from a classic layout of its metric."""

    def selected(layout: Iterable[str]) -> set[float]:
        return {bound_of(text) for text in layout if histogram.selection.accepts(BOUND_LABEL, text)}

    name = label_value(histogram.labels, NAME_LABEL)
    if any(selected(layout) != selected(texts) for layout in layouts.get(name, ())):
        notes.add(
            f'PromQL warning: "{name}" contains a mix of classic and native histograms, whose buckets cannot be added; '
            "select series and a time range with only one kind"
        )


def _addable_groups(
    histograms: Sequence[_Member], scopes: Mapping[Selection, Scope], surveyed: Iterable[Selection]
) -> dict[object, list[_Member]]:
    """Group the histograms that need equal bounds, because the query may add or subtract them.

    Within a scope, all metrics that the query names form one group. Metrics that only match a pattern are usually
    unrelated. A selector that names its bounds does not depend on other selectors.
    """
    selections = {one.selection for one in histograms}
    named = {name for one in surveyed or selections for name in one.exact_names() or ()}
    scope_of = {one: one if _named_bounds(one) else scopes[one] for one in selections}
    groups: dict[object, list[_Member]] = {}
    for one in histograms:
        name = label_value(one.labels, NAME_LABEL)
        key = scope_of[one.selection], scopes[one.selection].key(one.labels), "" if name in named else name
        groups.setdefault(key, []).append(one)
    return groups


def _named_bounds(selection: Selection) -> list[str]:
    """Return the selected values of ``le`` that appear in the matchers, including the numbers within patterns."""
    return [
        text
        for matcher in selection.on(BOUND_LABEL)
        if not matcher.is_negated
        for text in matcher.literals() or _NUMBER.findall(matcher.value.replace("\\", ""))
        if not math.isnan(bound_of(text)) and selection.accepts(BOUND_LABEL, text)
    ]


def _candidate_bounds(selection: Selection, texts: set[str]) -> list[str]:
    """Return one value of ``le`` for each bound that is among the stored ``texts`` or that the selector names."""
    if named := _named_bounds(selection):
        texts = {*named, *(text for text in texts if selection.accepts(BOUND_LABEL, text))}
    return list({bound_of(text): text for text in sorted(texts, reverse=True)}.values())


def _common_counts(group: Sequence[_Histogram], texts: Sequence[str], notes: set[str]) -> list[dict[str, Floats]]:
    """Return the counts of each histogram's sparse points, for the bounds at which all histograms have known counts."""
    bounds = np.array([bound_of(text) for text in texts])
    found = [one.counts_at(bounds, notes) if len(one.sparse_ms) else None for one in group]
    is_known = np.ones(len(texts), np.bool_)
    for _, known in filter(None, found):
        is_known &= known
    rows = _known_rows(group[0].selection, texts, is_known, notes)
    return [{texts[row]: one[0][row] for row in rows} if one else {} for one in found]


def _known_rows(selection: Selection, texts: Sequence[str], is_known: Bools, notes: set[str]) -> list[int]:
    """Return the indices of the bounds that have known counts, and add a note about the others."""
    if not is_known.all() and _named_bounds(selection):
        notes.add(
            f'PromQL warning: le="{texts[int(is_known.argmin())]}" is inside a bucket of a native histogram, so its '
            "count is unknown; use histogram_fraction() to estimate it"
        )
    elif not is_known.all():
        notes.add(
            Info("PromQL info: native histograms with different bucket layouts were reduced to their common bounds")
        )
    rows: list[int] = np.flatnonzero(is_known).tolist()
    return rows


def _bucket_series(histogram: _Histogram, counts: Mapping[str, Floats]) -> Iterator[_Series]:
    """Yield the samples of a histogram in runs that may overlap, given the counts of its sparse points by bound."""
    labels, buckets, sparse_ms = histogram.labels, histogram.buckets, histogram.sparse_ms
    runs = [*((text, sparse_ms, values) for text, values in counts.items()), *histogram.plain_runs()]
    # A stale marker of the bucket +Inf ends all buckets, because the marker of a native histogram has no bounds.
    ended = {text: time_ms[is_stale(values)] for _, text, time_ms, values in buckets}
    all_ended_ms = ended[buckets[-1].text] if buckets[-1].bound == math.inf else sparse_ms[:0]
    for text in dict.fromkeys([*ended, *counts]):
        ended_ms = np.union1d(all_ended_ms, ended[text]) if len(ended.get(text, ())) else all_ended_ms
        if text in counts and len(histogram.plain_ms):  # A classic point ends the bounds that it does not have.
            ended_ms = np.union1d(ended_ms, histogram.plain_ms)
        runs.append((text, ended_ms, np.full(len(ended_ms), _STALE_NAN)))
    for text, time_ms, values in runs:
        if len(values):
            yield with_labels(labels, [(BOUND_LABEL, text)]), time_ms, values


def bound_of(text: str) -> float:
    """Return the bound that a value of the label ``le`` stands for, or NaN if the value is not a number."""
    with contextlib.suppress(ValueError):
        return float(text)
    return math.nan
