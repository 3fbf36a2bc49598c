"""Merges the series that differ only in the replica label of a high-availability pair.

Values are changed only for the functions of counters (``replica_levels``). The buckets of a histogram are selected
together, as one scrape.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import NamedTuple

import numpy as np
from msgspec.structs import replace

from dsdbd.model.columns import Bools, Int64s
from dsdbd.promql.histograms.table import spread
from dsdbd.promql.labels import BOUND_LABEL, DELTA, Labels, without_label
from dsdbd.promql.reading.replica_choice import CONTEXT_MS, NEAR_MS, Use, chosen_markers, chosen_values
from dsdbd.promql.reading.replica_levels import Levels
from dsdbd.promql.reading.runs import SAMPLE_BYTES, Floats, FoundSamples, Outages, Runs
from dsdbd.promql.reading.samples import Samples, SeriesRuns, is_stale
from dsdbd.promql.reading.selection import NS_PER_MS, Selection
from dsdbd.query.tables.sorting import run_starts
from dsdbd.storage.nonblocking import check_may_scan
from dsdbd.system.memory import query_memory

_BLOCK_SAMPLES = 50_000
_COMPARED_SCRAPES, _COMPARED_MS = 4, 90_000
"""A scrape is incomplete if one of this many scrapes before or after it, within this time, has more buckets."""


class _Members(NamedTuple):
    """Stored series, ordered by group and replica. A group is a merged series or histogram.

    Each series has a row in the stored samples, a group, the rank of its replica, and the index of its merged labels.
    """

    rows: Int64s
    groups: Int64s
    ranks: Int64s
    merged: Int64s

    def take(self, at: Int64s | Bools) -> _Members:
        return _Members(*[column[at] for column in self])


def with_context(selection: Selection) -> Selection:
    """Return what must be read to deduplicate a selection."""
    return selection._replace(min_ms=selection.min_ms - CONTEXT_MS, max_ms=selection.max_ms + CONTEXT_MS)


def deduplicated(
    found: FoundSamples,
    selection: Selection,
    label: str,
    *,
    allows_conflicts: bool = False,
) -> FoundSamples:
    """Return the samples of a selection without the replica label, given those of ``with_context(selection)``.

    The count of a native histogram reveals its resets. Raises EvaluationError and WouldBlock.
    """
    cost = found.cost()
    check_may_scan(cost)
    query_memory.reserve(cost * SAMPLE_BYTES)
    stored = SeriesRuns(found.runs, allows_conflicts=allows_conflicts).joined()
    if not stored.labels:
        return replace(found, histograms=[])
    members, labels = _members(stored, label)
    is_healthy, sizes = _are_healthy(stored, members), np.diff(stored.offsets)
    firsts, merged, is_first = (
        members.take(is_healthy & (members.ranks == 0)),
        np.empty_like(sizes),
        np.zeros(len(sizes), np.bool_),
    )
    is_first[firsts.rows], merged[members.rows] = True, members.merged
    is_selected = (stored.time_ms >= selection.min_ms) & (stored.time_ms <= selection.max_ms)
    is_kept = np.repeat(is_first, sizes) & is_selected
    counts = np.add.reduceat(is_kept, stored.offsets[:-1])
    runs = _runs(labels, merged[counts > 0], counts[counts > 0], stored.time_ms[is_kept], stored.values[is_kept])
    use, levels, is_substitute = _use(selection.function), None, np.zeros_like(is_kept)
    if use >= Use.COUNTER and any(DELTA in one for one in labels):
        use = Use.AGGREGATE if all(DELTA in one for one in labels) else Use.UNKNOWN
    for block in _blocks(members.take(~is_healthy), sizes):
        at, series = _merge(stored, block, is_selected, use, found.table.magnitudes if found.table else np.asarray)
        is_kept[at], starts, values = True, run_starts(series), stored.values[at]
        if use >= Use.COUNTER and block.ranks.any():
            if not found.histograms:  # Derived buckets must agree with the stored ones.
                values = (levels := levels or Levels(stored)).continued(at, series)
            is_substitute[_merge(stored, block, is_selected, Use.RATE, np.zeros_like)[0]] = True
        runs += _runs(labels, series[starts], np.diff(starts, append=len(at)), stored.time_ms[at], values)
    markers = list(_kept_markers(found.histograms, stored.where(is_kept), label)) if found.histograms else []
    result = replace(found, runs=runs, histograms=markers)
    result.outages = _outages(stored, members, labels, is_substitute) if is_substitute.any() else None
    result.discarded += max(cost - result.cost(), 0)
    return result


def _outages(stored: Samples, members: _Members, labels: list[Labels], is_chosen: Bools) -> Outages:
    """Collect the series in which a later replica has samples that would be chosen if their values did not matter."""

    def runs(samples: Samples, time_ns: Int64s, own: _Members) -> Runs:
        names = [labels[index] for index in own.merged.tolist()]
        return Runs(names, samples.offsets[own.rows], samples.offsets[own.rows + 1], time_ns, samples.values)

    chosen = stored.where(is_chosen & ~is_stale(stored.values))
    later = members.take((members.ranks > 0) & (np.diff(chosen.offsets)[members.rows] > 0))
    affected, time_ns = members.take(np.isin(members.groups, later.groups)), stored.time_ms * NS_PER_MS
    replicas = [runs(stored, time_ns, affected.take(affected.ranks == rank)) for rank in np.unique(affected.ranks)]
    return Outages([runs(chosen, chosen.time_ms * NS_PER_MS, later)], replicas)


def _use(function: str) -> Use:
    if function in ("rate", "increase"):
        return Use.RATE
    if function in ("irate", "resets"):
        return Use.COUNTER
    return Use.AGGREGATE if function.endswith("_over_time") and function != "last_over_time" else Use.UNKNOWN


def _members(stored: Samples, label: str) -> tuple[_Members, list[Labels]]:
    """Group the stored series, and return them with the labels of the merged series."""
    groups: dict[tuple[Labels, bool], list[tuple[str, int, Labels]]] = {}
    for row, labels in enumerate(stored.labels):
        named = dict(labels)
        replica = named.pop(label, "")
        merged = tuple(named.items())
        key = (tuple(named.items()), True) if named.pop(BOUND_LABEL, "") else (merged, False)
        groups.setdefault(key, []).append((replica, row, merged))
    cells: list[int] = []
    indexes: dict[Labels, int] = {}
    for number, members in enumerate(groups.values()):
        ranks: dict[str, int] = {}
        for replica, row, merged in sorted(members):
            cells += row, number, ranks.setdefault(replica, len(ranks)), indexes.setdefault(merged, len(indexes))
    return _Members(*np.array(cells).reshape(-1, 4).T), list(indexes)


def _are_healthy(stored: Samples, members: _Members) -> Bools:
    """Return the members of the groups for which ``_merge`` would certainly choose exactly the first replica."""
    rows, groups, ranks, _ = members
    starts, lasts, times, heads = stored.offsets[:-1], stored.offsets[1:] - 1, stored.time_ms, run_starts(groups)
    steps = np.empty_like(times)
    np.subtract(times[1:], times[:-1], out=steps[:-1])
    steps[lasts] = NEAR_MS
    shortest = np.minimum.reduceat(np.minimum.reduceat(steps, starts)[rows], heads)[groups]
    steps[lasts] = 0
    is_regular = np.maximum.reduceat(steps, starts)[rows] <= np.minimum(shortest * 3 // 2, NEAR_MS)
    first, last = times[starts[rows]], times[lasts[rows]]
    is_covered = (first[heads][groups] - first < shortest) & (last - last[heads][groups] < shortest)
    is_healthy = (
        np.where(ranks, is_covered, is_regular) & ~np.logical_or.reduceat(is_stale(stored.values), starts)[rows]
    )
    if (is_next_bucket := (groups[1:] == groups[:-1]) & (ranks[1:] == ranks[:-1])).any():
        checksums = np.add.reduceat(times * times * times, starts)[rows]
        is_healthy[1:] &= ~is_next_bucket | ~np.diff([checksums, (lasts - starts)[rows]]).any(axis=0)
    by_group: Bools = np.logical_and.reduceat(is_healthy, heads)
    return by_group[groups]


def _blocks(members: _Members, sizes: Int64s) -> Iterator[_Members]:
    """Yield whole groups, in blocks that usually fit in the CPU cache."""
    if len(members.rows):
        heads = run_starts(members.groups)
        cuts = heads[run_starts(np.cumsum(sizes[members.rows])[heads] // _BLOCK_SAMPLES)]
        yield from map(members.take, np.split(np.arange(len(members.rows)), cuts[1:]))


def _merge(
    stored: Samples, block: _Members, is_selected: Bools, use: Use, magnitudes: Callable[[Floats], Floats]
) -> tuple[Int64s, Int64s]:
    """Return the indexes of the samples to use and of their merged labels, ordered by series and time."""
    groups, merged = (np.unique(numbers, return_inverse=True)[1] for numbers in (block.groups, block.merged))
    sizes = stored.offsets[block.rows + 1] - stored.offsets[block.rows]
    at = spread(stored.offsets[block.rows], sizes)
    time_ms, values = stored.time_ms[at], stored.values[at]
    time_ms -= time_ms.min()
    span_ms = time_ms.max() + 2 * CONTEXT_MS
    times, numbers = time_ms + np.repeat(groups * span_ms, sizes), magnitudes(values)
    scrapes = _Scrapes(np.repeat(block.ranks, sizes), times, numbers, is_stale(values))
    is_chosen = _chosen_buckets(scrapes, use) if merged.max() > groups[-1] else _chosen(scrapes, use)
    chosen = np.flatnonzero(is_chosen & is_selected[at])
    chosen = chosen[np.argsort(np.repeat(merged * span_ms, sizes)[chosen] + time_ms[chosen], kind="stable")]
    return at[chosen], np.repeat(block.merged, sizes)[chosen]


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


def _runs(labels: list[Labels], indexes: Int64s, sizes: Int64s, time_ms: Int64s, values: Floats) -> list[Runs]:
    """Return consecutive runs with the given indexes in ``labels``, if there are any."""
    ends, own = np.cumsum(sizes), [labels[index] for index in indexes.tolist()]
    return [Runs(own, ends - sizes, ends, time_ms * NS_PER_MS, values)] if own else []


def _kept_markers(histograms: list[Runs], kept: Samples, label: str) -> Iterator[Runs]:
    """Yield the histogram markers of the samples that were kept."""
    markers = SeriesRuns(histograms, allows_conflicts=True).joined()
    rows = {labels: row for row, labels in enumerate(kept.labels)}
    for index, labels in enumerate(markers.labels):
        time_ms, values = markers.series(index)
        if labels in rows and len(at := np.flatnonzero(np.isin(time_ms, kept.series(rows[labels])[0]))):
            yield from _runs(
                [without_label(labels, label)], np.array([0]), np.array([len(at)]), time_ms[at], values[at]
            )


def deduplicated_list(entries: list[Labels] | list[str], label: str) -> list[Labels] | list[str]:
    """Return sorted series or label names without the replica label."""
    series = {without_label(one, label) for one in entries if isinstance(one, tuple)}
    return sorted(series) or [one for one in entries if isinstance(one, str) and one != label]
