"""Estimates the growth of a retention policy on one node from the timestamps of its points.

Unlike a history of the disk usage, timestamps are not affected by restarts, backfills and shard moves.
"""

from __future__ import annotations

import math
import operator
from collections import Counter, defaultdict
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from dsdbd.coordinator.usage.forecast import Change, steady_growth
from dsdbd.meta.state import lookups
from dsdbd.storage.usage.amounts import Amounts

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from dsdbd.meta.state import RetentionPolicy, ShardGroup
    from dsdbd.storage import Shard, Store
    from dsdbd.storage.usage.amounts import Usage

    UsageOf = Callable[[Shard], Usage]
    """Returns the usage of a shard, which is counted only once per report even if writes continue."""

DAY_NS = 86_400 * 10**9
_MIN_HISTORY_NS = 30 * 60 * 10**9


class _Stored(NamedTuple):
    """The part of a measurement that lies in a time range."""

    points: float
    flushed_points: float
    file_bytes: float
    unflushed_bytes: float

    @property
    def final_bytes(self) -> float:
        """The expected size after a flush. The limit matters for tiny files, which consist mostly of metadata."""
        unflushed = self.points / self.flushed_points - 1 if self.flushed_points else 0.0
        return self.file_bytes + min(self.file_bytes * unflushed, self.unflushed_bytes)


