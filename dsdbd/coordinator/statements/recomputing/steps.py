"""Runs the steps of a correction or a backfill: stores the new results, and removes those that no longer apply."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import numpy as np

from dsdbd.coordinator.continuous.definition import check_no_schema_change, readers_of
from dsdbd.coordinator.continuous.schedule import select_for_range
from dsdbd.coordinator.continuous.time_ranges import Range
from dsdbd.coordinator.statements.recomputing.ownership import Ownership, Shape, Value
from dsdbd.coordinator.statements.recomputing.reading import PointReader, select_points
from dsdbd.coordinator.statements.recomputing.removal import Removal, has_value
from dsdbd.coordinator.statements.select_into import SelectInto
from dsdbd.coordinator.writes.field_types import DropCause, DroppedPoints
from dsdbd.errors import OutcomeUnknown, PartialWrite, RequestError, Unavailable
from dsdbd.meta.show_tables import time_text
from dsdbd.text.counts import quantity

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.coordinator.continuous.definition import Definition
    from dsdbd.coordinator.continuous.recomputation import Step
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.services import Services
    from dsdbd.model.columns import Int64s, Points

_MAX_REMOVALS = 3
"""A removal is repeated if a concurrent removal of another field has stored the values again."""


class RemovalFailed(Unavailable):
    """Raised if a step has stored its results, but could not remove the outdated results."""


class StepRunner:
    """Runs the steps of one ``Recomputation``, in order."""

    def __init__(self, services: Services, definition: Definition) -> None:
        self._services = services
        self._definition = definition
        self._ownership = Ownership()
        self._returned: list[tuple[int, Int64s]] = []
        """For each batch of results in unfinished windows, its last timestamp and the hashes of its addresses."""
        self._kept, self._first_kept = 0, ""
        self._rejected, self._first_rejection = 0, ""
        self._unchecked = ""

    def warnings(self) -> Iterator[str]:
        """Yield the reasons why the target may differ from the results of the query."""
        if self._rejected:
            yield f"{quantity(self._rejected, 'result')} could not be stored: {self._first_rejection}"
        if self._kept:
            yield (
                f"the target still has {quantity(self._kept, 'value')} that the query does not return, such as "
                f"{self._first_kept}; a value is kept if it is downsampled, if another continuous query can write it, "
                "or if the source does not have its series or starts after its window"
            )
        if self._unchecked:
            yield f"results that no longer apply may remain, because {self._unchecked}"

    async def run(self, step: Step, cancelled: Cancellation) -> int:
        """Run a step, and return the number of points written. Raises RemovalFailed or the errors of SELECT INTO."""
        self._returned = [one for one in self._returned if one[0] >= step.windows[0][0]]
        written, rejected = await self._store(step, cancelled)
        if cancelled.options.unverified:
            self._unchecked = "the source was read from a replica that may be stale"
        elif step.finished:
            try:
                await self._remove_outdated(step, PointReader(self._services, cancelled))
            except (Unavailable, OutcomeUnknown) as error:
                raise RemovalFailed(f"results that no longer apply could not be removed: {error.message}") from error
            except RequestError as error:  # The target or the source exceeds a query limit.
                self._unchecked = f"the search for them failed: {error.message}"
        for one in rejected:
            self._rejected, self._first_rejection = self._rejected + one.count, self._first_rejection or one.reason
        return written - sum(one.count for one in rejected)

    async def _store(self, step: Step, cancelled: Cancellation) -> tuple[int, list[DroppedPoints]]:
        services, node, statement = self._services, self._services.node, self._definition.statement
        now_ns, dropped = node.clock.now_ns(), list[DroppedPoints]()
        select = select_for_range(statement.source, step.start_ns, step.end_ns, now_ns)
        into = SelectInto(node, services.reader, services.writer, dropped, step.windows, self._note_returned)
        check_no_schema_change(node.metadata.state, select)
        written = await into.run(select, database=statement.database, now_ns=now_ns, cancelled=cancelled)
        check_no_schema_change(node.metadata.state, select)
        if failed := [one for one in dropped if one.cause is not DropCause.DOWNSAMPLED]:
            raise PartialWrite(f"partial write: {failed[0].reason} dropped={sum(one.count for one in failed)}")
        return written, dropped

    def _note_returned(self, batch: list[Points]) -> None:
        for points in batch:
            hashes = _row_hashes(points)
            parts = [hashes[has_value(column)] ^ hash(field) for field, column in points.fields.items()]
            self._returned.append((int(points.time_ns.max()), np.concatenate(parts)))

    async def _remove_outdated(self, step: Step, reader: PointReader) -> None:
        removal = Removal(reader, self._definition.target)
        outdated, unknown = await self._find(step.finished, reader)
        for _ in range(_MAX_REMOVALS):
            if not outdated:
                break
            cutoff = await removal.cutoff(outdated)
            # A concurrent run may have stored a result for points that arrived after the first read of the source.
            await self._store(step, reader.cancelled)
            outdated, _ = await self._find(step.finished, reader)
            try:
                await removal.remove(outdated, cutoff)
            finally:
                await self._tell_readers(outdated)
            outdated, unknown = await self._find(step.finished, reader)
        if kept := outdated | unknown:
            _, series, time_ns, field = min(kept)
            self._kept += len(kept)
            self._first_kept = self._first_kept or f'"{field}" of {series.decode()} at {time_text(time_ns)}'

    async def _find(self, windows: list[Range], reader: PointReader) -> tuple[set[Value], set[Value]]:
        """Return the query's stored results that it has not returned again, and similar values of unknown writers."""
        definition, found = self._definition, set[Value]()
        shape, edges = Shape(self._services.node.metadata.state, definition), np.ravel(windows)
        parts = [np.zeros(1, np.int64), *(hashes for _, hashes in self._returned)]
        returned = await self._services.reader.work(lambda: np.sort(np.concatenate(parts)))

        def compare(points: Points) -> None:
            hashes, is_inside = _row_hashes(points), np.searchsorted(edges, points.time_ns, side="right") % 2 == 1
            for field in points.fields.keys() & shape.fields(points.measurement):
                own = hashes ^ hash(field)
                is_missing = returned.take(np.searchsorted(returned, own), mode="clip") != own
                rows = np.flatnonzero(is_missing & is_inside & has_value(points.fields[field]))
                pairs = zip(points.series_index[rows].tolist(), points.time_ns[rows].tolist(), strict=True)
                values = (Value(points.measurement, points.series[one], time_ns, field) for one, time_ns in pairs)
                found.update(filter(shape.fits, values))

        times = windows[0][0], windows[-1][1]
        await reader.read(select_points(definition.written_measurements, definition.written_fields, times), compare)
        return await self._ownership.split(reader, shape, found) if found else (set(), set())

    async def _tell_readers(self, removed: set[Value]) -> None:
        """Treat removed results as late points of the queries that read them."""
        if removed:
            times_ns = np.array([value.time_ns for value in removed])
            for query in readers_of(self._services.node.metadata.state, self._definition):
                await asyncio.to_thread(self._services.late_writes.note_removed, query, times_ns)


def _row_hashes(points: Points) -> Int64s:
    """Hash the series and timestamp of each row. A collision can only keep a value, never remove one."""
    return np.fromiter(map(hash, points.series), np.int64)[points.series_index] + points.time_ns
