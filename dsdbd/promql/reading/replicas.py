"""Merges the series that differ only in the replica label of a high-availability pair.

Samples are selected and never changed. The buckets of a histogram are selected together, as one scrape.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import NamedTuple

import numpy as np
from msgspec.structs import replace

from dsdbd.model.columns import Bools, Int64s
from dsdbd.promql.labels import BOUND_LABEL, Labels, without_label
from dsdbd.promql.reading.replica_choice import CONTEXT_MS, Use, chosen_markers, chosen_values
from dsdbd.promql.reading.runs import SAMPLE_BYTES, Floats, FoundSamples, Runs
from dsdbd.promql.reading.samples import Samples, SeriesRuns, is_stale
from dsdbd.promql.reading.selection import NS_PER_MS, Selection
from dsdbd.storage.nonblocking import check_may_scan
from dsdbd.system.memory import query_memory

_BLOCK_SAMPLES = 50_000
_COMPARED_SCRAPES, _COMPARED_MS = 4, 90_000
"""A scrape is incomplete if one of this many scrapes before or after it, within this time, has more buckets."""


class _Block(NamedTuple):
    """Stored series, ordered by group and replica. A group is a merged series or histogram.

    ``members`` has the row in the stored samples, the group, the rank of the replica, and the index in ``labels``.
    """

    members: list[tuple[int, int, int, int]]
    labels: dict[Labels, int]


def with_context(selection: Selection) -> Selection:
    """Return what must be read to deduplicate a selection."""
    return selection._replace(min_ms=selection.min_ms - CONTEXT_MS, max_ms=selection.max_ms + CONTEXT_MS)


def deduplicated(
    found: FoundSamples,
    selection: Selection,
    label: str,
    magnitudes: Callable[[Floats], Floats] | None = None,
    *,
    allows_conflicts: bool = False,
) -> FoundSamples:
    """Return the samples of a selection without the replica label, given those of ``with_context(selection)``.

    ``magnitudes`` maps values to the numbers that reveal counter resets. Raises EvaluationError and WouldBlock.
    """
    cost = found.cost()
    check_may_scan(cost)
    query_memory.reserve(cost * SAMPLE_BYTES)
    stored = SeriesRuns(found.runs, allows_conflicts=allows_conflicts).joined()
    is_kept, runs, use = np.zeros(len(stored.values), np.bool_), [], _use(selection.function)
    for block in _blocks(stored, label):
        rows, groups, ranks, merged = np.array(block.members).T
        sizes = stored.offsets[rows + 1] - stored.offsets[rows]
        at = np.repeat(stored.offsets[rows + 1] - np.cumsum(sizes), sizes) + np.arange(sizes.sum())
        time_ms, values = stored.time_ms[at], stored.values[at]
        first_ms = time_ms.min()
        span_ms = time_ms.max() - first_ms + 2 * CONTEXT_MS
        is_chosen = (time_ms >= selection.min_ms) & (time_ms <= selection.max_ms)
        if ranks.any():
            times = time_ms + np.repeat(groups * span_ms - first_ms, sizes)
            scrapes = _Scrapes(
                np.repeat(ranks, sizes), times, magnitudes(values) if magnitudes else values, is_stale(values)
            )
            has_buckets = len(block.labels) > groups[-1] + 1
            is_chosen &= _chosen_buckets(scrapes, use) if has_buckets else _chosen(scrapes, use)
        at, series = at[is_chosen], np.repeat(merged, sizes)[is_chosen]
        if len(at):
            is_kept[at] = True
            at = at[np.argsort(series * span_ms + time_ms[is_chosen], kind="stable")]
            runs.append(_runs(list(block.labels), np.bincount(series), stored.time_ms[at], stored.values[at]))
    markers = list(_kept_markers(found.histograms, stored.where(is_kept), label)) if found.histograms else []
    result = replace(found, runs=runs, histograms=markers)
    result.discarded += max(cost - result.cost(), 0)
    return result


def _use(function: str) -> Use:
    if function in ("rate", "increase"):
        return Use.RATE
    if function in ("irate", "resets"):
        return Use.COUNTER
    return Use.AGGREGATE if function.endswith("_over_time") and function != "last_over_time" else Use.UNKNOWN


def _blocks(stored: Samples, label: str) -> Iterator[_Block]:
    """Yield whole groups, in blocks that usually fit in the CPU cache."""
    groups: dict[tuple[Labels, bool], list[tuple[str, int, Labels]]] = {}
    for row, labels in enumerate(stored.labels):
        named = dict(labels)
        replica = named.pop(label, "")
        merged = tuple(named.items())
        key = (tuple(named.items()), True) if named.pop(BOUND_LABEL, "") else (merged, False)
        groups.setdefault(key, []).append((replica, row, merged))
    block, sizes, size, number = _Block([], {}), np.diff(stored.offsets).tolist(), 0, 0
    for members in groups.values():
        ranks: dict[str, int] = {}
        for replica, row, merged in sorted(members):
            rank, index = ranks.setdefault(replica, len(ranks)), block.labels.setdefault(merged, len(block.labels))
            block.members.append((row, number, rank, index))
            size += sizes[row]
        number += 1
        if size >= _BLOCK_SAMPLES:
            yield block
            block, size, number = _Block([], {}), 0, 0
    if size:
        yield block


class _Scrapes(NamedTuple):
    """Samples on the time axis of ``replica_choice``, each with the rank of its replica."""

    ranks: Int64s
    times: Int64s
    values: Floats
    is_marker: Bools

    def replicas(self) -> list[Int64s]:
        """Return the indexes of each replica's samples."""
        return [np.flatnonzero(self.ranks == rank) for rank in range(self.ranks.max() + 1)]


