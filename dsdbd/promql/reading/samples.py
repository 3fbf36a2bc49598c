"""The samples of a selection, ordered by series and time."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.metric_storage import STALE_NAN_BITS
from dsdbd.promql.errors import EvaluationError
from dsdbd.promql.labels import Labels, labels_text
from dsdbd.promql.reading.runs import Floats, Runs
from dsdbd.promql.reading.selection import NS_PER_MS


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

    def without_stale_markers(self) -> Samples:
        """Return the samples that are not stale markers."""
        return self.where(~is_stale(self.values))


def is_stale(values: Floats) -> Bools:
    """Return a mask of the values that are stale markers."""
    marked: Bools = values.view(np.int64) == STALE_NAN_BITS
    return marked


def join_runs(parts: Sequence[Runs], *, allows_conflicts: bool = False, units_per_ms: int = NS_PER_MS) -> Samples:
    """Join runs into series, sorted by their labels. Of several samples in one millisecond, the last one is kept.

    Raises EvaluationError if different fields yield different values for the same labels and timestamp, unless
    ``allows_conflicts`` is true. With ``units_per_ms=1``, the timestamps of the runs are in milliseconds.
    """
    if not parts:
        return Samples([], np.zeros(1, np.int64), np.empty(0, np.int64), np.empty(0))
    by_labels: dict[Labels, list[tuple[int, int, int, int]]] = {}
    for number, part in enumerate(parts):
        first_ns, starts, ends = part.time_ns[part.starts].tolist(), part.starts.tolist(), part.ends.tolist()
        for labels, time_ns, start, end in zip(part.labels, first_ns, starts, ends, strict=True):
            by_labels.setdefault(labels, []).append((time_ns, number, start, end))
    ordered = sorted(by_labels)
    times, values, offsets, count = [], [], [0], 0
    for labels in ordered:
        for _, number, start, end in sorted(by_labels[labels]):
            times.append(parts[number].time_ns[start:end])
            values.append(parts[number].values[start:end])
            count += end - start
        offsets.append(count)
    time_ms = np.concatenate(times)
    time_ms //= units_per_ms
    samples = Samples(ordered, np.array(offsets), time_ms, np.concatenate(values))
    if np.count_nonzero(_repeats(samples.offsets, time_ms)):
        return _sorted(samples, np.concatenate(times) * (NS_PER_MS // units_per_ms), allows_conflicts)
    return samples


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
    return Samples(samples.labels, offsets, time_ms, values).where(np.append(~_repeats(offsets, time_ms), True))


def _has_conflict(time_ns: Int64s, values: Floats) -> bool:
    bits = values.view(np.int64)
    return bool(((time_ns[1:] == time_ns[:-1]) & (bits[1:] != bits[:-1]) & ~is_stale(values[:-1])).any())
