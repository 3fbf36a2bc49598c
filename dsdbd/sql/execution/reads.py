"""Reads schemas, rows and aggregates in the daemon on behalf of one SQL statement."""

from __future__ import annotations

import asyncio
import threading
import weakref
from typing import TYPE_CHECKING, Any, TypeVar

from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.reads.read_options import ReadOptions
from dsdbd.errors import Forbidden
from dsdbd.query import QueryCancelled
from dsdbd.query.schema import without_markers

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Collection, Coroutine, Generator, Iterator, Sequence

    from dsdbd.coordinator.reads.row_reader import RowReader
    from dsdbd.model.scan import Extent
    from dsdbd.query import MeasurementSchema, PartialResult, SelectPlan

_Result = TypeVar("_Result")
_SMALL_SLICE_VALUES = 16_384


class Reads:
    """Reads schemas, rows and aggregates from the cluster for one SQL statement.

    Create the object on the event loop, but call its blocking methods from a thread.
    """

    def __init__(self, rows: RowReader, shards: Collection[int]) -> None:
        self._rows = rows
        self._cancellations: weakref.WeakSet[Cancellation] = weakref.WeakSet()
        self._lock = threading.Lock()
        self._is_cancelled = False
        self._shards = shards
        self._options = ReadOptions(accepts_stale=True)
        self._loop = asyncio.get_running_loop()
        self._extents: dict[tuple[str, str, str], Sequence[Extent]] = {}

    def start_result(self) -> str:
        """Mark the response as started, and return a warning if a stale replica was read, or an empty string.

        The client cannot receive further warnings after this call.
        """
        self._options.answer_begun = True
        return self._options.message()

    def cancel(self) -> None:
        """Cancel all current and future reads. Must be called on the event loop."""
        with self._lock:
            self._is_cancelled = True
            for cancellation in self._cancellations:
                cancellation.cancel()

    def _cancellation(self) -> Cancellation:
        """Return a new cancellation token for one read, so that cancelling it does not affect other reads."""
        with self._lock:
            if self._is_cancelled:
                raise QueryCancelled("query interrupted")
            self._cancellations.add(cancellation := Cancellation(self._options))
        return cancellation

    def wait(self, work: Coroutine[Any, Any, _Result]) -> _Result:
        """Run a coroutine on the event loop, block until it finishes, and return its result."""
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    def schemas(
        self, database: str, policy: str, names: Sequence[str], patterns: Sequence[str] = ()
    ) -> dict[str, MeasurementSchema]:
        """Return the fields and tags of the measurements that match the given names or RE2 patterns.

        Marker fields, and measurements that have no other fields, are omitted. Raises NotFound or ShardUnavailable.
        """
        found = self._rows.schemas_locally(database, policy, names, patterns)
        if found is None:
            found = self.wait(self._rows.schemas(database, policy, names, patterns, self._cancellation()))
        return {name: visible for name, schema in found.items() if (visible := without_markers(schema)).fields}

    def allow(self, database: str, policy: str, name: str, extents: Sequence[Extent]) -> None:
        """Allow scans of a measurement for which the user's privileges have been checked."""
        self._extents[database, policy, name] = extents

    def read(self, plan: SelectPlan) -> Generator[Any, None, None]:
        """Execute a query plan and yield its rows as record batches."""
        extents, cancelled = self._check_allowed(plan), self._cancellation()
        local = self._rows.read_locally(plan, cancelled, self._shards)
        yield from (
            self._from_slices(self._rows.read(plan, extents, cancelled, self._shards)) if local is None else local
        )

    def read_in_small_slices(self, plan: SelectPlan) -> Generator[Any, None, None]:
        """Execute a query plan like ``read``, but fetch fewer rows at a time.

        This is slower, but a scan that is paused holds little memory.
        """
        slices = self._rows.read(
            plan, self._check_allowed(plan), self._cancellation(), self._shards, _SMALL_SLICE_VALUES
        )
        yield from self._from_slices(slices)

    def aggregate(self, plan: SelectPlan) -> PartialResult | None:
        """Return the partial aggregates for a query plan, or None if the shard owners cannot compute them."""
        self._check_allowed(plan)
        cancelled = self._cancellation()
        found = self._rows.aggregate_locally(plan, cancelled, self._shards)
        return self.wait(self._rows.aggregate(plan, cancelled, self._shards)) if found is None else found

    def _check_allowed(self, plan: SelectPlan) -> Sequence[Extent]:
        """Check that the statement may scan the single measurement of a query plan. Raises Forbidden.

        Plans come from a worker process and are not trusted. Return upper bounds on the measurement's row count and
        time range in each shard.
        """
        names = [(source.database, source.policy, one.name) for source in plan.sources for one in source.measurements]
        if len(plan.sources) != 1 or len(names) != 1 or names[0] not in self._extents:
            raise Forbidden("the statement reads a measurement that it does not reference")
        return self._extents[names[0]]

    def _from_slices(self, slices: AsyncGenerator[list[Any], None]) -> Iterator[Any]:
        """Yield the record batches of a scan that is fetched in parts (slices), while prefetching the next part."""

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
