"""Reads: the schemas, rows and aggregates that the daemon reads for one SQL statement."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, TypeVar

from dsdbd.errors import Forbidden

if TYPE_CHECKING:
    from collections.abc import Collection, Coroutine, Generator, Iterator, Sequence

    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.row_reader import RowReader
    from dsdbd.model.scan import Extent
    from dsdbd.query import MeasurementSchema, PartialResult, SelectPlan

_Result = TypeVar("_Result")


class Reads:
    """The reads of one statement. Create it on the event loop; its methods block, so call them from a thread."""

    def __init__(self, rows: RowReader, cancelled: Cancellation, shards: Collection[int]) -> None:
        self._rows = rows
        self._cancelled = cancelled
        self._shards = shards
        self._loop = asyncio.get_running_loop()
        self._extents: dict[tuple[str, str, str], Sequence[Extent]] = {}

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

    def allow(self, database: str, policy: str, name: str, extents: Sequence[Extent]) -> None:
        """Allow scans of a measurement for which the user's privileges have been checked."""
        self._extents[database, policy, name] = extents

    def read(self, plan: SelectPlan) -> Generator[Any, None, None]:
        """Yield the rows of a plan as record batches."""
        extents = self._check_allowed(plan)
        local = self._rows.read_locally(plan, self._cancelled, self._shards)
        yield from self._read_remotely(plan, extents) if local is None else local

    def aggregate(self, plan: SelectPlan) -> PartialResult | None:
        """Return the partial result of a plan with aggregates, or None if the owners cannot compute it."""
        self._check_allowed(plan)
        found = self._rows.aggregate_locally(plan, self._cancelled, self._shards)
        return self.wait(self._rows.aggregate(plan, self._cancelled, self._shards)) if found is None else found

    def _check_allowed(self, plan: SelectPlan) -> Sequence[Extent]:
        """Return the extents of the plan's only measurement. A plan from a worker is not trusted."""
        names = [(source.database, source.policy, one.name) for source in plan.sources for one in source.measurements]
        if len(plan.sources) != 1 or len(names) != 1 or names[0] not in self._extents:
            raise Forbidden("the statement reads a measurement that it does not reference")
        return self._extents[names[0]]

    def _read_remotely(self, plan: SelectPlan, extents: Sequence[Extent]) -> Iterator[Any]:
        """The next slice is read while DuckDB works on the last one."""
        slices = self._rows.read(plan, extents, self._cancelled, self._shards)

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
