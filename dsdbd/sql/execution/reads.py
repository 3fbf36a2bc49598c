"""Reads: what DuckDB reads of measurements for one statement, in threads of its own."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, TypeVar

from dsdbd.errors import Forbidden

if TYPE_CHECKING:
    from collections.abc import Collection, Coroutine, Iterator, Sequence

    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.row_reader import RowReader
    from dsdbd.model.scan import Extent
    from dsdbd.query import MeasurementSchema, PartialResult, SelectPlan
    from dsdbd.sql.statements.newest_rows import EdgeRows
    from dsdbd.sql.tables.dataset import Measurement

_Result = TypeVar("_Result")


class Reads:
    """The reads of one statement. Every method blocks, for a worker thread; make it on the event loop.

    ``extents``: of the measurements that the statement may read. ``edge``: the rows that suffice of its only one.
    ``failure``: why a read failed, which DuckDB tells in words of its own.
    """

    def __init__(self, rows: RowReader, cancelled: Cancellation, shards: Collection[int]) -> None:
        self._rows = rows
        self._cancelled = cancelled
        self._shards = shards
        self._loop = asyncio.get_running_loop()
        self.extents: dict[Measurement, Sequence[Extent]] = {}
        self.edge: EdgeRows | None = None
        self.failure: Exception | None = None

    def wait(self, work: Coroutine[Any, Any, _Result]) -> _Result:
        """The result of work on the event loop."""
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    def schemas(
        self, database: str, policy: str, names: Sequence[str], patterns: Sequence[str] = ()
    ) -> dict[str, MeasurementSchema]:
        """Fields and tags of the measurements with these names or RE2 patterns. Raises NotFound, ShardUnavailable."""
        found = self._rows.schemas_locally(database, policy, names, patterns)
        if found is None:
            found = self.wait(self._rows.schemas(database, policy, names, patterns, self._cancelled))
        return found

    def read(self, measurement: Measurement, plan: SelectPlan) -> Iterator[Any]:
        """The rows of a plan, for a scan of DuckDB."""
        self._check_named(measurement)
        if self.edge is not None:
            plan = self.edge.limit(plan)
        local = self._rows.read_locally(plan, self._cancelled, self._shards)
        if local is not None:
            yield from local
        else:
            yield from self._read_remotely(measurement, plan)

    def aggregate(self, measurement: Measurement, plan: SelectPlan) -> PartialResult:
        """The partial result of a plan, for a table of aggregates."""
        self._check_named(measurement)
        found = self._rows.aggregate_locally(plan, self._cancelled, self._shards)
        return self.wait(self._rows.aggregate(plan, self._cancelled, self._shards)) if found is None else found

    def note_failure(self, error: Exception) -> None:
        """Record why a scan failed. The first failure is kept, because it stops the other scans."""
        self.failure = self.failure or error

    def _check_named(self, measurement: Measurement) -> None:
        if measurement not in self.extents:
            raise Forbidden(f'the statement reads "{measurement.name}" without naming it')

    def _read_remotely(self, measurement: Measurement, plan: SelectPlan) -> Iterator[Any]:
        """The next slice is read while DuckDB works on the last one."""
        slices = self._rows.read(plan, self.extents[measurement], self._cancelled, self._shards)

        async def next_slice() -> list[Any] | None:
            return await anext(slices, None)

        ahead = asyncio.run_coroutine_threadsafe(next_slice(), self._loop)
        try:
            while (batches := ahead.result()) is not None:
                ahead = asyncio.run_coroutine_threadsafe(next_slice(), self._loop)
                yield from batches
        finally:
            ahead.cancel()
            asyncio.run_coroutine_threadsafe(_close(ahead, slices), self._loop)


async def _close(ahead: Any, slices: Any) -> None:
    await asyncio.gather(asyncio.wrap_future(ahead), return_exceptions=True)
    await slices.aclose()