def _chosen(scrapes: _Scrapes, use: Use, is_incomplete: Bools | None = None) -> Bools:
    """Return the mask of the scrapes to use. An incomplete scrape is used only if no replica has a complete one."""
    is_chosen, replicas = np.zeros(len(scrapes.times), np.bool_), scrapes.replicas()
    if scrapes.is_marker.any():
        is_chosen[chosen_markers(replicas, scrapes.times, scrapes.is_marker)] = True
        replicas = [rows[~scrapes.is_marker[rows]] for rows in replicas]
    if is_incomplete is not None:
        replicas = [rows[is_incomplete[rows] == wanted] for wanted in (False, True) for rows in replicas]
    is_chosen[chosen_values(replicas, scrapes.times, scrapes.values, use)] = True
    return is_chosen


def _chosen_buckets(samples: _Scrapes, use: Use) -> Bools:
    """Return the mask of the samples to use, if a scrape can have several. Its largest bucket represents it."""
    order = np.concatenate([rows[np.argsort(samples.times[rows], kind="stable")] for rows in samples.replicas()])
    ranks, times = samples.ranks[order], samples.times[order]
    starts = np.flatnonzero(np.append(True, (times[1:] != times[:-1]) | (ranks[1:] != ranks[:-1])))
    ranks, times, sizes = ranks[starts], times[starts], np.diff(starts, append=len(order))
    is_incomplete = np.zeros(len(starts), np.bool_)
    for shift in range(1, _COMPARED_SCRAPES + 1):
        is_near = (ranks[shift:] == ranks[:-shift]) & (times[shift:] - times[:-shift] <= _COMPARED_MS)
        is_incomplete[shift:] |= is_near & (sizes[shift:] < sizes[:-shift])
        is_incomplete[:-shift] |= is_near & (sizes[:-shift] < sizes[shift:])
    values = np.fmax.reduceat(np.where(np.isnan(samples.values), np.nan, samples.values)[order], starts)
    scrapes = _Scrapes(ranks, times, values, np.logical_and.reduceat(samples.is_marker[order], starts))
    is_chosen = np.empty(len(order), np.bool_)
    is_chosen[order] = np.repeat(_chosen(scrapes, use, is_incomplete), sizes)
    return is_chosen


def _runs(labels: list[Labels], sizes: Int64s, time_ms: Int64s, values: Floats) -> Runs:
    rows = np.flatnonzero(sizes)
    ends = np.cumsum(sizes[rows])
    return Runs([labels[row] for row in rows.tolist()], ends - sizes[rows], ends, time_ms * NS_PER_MS, values)


def _kept_markers(histograms: list[Runs], kept: Samples, label: str) -> Iterator[Runs]:
    """Yield the histogram markers of the samples that were kept."""
    markers = SeriesRuns(histograms, allows_conflicts=True).joined()
    rows = {labels: row for row, labels in enumerate(kept.labels)}
    for index, labels in enumerate(markers.labels):
        time_ms, values = markers.series(index)
        if labels in rows and len(at := np.flatnonzero(np.isin(time_ms, kept.series(rows[labels])[0]))):
            yield _runs([without_label(labels, label)], np.array([len(at)]), time_ms[at], values[at])


def deduplicated_list(entries: list[Labels] | list[str], label: str) -> list[Labels] | list[str]:
    """Return sorted series or label names without the replica label."""
    series = {without_label(one, label) for one in entries if isinstance(one, tuple)}
    return sorted(series) or [one for one in entries if isinstance(one, str) and one != label]
