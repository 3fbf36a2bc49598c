"""Divides the past windows of a continuous query into steps of bounded size, for corrections and backfills."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from dsdbd.coordinator.continuous.definition import Definition, policy_key
from dsdbd.coordinator.continuous.time_ranges import Range, intersect, subtract, union
from dsdbd.errors import DSDBError, Overloaded, RequestError
from dsdbd.limits import MAX_CONTINUOUS_QUERY_WINDOWS
from dsdbd.meta.state import DroppedKind, lookups
from dsdbd.model.timestamps import MIN_TIME_NS

if TYPE_CHECKING:
    from dsdbd.meta.state import MetaState, RetentionPolicy

_EXPIRY_MARGIN_NS = 600 * 10**9
"""Data that expires within this time is treated as expired, because it could be deleted while a step is running."""
_POINTS_PER_STEP = 50_000


def affected_windows(definition: Definition, ranges: Iterable[Range]) -> list[Range]:
    """Return the windows whose results depend on source points in the given time ranges."""
    start, before, after = definition.schedule.window_start, definition.later_windows, definition.earlier_windows
    return union((start(low, -before), start(high - 1, after + 1)) for low, high in union(ranges))


def unsafe_windows(definition: Definition, state: MetaState, now_ns: int) -> list[Range]:
    """Return the windows whose source data is no longer complete, or whose results can no longer be written.

    Raises NotFound.
    """
    now_ns += _EXPIRY_MARGIN_NS
    lost = [one for place in set(map(policy_key, definition.sources)) for one in _lost_ranges(state, *place, now_ns)]
    target = lookups.policy(state, *policy_key(definition.target))
    closed = _downsampled_ranges(target)
    if target.duration_ns:
        closed.append((MIN_TIME_NS, now_ns - target.duration_ns))
    start = definition.schedule.window_start
    unwritable = [(start(low), start(high - 1, 1)) for low, high in union(closed)]
    return union([*affected_windows(definition, lost), *unwritable])


def _lost_ranges(state: MetaState, database: str, name: str, now_ns: int) -> Iterator[Range]:
    """Yield the time ranges in which a retention policy may have lost raw points."""
    policy = lookups.policy(state, database, name)
    yield from _downsampled_ranges(policy)
    if policy.duration_ns:
        # Points expire only together with their whole shard group.
        oldest = lookups.group_for_time(policy, now_ns - policy.duration_ns)
        yield MIN_TIME_NS, now_ns - policy.duration_ns if oldest is None else oldest.start_ns
    # These groups may have expired under an earlier, shorter duration.
    deleted = list(policy.deleted_groups)
    for entry in state.dropped:
        if entry.kind is DroppedKind.GROUPS and entry.content.name == database and name in entry.content.policies:
            deleted += entry.content.policies[name].shard_groups
    yield from ((group.start_ns, group.end_ns) for group in deleted if not group.downsampled_ns)


def _downsampled_ranges(policy: RetentionPolicy) -> list[Range]:
    return [(group.start_ns, group.end_ns) for group in policy.shard_groups if group.downsampled_ns]


class Recomputation:
    """The windows that remain to be computed. ``skipped`` lists the windows that have data but are unsafe to compute.

    The number of series is unknown, so the first step has one window, and later steps adapt to the size of the results.
    """

    def __init__(self, definition: Definition, windows: Iterable[Range]) -> None:
        self.definition = definition
        self.skipped: list[Range] = []
        self._remaining = union(windows)
        self._step_windows = 1
        self._max_step_windows = 1 if definition.is_range_dependent else MAX_CONTINUOUS_QUERY_WINDOWS

    def next_step(self, state: MetaState, now_ns: int) -> Range | None:
        """Return the windows to compute next, or None if none remain. Raises NotFound."""
        if not self._remaining:
            return None
        definition = self.definition
        policies = [lookups.policy(state, *place) for place in set(map(policy_key, definition.sources))]
        stored = [(group.start_ns, group.end_ns) for policy in policies for group in policy.shard_groups]
        with_data = intersect(self._remaining, affected_windows(definition, stored))
        self._remaining = subtract(with_data, unsafe_windows(definition, state, now_ns))
        self.skipped = union([*self.skipped, *subtract(with_data, self._remaining)])
        if not self._remaining:
            return None
        start_ns, end_ns = self._remaining[0]
        return start_ns, min(end_ns, definition.schedule.window_start(start_ns, self._step_windows))

    def complete(self, step: Range, written: int) -> None:
        """Record that a step has finished and has written the given number of points."""
        self._remaining = subtract(self._remaining, [step])
        fitting = self._step_windows * _POINTS_PER_STEP // max(written, 1)
        self._step_windows = max(min(fitting, 2 * self._step_windows, self._max_step_windows), 1)

    def retry_smaller(self, error: DSDBError) -> bool:
        """Reduce the step size after a step may have exceeded a query limit. Return False if that cannot help."""
        if self._step_windows == 1 or not isinstance(error, RequestError | Overloaded):
            return False
        self._step_windows, self._max_step_windows = 1, self._step_windows // 2
        return True
