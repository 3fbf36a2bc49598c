"""The samples of a selection, ordered by series and time."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.metric_storage import STALE_NAN_BITS
from dsdbd.promql import kernel
from dsdbd.promql.errors import EvaluationError
from dsdbd.promql.labels import DELTA, Labels, labels_text
from dsdbd.promql.reading.runs import Floats, Outages, Runs
from dsdbd.promql.reading.selection import NS_PER_MS
from dsdbd.promql.reading.stretches import Stretches

_BLOCK_SAMPLES = 50_000
_Piece = tuple[int, int, int, int]
"""The first timestamp of a run, the index of its part, and its start and end."""


class Samples(NamedTuple):
    """Distinct series and their samples. Series i has the samples from ``offsets[i]`` up to ``offsets[i + 1]``.

    The timestamps of a series are strictly ascending. A series may have no samples.
    """

    labels: list[Labels]
    offsets: Int64s
    time_ms: Int64s
    values: Floats

    def series(self, index: int) -> tuple[Int64s, Floats]:
        """Return the timestamps and values of one series."""
        start, end = self.offsets[index : index + 2]
        return self.time_ms[start:end], self.values[start:end]

    def where(self, kept: Bools) -> Samples:
        """Return the samples for which the mask is true."""
        dropped = np.flatnonzero(~kept)
        if not len(dropped):
            return self
        return Samples(
            self.labels, self.offsets - dropped.searchsorted(self.offsets), self.time_ms[kept], self.values[kept]
        )

    def pruned(self) -> Samples:
        """Return the series that have samples."""
        rows = np.flatnonzero(np.diff(self.offsets))
        labels = [self.labels[row] for row in rows.tolist()]
        return Samples(labels, np.append(self.offsets[rows], self.offsets[-1]), self.time_ms, self.values)

    def without_stale_markers(self) -> Samples:
        """Return the samples that are not stale markers."""
        return self.where(~is_stale(self.values)) if np.isnan(self.values.max(initial=0)) else self


def is_stale(values: Floats) -> Bools:
    """Return a mask of the values that are stale markers."""
    marked: Bools = values.view(np.int64) == STALE_NAN_BITS
    return marked


class SeriesRuns:
    """Runs grouped by series, which are sorted by their labels.

    Of several samples in one millisecond, the last one is kept. Reading the samples raises EvaluationError if different
    fields yield different values for the same labels and timestamp, unless ``allows_conflicts`` is true. If ``are_ms``
    is true, the timestamps of the runs are in milliseconds.
    """

    outages: Outages | None = None
    stretches: Stretches | None = None
    """If set, there are no runs, and only the selection's function can read the series."""

    def __init__(self, parts: Sequence[Runs], *, allows_conflicts: bool = False, are_ms: bool = False) -> None:
        self._parts, self._allows_conflicts, self._are_ms = parts, allows_conflicts, are_ms
        by_labels: dict[Labels, list[_Piece]] = {}
        self.size = 0
        for number, part in enumerate(parts):
            self.size += len(part.values)
            first_ns, starts, ends = part.time_ns[part.starts].tolist(), part.starts.tolist(), part.ends.tolist()
            for labels, time_ns, start, end in zip(part.labels, first_ns, starts, ends, strict=True):
                by_labels.setdefault(labels, []).append((time_ns, number, start, end))
        ordered = sorted(by_labels.items(), key=itemgetter(0))
        self.labels = [labels for labels, _ in ordered]
        self._series = [sorted(pieces) for _, pieces in ordered]

    @staticmethod
    def of_stretches(stretches: Stretches) -> SeriesRuns:
        """Return the series of sorted stretches."""
        runs = SeriesRuns([])
        runs.stretches, runs.labels, runs.size = stretches, stretches.labels, len(stretches.series)
        return runs

    def joined(self) -> Samples:
        """Return the samples of all series."""
        return self._join(slice(None))

    def blocks(self) -> Iterator[Samples]:
        """Yield the samples of consecutive series, in blocks that usually fit in the CPU cache."""
        series = len(self.labels)
        size = max(series * _BLOCK_SAMPLES // max(self.size, 1), 1)
        for start in range(0, series, size):
            yield self._join(slice(start, start + size))

    def _join(self, rows: slice) -> Samples:
        series = self._series[rows]
        if not series:
            return Samples([], np.zeros(1, np.int64), np.empty(0, np.int64), np.empty(0))
        concatenate = kernel.compiled.concatenate if kernel.IS_COMPILED else _concatenate
        offsets, time_ms, values, ascends = concatenate(self._parts, series, self._are_ms)
        samples = Samples(self.labels[rows], offsets, time_ms, values)
        if ascends:
            return samples
        time_ns = time_ms * NS_PER_MS if self._are_ms else concatenate(self._parts, series, True)[1]
        return _sorted(samples, time_ns, self._allows_conflicts)


def _concatenate(
    parts: Sequence[Runs], series: list[list[_Piece]], are_ms: bool
) -> tuple[Int64s, Int64s, Floats, bool]:
    """Return the offsets, timestamps and values of the series, and whether each series' timestamps strictly ascend."""
    pieces = [(parts[number], slice(start, end)) for own in series for _, number, start, end in own]
    offsets = np.cumsum([0, *(sum(end - start for _, _, start, end in own) for own in series)])
    times = np.concatenate([part.time_ns[rows] for part, rows in pieces])
    if not are_ms:
        times //= NS_PER_MS
    values = np.concatenate([part.values[rows] for part, rows in pieces])
    return offsets, times, values, not _repeats(offsets, times).any()


def _repeats(offsets: Int64s, times: Int64s) -> Bools:
    """Return, for each sample but the last, whether the next sample has the same series and no later timestamp."""
    repeats: Bools = times[1:] <= times[:-1]
    repeats[offsets[1:-1] - 1] = False
    return repeats


def _sorted(samples: Samples, time_ns: Int64s, allows_conflicts: bool) -> Samples:
    """Sort the samples of each series by time, and keep one per millisecond."""
    offsets, values = samples.offsets, samples.values
    for index in np.unique(offsets.searchsorted(np.flatnonzero(_repeats(offsets, time_ns)), "right") - 1).tolist():
        rows = slice(offsets[index], offsets[index + 1])
        # A value overrides a stale marker with the same timestamp.
        order = np.lexsort((~is_stale(values[rows]), time_ns[rows]))
        time_ns[rows], values[rows] = time_ns[rows][order], values[rows][order]
        if not allows_conflicts and _has_conflict(time_ns[rows], values[rows]):
            raise EvaluationError(
                f"several fields or measurements have different values for {labels_text(samples.labels[index])} at "
                "the same time; select one field as MEASUREMENT_FIELD, or rename one of the measurements"
            )
    time_ms = time_ns // NS_PER_MS
    is_last = np.append(~_repeats(offsets, time_ns), True)
    samples = Samples(samples.labels, offsets, time_ms, values).where(is_last)
    offsets, time_ms = samples.offsets, samples.time_ms
    for index in np.unique(offsets.searchsorted(np.flatnonzero(_repeats(offsets, time_ms)), "right") - 1).tolist():
        if DELTA in samples.labels[index]:  # No increment may be lost, so these move to earlier milliseconds.
            newest_first = samples.series(index)[0][::-1]
            steps = np.arange(len(newest_first))
            newest_first[:] = np.minimum.accumulate(newest_first + steps) - steps
    return samples.where(np.append(~_repeats(offsets, time_ms), True))


def _has_conflict(time_ns: Int64s, values: Floats) -> bool:
    bits = values.view(np.int64)
    return bool(((time_ns[1:] == time_ns[:-1]) & (bits[1:] != bits[:-1]) & ~is_stale(values[:-1])).any())
