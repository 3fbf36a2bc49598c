"""Runs the steps of a correction or a backfill: stores the new results, and removes those that no longer apply."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING

import numpy as np

from dsdbd.coordinator.continuous.definition import check_no_schema_change, definitions, policy_key, readers_of
from dsdbd.coordinator.continuous.schedule import select_for_range
from dsdbd.coordinator.continuous.time_ranges import Range
from dsdbd.coordinator.statements.recomputing.hashes import HashSet, row_hashes
from dsdbd.coordinator.statements.recomputing.history import History, find_history, values_of
from dsdbd.coordinator.statements.recomputing.reading import PointReader, has_value
from dsdbd.coordinator.statements.recomputing.removal import Removal
from dsdbd.coordinator.statements.recomputing.shape import Shape, Value
from dsdbd.coordinator.statements.recomputing.sources import result_series
from dsdbd.coordinator.statements.select_into import SelectInto
from dsdbd.coordinator.writes.field_types import DropCause, DroppedPoints
from dsdbd.errors import OutcomeUnknown, PartialWrite, RequestError, Unavailable
from dsdbd.text.counts import quantity
from dsdbd.text.times import time_text

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Set

    from dsdbd.coordinator.continuous.definition import Definition
    from dsdbd.coordinator.continuous.recomputation import Step
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.services import Services
    from dsdbd.model.columns import Int64s, Points

_MAX_REMOVALS = 3
"""A removal is repeated if a concurrent removal of another field has stored the values again."""


class RemovalFailed(Unavailable):
    """Raised if a step has stored its results, but could not remove the outdated results."""


class _Tally:
    """Counts values, and remembers one as an example."""

    def __init__(self) -> None:
        self.count, self.example = 0, ""

    def add(self, values: set[Value]) -> None:
        if values:
            _, series, time_ns, field = min(values)
            self.count += len(values)
            self.example = self.example or f'"{field}" of {series.decode()} at {time_text(time_ns)}'


class StepRunner:
    """Runs the steps of one ``Recomputation``, in order.

    Results that may be the only record of deleted points are neither removed nor overwritten, unless
    ``removes_orphans`` is set.
    """

    def __init__(self, services: Services, definition: Definition, *, removes_orphans: bool = False) -> None:
        self._services = services
        self._definition = definition
        self._removes_orphans = removes_orphans
        self._returned: list[tuple[int, Int64s]] = []
        """For each batch of results in unfinished windows, its last timestamp and the hashes of its addresses."""
        self._confirmed: set[Value] = set()
        """The protected values in unfinished windows that the query has returned unchanged."""
        self._filled: Set[Value] = frozenset()
        self._series_of_others: dict[str, set[bytes]] = {}
        self._orphans, self._beside_orphans, self._shared = _Tally(), _Tally(), _Tally()
        self._rejected, self._first_rejection = 0, ""
        self._unchecked = ""
        self.unreturned = 0
        """The number of stored values that the last step did not return."""

    def warnings(self) -> Iterator[str]:
        """Yield the reasons why the target may differ from the results of the query."""
        if self._rejected:
            yield f"{quantity(self._rejected, 'result')} could not be stored: {self._first_rejection}"
        for kept, reason in (
            (self._orphans, "the window has no source points of the series"),
            (self._beside_orphans, "source points in or near the window are gone, so the window may be incomplete"),
            (self._shared, "the value is downsampled, or another continuous query can write it"),
        ):
            if kept.count:
                yield f"kept {quantity(kept.count, 'stored value')}, such as {kept.example}, because {reason}"
        if self._orphans.count or self._beside_orphans.count:
            yield 'such values may be the only record of deleted points; see "Outdated results" in the manual'
        if self._unchecked:
            yield f"results that no longer apply may remain, because {self._unchecked}"

    async def run(self, step: Step, cancelled: Cancellation) -> int:
        """Run a step, and return the number of points written. Raises RemovalFailed or the errors of SELECT INTO."""
        self._returned = [one for one in self._returned if one[0] >= step.windows[0][0]]
        self._confirmed = {one for one in self._confirmed if one.time_ns >= step.windows[0][0]}
        reader, self.unreturned = PointReader(self._services, cancelled), 0
        history = await self._history(step, reader)
        written, rejected = await self._store(step, history, cancelled)
        if cancelled.options.unverified:
            self._unchecked = "the source was read from a replica that may be stale"
        elif step.finished:
            try:
                await self._remove_outdated(step, history, reader)
            except (Unavailable, OutcomeUnknown) as error:
                raise RemovalFailed(f"results that no longer apply could not be removed: {error.message}") from error
            except RequestError as error:  # The target or the source exceeds a query limit.
                self._unchecked = f"the search for them failed: {error.message}"
        for one in rejected:
            self._rejected, self._first_rejection = self._rejected + one.count, self._first_rejection or one.reason
        return written - sum(one.count for one in rejected)

    async def count_results(self, ranges: Iterable[Range], cancelled: Cancellation) -> int:
        """Return the number of stored values in time ranges that have the query's shape."""
        shape, counts = self._shape(), list[int]()

        def count(points: Points) -> None:
            counts.extend(int(mask.sum()) for _, mask in shape.old_values(points, HashSet([])))

        for times in ranges:
            await PointReader(self._services, cancelled).read(shape.select_results(times), count)
        return sum(counts)

    def _shape(self) -> Shape:
        return Shape(self._services.node.metadata.state, self._definition)

    async def _returned_set(self) -> HashSet:
        return await self._services.reader.work(HashSet, [hashes for _, hashes in self._returned])

    async def _history(self, step: Step, reader: PointReader) -> History:
        if self._removes_orphans:
            return History(self._shape(), {}, {})
        start = self._definition.schedule.window_start
        times = start(step.windows[0][0]), start(step.windows[-1][1] - 1, 1)
        history = await find_history(reader, self._shape(), times, await self._returned_set(), self._filled)
        self._filled = history.filled
        return history

    async def _store(self, step: Step, history: History, cancelled: Cancellation) -> tuple[int, list[DroppedPoints]]:
        services, node, statement = self._services, self._services.node, self._definition.statement
        now_ns, dropped = node.clock.now_ns(), list[DroppedPoints]()
        select = select_for_range(statement.source, step.start_ns, step.end_ns, now_ns)
        into = SelectInto(node, services.reader, services.writer, dropped, step.windows, partial(self._admit, history))
        check_no_schema_change(node.metadata.state, select)
        written = await into.run(select, database=statement.database, now_ns=now_ns, cancelled=cancelled)
        check_no_schema_change(node.metadata.state, select)
        if failed := [one for one in dropped if one.cause is not DropCause.DOWNSAMPLED]:
            raise PartialWrite(f"partial write: {failed[0].reason} dropped={sum(one.count for one in failed)}")
        return written, dropped

    def _admit(self, history: History, batch: list[Points]) -> None:
        """Remove the values that would overwrite history from a batch that is about to be stored."""
        new, confirmed = history.admit(batch)
        self._confirmed |= confirmed
        for points in new:
            rows = row_hashes(points.series, points.series_index, points.time_ns)
            hashes = np.concatenate([rows[has_value(column)] ^ hash(key) for key, column in points.fields.items()])
            self._returned.append((int(points.time_ns.max()), hashes))

    async def _remove_outdated(self, step: Step, history: History, reader: PointReader) -> None:
        removal = Removal(reader, self._definition.target)
        found, shared = await self._find(step.finished, reader)
        self.unreturned = len(found)
        for _ in range(_MAX_REMOVALS):
            if not (outdated := history.unprotected(found - shared)):
                break
            cutoff = await removal.cutoff(outdated)
            # A concurrent run may have stored a result for points that arrived after the first read of the source.
            await self._store(step, history, reader.cancelled)
            found, shared = await self._find(step.finished, reader)
            # A concurrent delete may have removed the source points.
            history = await self._history(step, reader)
            outdated = history.unprotected(found - shared)
            try:
                await removal.remove(outdated, cutoff)
            finally:
                await self._tell_readers(outdated)
            found, shared = await self._find(step.finished, reader)
        # An orphan in the series of another query is that query's result.
        self._orphans.add((found - shared) & history.orphans.keys())
        self._beside_orphans.add((found & history.beside_orphans.keys()) - history.orphans.keys())
        self._shared.add(history.unprotected(found))

    async def _find(self, windows: list[Range], reader: PointReader) -> tuple[set[Value], set[Value]]:
        """Return the stored values that the query has not returned again, and those that another query can write."""
        state, found, shared = self._services.node.metadata.state, set[Value](), set[Value]()
        shape, edges, returned = self._shape(), np.ravel(windows), await self._returned_set()

        def compare(points: Points) -> None:
            is_inside = np.searchsorted(edges, points.time_ns, side="right") % 2 == 1
            for field, is_old in shape.old_values(points, returned):
                found.update(at for _, at, _ in values_of(points, field, is_old & is_inside))

        await reader.read(shape.select_results((windows[0][0], windows[-1][1])), compare)
        found -= self._confirmed
        for other in definitions(state).values() if found else ():
            if other.text != self._definition.text and policy_key(other.target) == policy_key(self._definition.target):
                theirs = Shape(state, other)
                if fitting := await self._services.reader.work(set, filter(theirs.fits, found)):
                    if other.text not in self._series_of_others:
                        self._series_of_others[other.text] = await result_series(reader, theirs)
                    shared |= {one for one in fitting if one.series in self._series_of_others[other.text]}
        return found, shared

    async def _tell_readers(self, removed: set[Value]) -> None:
        """Treat removed results as late points of the queries that read them."""
        if removed:
            times_ns = np.array([value.time_ns for value in removed])
            for query in readers_of(self._services.node.metadata.state, self._definition):
                await asyncio.to_thread(self._services.late_writes.note_removed, query, times_ns)
