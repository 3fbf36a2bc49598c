"""Divides the past windows of a continuous query into steps of bounded size, for corrections and backfills.

A window must get the result that the schedule would have left. Unless a query is batchable, that result depends on the
time range of each run, and a run that returns no row leaves the row of an earlier run. The steps therefore repeat the
scheduled runs in order, and store only the rows of the requested windows.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, NamedTuple

from dsdbd.coordinator.continuous.definition import Definition, policy_key
from dsdbd.coordinator.continuous.schedule import past_run
from dsdbd.coordinator.continuous.time_ranges import Range, intersect, subtract, union
from dsdbd.errors import DSDBError, NeedsRawPoints, Overloaded, RequestError
from dsdbd.limits import MAX_CONTINUOUS_QUERY_WINDOWS
from dsdbd.meta.state import DroppedKind, lookups
from dsdbd.model.timestamps import MIN_TIME_NS

if TYPE_CHECKING:
    from dsdbd.meta.state import MetaState, RetentionPolicy, ShardGroup

_EXPIRY_MARGIN_NS = 600 * 10**9
"""Data that expires within this time is treated as expired, because it could be deleted while a step is running."""
_POINTS_PER_STEP = 50_000


class Step(NamedTuple):
    """A SELECT of ``start_ns`` <= time < ``end_ns``, whose rows are stored if they are in ``windows``.

    ``run_ns`` is the time of the scheduled run that the step repeats, or None for a batch of windows. ``finished``
    lists the windows in which no later step stores rows.
    """

    start_ns: int
    end_ns: int
    windows: list[Range]
    finished: list[Range]
    run_ns: int | None = None


def affected_windows(definition: Definition, ranges: Iterable[Range]) -> list[Range]:
    """Return the windows whose results may depend on source points in the given time ranges."""
    return _sharing_a_run(definition, _windows_around(definition, ranges, 0, definition.earlier_windows))


def _sharing_a_run(definition: Definition, windows: Iterable[Range]) -> list[Range]:
    neighbours = 0 if definition.is_batchable else definition.schedule.max_run_windows - 1
    return _windows_around(definition, windows, neighbours + definition.overwritten_windows, neighbours)


def _windows_around(definition: Definition, ranges: Iterable[Range], before: int, after: int) -> list[Range]:
    start = definition.schedule.window_start
    return union((start(low, -before), start(high - 1, after + 1)) for low, high in union(ranges))


def unsafe_windows(definition: Definition, state: MetaState, now_ns: int, *, needs_raw: bool = True) -> list[Range]:
    """Return the windows whose source data is no longer complete, or whose results can no longer be written.

    With ``needs_raw``, windows in which the source or the target is downsampled are included. Raises NotFound.
    """
    now_ns += _EXPIRY_MARGIN_NS
    lost: list[Range] = []
    for place in set(map(policy_key, definition.sources)):
        lost += _lost_ranges(state, *place, now_ns)
        if needs_raw:
            lost += _downsampled_ranges(lookups.policy(state, *place))
    target = lookups.policy(state, *policy_key(definition.target))
    closed = _downsampled_ranges(target) if needs_raw else []
    if target.duration_ns:
        closed.append((MIN_TIME_NS, now_ns - target.duration_ns))
    incomplete = _windows_around(definition, lost, 0, definition.earlier_windows)
    return union([*incomplete, *_windows_around(definition, closed, 0, 0)])


def _lost_ranges(state: MetaState, database: str, name: str, now_ns: int) -> Iterator[Range]:
    """Yield the time ranges in which a retention policy may have lost data."""
    policy = lookups.policy(state, database, name)
    if policy.duration_ns:
        # Points expire only together with their whole shard group.
        oldest = lookups.group_for_time(policy, now_ns - policy.duration_ns)
        yield MIN_TIME_NS, now_ns - policy.duration_ns if oldest is None else oldest.start_ns
    # These groups may have expired under an earlier, shorter duration.
    if policy.expired_before_ns is not None:
        yield from subtract([(MIN_TIME_NS, policy.expired_before_ns)], _ranges(policy.shard_groups))
    deleted = list(policy.deleted_groups)
    for entry in state.dropped:
        if entry.kind is DroppedKind.GROUPS and entry.content.name == database and name in entry.content.policies:
            deleted += entry.content.policies[name].shard_groups
    # A deleted raw group is not lost if summaries cover it, nor are deleted summaries if a live group covers them.
    yield from subtract(_ranges(one for one in deleted if not one.downsampled_ns), _downsampled_ranges(policy))
    yield from subtract(_ranges(one for one in deleted if one.downsampled_ns), _ranges(policy.shard_groups))


def _downsampled_ranges(policy: RetentionPolicy) -> list[Range]:
    return _ranges(group for group in policy.shard_groups if group.downsampled_ns)


def _ranges(groups: Iterable[ShardGroup]) -> list[Range]:
    return union((group.start_ns, group.end_ns) for group in groups)


def next_step_windows(windows: int, points: int, max_windows: int) -> int:
    """Return the number of windows for the next step, given the windows and the points of the last step."""
    return max(min(windows * _POINTS_PER_STEP // max(points, 1), 2 * windows, max_windows), 1)


class Recomputation:
    """The windows that remain to be computed. ``skipped`` lists the windows that have data but are unsafe to compute.

    The number of series is unknown, so the first step has one window, and later steps adapt to the size of the results.
    """

    def __init__(self, definition: Definition, windows: Iterable[Range]) -> None:
        self.definition = definition
        self.skipped: list[Range] = []
        self.without_source: list[Range] = []
        """The windows that need no step, because the source has no shard groups for them."""
        self._remaining = union(windows)
        self._step_windows = 1
        self._max_step_windows = MAX_CONTINUOUS_QUERY_WINDOWS if definition.is_batchable else 1
        self._last_run_ns = MIN_TIME_NS
        self._downsampled: list[ShardGroup] = []

    def next_step(self, state: MetaState, now_ns: int) -> Step | None:
        """Return the windows to compute next, or None if none remain. Raises NotFound."""
        if not self._remaining:
            return None
        definition = self.definition
        policies = [lookups.policy(state, *place) for place in set(map(policy_key, definition.sources))]
        stored = [(group.start_ns, group.end_ns) for policy in policies for group in policy.shard_groups]
        with_data = intersect(self._remaining, affected_windows(definition, stored))
        unsafe = unsafe_windows(definition, state, now_ns, needs_raw=False)
        self._downsampled = [group for policy in policies for group in policy.shard_groups if group.downsampled_ns]
        self.without_source = union([*self.without_source, *subtract(self._remaining, with_data)])
        self._remaining = with_data
        self._skip(_sharing_a_run(definition, unsafe))
        if not self._remaining:
            return None
        return self._next_batch(stored) if definition.is_batchable else self._next_run(now_ns)

    def _next_batch(self, groups: list[Range]) -> Step:
        """Return windows that read the same shard groups, because field types and resolutions vary between groups."""
        (start_ns, end_ns), window_start = self._remaining[0], self.definition.schedule.window_start
        edge_ns = min((edge for group in groups for edge in group if start_ns < edge < end_ns), default=end_ns)
        end_ns = max(window_start(start_ns, 1), min(window_start(edge_ns), window_start(start_ns, self._step_windows)))
        return Step(start_ns, end_ns, [(start_ns, end_ns)], [(start_ns, end_ns)])

    def _next_run(self, now_ns: int) -> Step | None:
        schedule, overwritten = self.definition.schedule, self.definition.overwritten_windows
        while self._remaining:
            run = past_run(schedule, max(self._last_run_ns, self._remaining[0][0]), now_ns)
            if run is None:
                break
            first_ns, end_ns = schedule.window_start(run.start_ns, -overwritten), run.end_ns
            self._remaining = subtract(self._remaining, [(self._remaining[0][0], first_ns)])
            if self._resolution_ns(first_ns, schedule.window_start(end_ns - 1, 1)):
                # Do not store part of a window, because the run that completes it may be inexact and be skipped.
                end_ns = schedule.window_start(end_ns)
            if run.start_ns < end_ns and (windows := intersect(self._remaining, [(first_ns, end_ns)])):
                later = past_run(schedule, run.last_run_ns, now_ns)
                open_ns = (
                    schedule.window_start(later.start_ns, -overwritten) if later else schedule.window_start(end_ns)
                )
                return Step(run.start_ns, end_ns, windows, intersect(windows, [(first_ns, open_ns)]), run.last_run_ns)
            self._last_run_ns = run.last_run_ns
        return None

    def _resolution_ns(self, start_ns: int, end_ns: int) -> int:
        """Return the longest interval to which a source is downsampled in a time range, or 0."""
        groups = (one for one in self._downsampled if one.start_ns < end_ns and start_ns < one.end_ns)
        return max((one.downsampled_ns for one in groups), default=0)

    def abandon(self, step: Step) -> None:
        """Give up the windows of a failed step, so that later steps do not take their results for outdated."""
        self._remaining = subtract(self._remaining, step.windows)

    def _skip(self, windows: list[Range]) -> None:
        self.skipped = union([*self.skipped, *intersect(self._remaining, windows)])
        self._remaining = subtract(self._remaining, windows)

    def complete(self, step: Step, written: int) -> None:
        """Record that a step has finished and has written the given number of points."""
        if step.run_ns is not None:
            self._last_run_ns = step.run_ns
            return
        self._remaining = subtract(self._remaining, step.windows)
        self._step_windows = next_step_windows(self._step_windows, written, self._max_step_windows)

    def recover(self, step: Step, error: DSDBError) -> bool:
        """Skip a step that needs raw points, or shrink a step that may have exceeded a query limit.

        Return False if neither can help.
        """
        if isinstance(error, NeedsRawPoints):
            # Other intervals of the same shard group may have stayed raw.
            fewest = max(self._resolution_ns(step.start_ns, step.end_ns) // self.definition.schedule.interval_ns, 1)
            if self._step_windows <= fewest:
                self._skip(step.windows)
                self.complete(step, 0)
            self._step_windows = min(fewest, self._max_step_windows)
            return True
        if self._step_windows == 1 or not isinstance(error, RequestError | Overloaded):
            return False
        self._step_windows, self._max_step_windows = 1, self._step_windows // 2
        return True