class Growth:
    """The growth of one retention policy. Creating it reads files.

    Attributes:
        net: The bytes per day by which each measurement grows, after subtracting the points that grow too old.
        unknown: The recent bytes of each measurement whose growth cannot be estimated yet.
        known_bytes: The recent bytes of all other measurements.
    """

    def __init__(self, store: Store, usage_of: UsageOf, policy: RetentionPolicy, now_ns: int) -> None:
        self._usage_of = usage_of
        self._store, self._policy, self._now_ns = store, policy, now_ns
        self._groups = [group for group in policy.shard_groups if self._shards(group)]
        summarized = [group for group in self._groups if group.downsampled_ns][-1:] if policy.downsampling else []
        # The size of summaries is unknown until there are some.
        self._raw_ns = policy.downsampling.after_ns if policy.downsampling and summarized else policy.duration_ns
        self.net: dict[str, float] = defaultdict(float)
        self.unknown: Counter[str] = Counter()
        self.known_bytes = self._raw_rate = self._summary_rate = 0.0
        self._add_raw_points()
        for group in summarized:
            self._add_summaries(group)

    def _add_raw_points(self) -> None:
        now_ns, window_ns = self._now_ns, min(DAY_NS, self._raw_ns or DAY_NS)
        histories_ns, point_bytes = self._histories_ns(window_ns), {}
        for name, one in self._between(now_ns - window_ns, now_ns).items():
            history_ns = histories_ns[name]
            if history_ns < min(window_ns, _MIN_HISTORY_NS) or not one.flushed_points:
                self.unknown[name] = math.ceil(one.file_bytes + one.unflushed_bytes)
            else:
                self.known_bytes += one.file_bytes + one.unflushed_bytes
                self.net[name], point_bytes[name] = one.final_bytes * DAY_NS / history_ns, one.final_bytes / one.points
        self._raw_rate = sum(self.net.values())
        if self._raw_ns:
            for name, one in self._between(now_ns - self._raw_ns, now_ns - self._raw_ns + window_ns).items():
                if name not in self.unknown:
                    # Old points are compacted better, which must not look like growth.
                    old_bytes = one.points * point_bytes[name] if name in point_bytes else one.final_bytes
                    self.net[name] -= old_bytes * DAY_NS / window_ns

    def _add_summaries(self, newest: ShardGroup) -> None:
        for name, one in self._between(newest.start_ns, newest.end_ns).items():
            if name in self.net:
                self.net[name] += (rate := one.final_bytes * DAY_NS / (newest.end_ns - newest.start_ns))
                self._summary_rate += rate
        if self._policy.duration_ns:
            oldest_ns = self._now_ns - self._policy.duration_ns
            for name, one in self._between(oldest_ns, min(oldest_ns + DAY_NS, newest.end_ns)).items():
                self.net[name] -= one.final_bytes

    def changes(self, keep_ns: int) -> list[Change]:
        """Return the expected changes on the disk. Raw points remain for ``keep_ns`` after they are downsampled."""
        policy, group_ns = self._policy, self._policy.shard_group_duration_ns
        life_ns = policy.duration_ns or math.inf
        if policy.size_limit is not None and policy.downsampling is None and self._raw_rate > 0:
            life_ns = min(life_ns, max(policy.size_limit.max_bytes / self._raw_rate * DAY_NS - group_ns, 0))
        raw_ns = life_ns if self._raw_ns == policy.duration_ns else self._raw_ns + keep_ns
        # Shard groups expire whole, so the peak is one group above the retention period.
        found = steady_growth(self._raw_rate, (raw_ns + group_ns) / DAY_NS)
        found += steady_growth(self._summary_rate, (life_ns - self._raw_ns + group_ns) / DAY_NS)
        for group in self._groups:
            if math.isfinite(end_ns := group.end_ns + (life_ns if group.downsampled_ns else raw_ns)):
                found.append(Change(max(0, end_ns - self._now_ns) / DAY_NS, -file_bytes(self._shards(group))))
        return found

    def _shards(self, group: ShardGroup) -> list[Shard]:
        return list(filter(None, (self._store.shard(shard.id) for shard in group.shards)))

    def _histories_ns(self, window_ns: int) -> dict[str, int]:
        """Return the period that each measurement's recent points represent, up to the window.

        The period starts with the policy's oldest point, or with the measurement's own if the measurement is written
        continually. A long gap before the window starts a new history.
        """
        now_ns, start_ns = self._now_ns, self._now_ns - 2 * window_ns
        spans: dict[str, tuple[int, int]] = {}
        for group in lookups.groups_overlapping(self._policy, start_ns, now_ns):
            for usage in map(self._usage_of, self._shards(group)):
                recent = Amounts(*np.array(usage.amounts)[:, usage.amounts.max_ns >= start_ns]).by_measurement()
                for at, first, last in np.stack([recent.measurement, recent.min_ns, recent.max_ns], axis=1).tolist():
                    known = spans.get(usage.names[at], (first, last))
                    spans[usage.names[at]] = min(first, known[0]), min(now_ns, max(last, known[1]))
        oldest_ns, found = min((first for first, _ in spans.values()), default=now_ns), {}
        for name, (first, last) in spans.items():
            is_continual = last - first >= max(_MIN_HISTORY_NS, 4 * (now_ns - last))
            found[name] = min(window_ns, now_ns - (first if is_continual else oldest_ns))
        return found

    def _between(self, start_ns: int, end_ns: int) -> dict[str, _Stored]:
        """Return the measurements with points in a half-open time range."""
        found: dict[str, _Stored] = {}
        for group in lookups.groups_overlapping(self._policy, start_ns, end_ns - 1):
            for usage in map(self._usage_of, self._shards(group)):
                amounts = usage.amounts
                share = amounts.share_between(start_ns, min(end_ns, group.end_ns)) * (amounts.points > 0)
                flushed = amounts.points * (amounts.unflushed_bytes == 0)
                columns = amounts.points, flushed, amounts.file_bytes, amounts.unflushed_bytes
                sums = [np.bincount(amounts.measurement, one * share, len(usage.names)).tolist() for one in columns]
                for name, *row in zip(usage.names, *sums, strict=True):
                    if row[0]:
                        found[name] = _Stored(*(map(operator.add, row, found[name]) if name in found else row))
        return found


def file_bytes(shards: Iterable[Shard]) -> int:
    """Return the size of the segments of shards. Raises OSError."""
    total = 0
    for shard in shards:
        if (state := shard.state).loaded:
            total += sum(file.size_bytes for file in state.files())
        else:
            total += int(
                (shard.manifest.current() if state.file_changes else shard.manifest.estimate()).file_sizes.sum()
            )
    return total
