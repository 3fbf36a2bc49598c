"""Reads schemas, rows and aggregates in the daemon on behalf of one SQL statement."""

from __future__ import annotations

import asyncio
import contextlib
import threading
import weakref
from concurrent.futures import Future, wait
from typing import TYPE_CHECKING, Any, TypeVar

from msgspec.structs import replace

from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.reads.pruning.schemas import has_only_raw_points
from dsdbd.coordinator.reads.read_options import ReadOptions
from dsdbd.coordinator.reads.summary_review import demands_for, is_downsampling
from dsdbd.errors import Forbidden, NeedsRawPoints
from dsdbd.meta.state import lookups
from dsdbd.model.predicate import AllOf, AnyOf, TagEquals
from dsdbd.model.summary_fields import may_have_summaries
from dsdbd.query.cancel import StopReason
from dsdbd.query.schema import without_markers
from dsdbd.sql.interface import SqlError
from dsdbd.sql.statements.statement import quoted
from dsdbd.system.process.query_job import current_job

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Collection, Coroutine, Generator, Iterator, Mapping, Sequence

    from dsdbd.cluster.load.query_scheduler import QueryScheduler
    from dsdbd.coordinator.reads.row_reader import RowReader
    from dsdbd.model.scan import Extent
    from dsdbd.query import MeasurementSchema, PartialResult, SelectPlan
    from dsdbd.sql.protocol import ColumnUse

_Result = TypeVar("_Result")
_SLOW_READ_S = 0.005
_SMALL_SLICE_VALUES = 16_384


class Reads:
    """Reads schemas, rows and aggregates from the cluster for one SQL statement.

    Create the object on the event loop, but call its blocking methods from a thread. ``is_lazy`` allows lazy scans,
    which are faster but raise ScanInterrupted instead of failing over. Without ``may_scan``, the extents of the schemas
    may be out of date, so only aggregates can be read.
    """

    def __init__(
        self,
        rows: RowReader,
        scheduler: QueryScheduler,
        shards: Collection[int],
        options: ReadOptions,
        *,
        is_lazy: bool,
        may_scan: bool = True,
    ) -> None:
        self._rows = rows
        self._scheduler = scheduler
        self._job = current_job.get()
        self._cancellations: weakref.WeakSet[Cancellation] = weakref.WeakSet()
        self._lock = threading.Lock()
        self._stopped = Cancellation()
        self._shards = shards
        self._options = options
        self._is_lazy = is_lazy
        self._may_scan = may_scan
        self._loop = asyncio.get_running_loop()
        self._extents: dict[tuple[str, str, str], Sequence[Extent] | None] = {}
        self._summarized: set[tuple[str, str, str]] = set()
        self._first_state = rows.metadata.state

    def cancel(self, reason: str = StopReason.INTERRUPTED) -> None:
        """Cancel all current and future reads. Must be called on the event loop."""
        with self._lock:
            self._stopped.cancel(reason)
            for cancellation in self._cancellations:
                cancellation.cancel(reason)

    def _cancellation(self) -> Cancellation:
        """Return a new cancellation token for one read, so that cancelling it does not affect other reads."""
        with self._lock:
            self._stopped.check()
            self._cancellations.add(cancellation := Cancellation(self._options))
        return cancellation

    def wait(self, work: Coroutine[Any, Any, _Result]) -> _Result:
        """Run a coroutine on the event loop, block until it finishes, and return its result."""
        return self._result(asyncio.run_coroutine_threadsafe(self._in_turn(work), self._loop))

    def _result(self, read: Future[_Result]) -> _Result:
        """Wait for a read. If it is slow, the statement leaves its turn to those that can compute."""
        if wait([read], _SLOW_READ_S).done:
            return read.result()
        self._loop.call_soon_threadsafe(self._scheduler.note_work, self._job, -1)
        try:
            return read.result()
        finally:
            self._loop.call_soon_threadsafe(self._scheduler.note_work, self._job, 1)

    async def _in_turn(self, work: Coroutine[Any, Any, _Result]) -> _Result:
        with contextlib.closing(work):
            await self._wait_for_turn()
            return await work

    async def _wait_for_turn(self) -> None:
        current_job.set(self._job)
        if (turn := self._scheduler.turns.request()) is not None:
            await turn

    async def schemas(
        self, database: str, policy: str, names: Sequence[str], patterns: Sequence[str] = ()
    ) -> dict[str, MeasurementSchema]:
        """Return the fields and tags of the measurements that match the given names or RE2 patterns.

        Marker fields, and measurements that have no other fields, are omitted. Raises NotFound or ShardUnavailable.
        """
        cancelled = self._cancellation()
        found = await self._rows.schemas(database, policy, names, patterns, cancelled, needs_extents=self._may_scan)
        self._summarized |= {(database, policy, name) for name in found if may_have_summaries(found[name].fields)}
        return _visible(found)

    def all_schemas(self, database: str, policy: str) -> dict[str, MeasurementSchema]:
        """Return the schemas of all measurements like ``schemas``, but filter them in the calling thread."""
        return _visible(self.wait(self._rows.schemas(database, policy, (), ("",), self._cancellation())))

    async def sampled_schemas(
        self, database: str, policy: str, name: str, use: ColumnUse
    ) -> dict[str, MeasurementSchema]:
        """Return a measurement's schema in a few shards that have all the used columns, or else an empty dictionary."""
        if self._shards:
            return {}
        likely = AllOf(tuple(AnyOf(tuple(TagEquals(key, one) for one in use.values[key])) for key in use.values))
        found = await self._rows.sampled_schema(database, policy, name, use.names, likely, self._cancellation())
        if found is None:
            return {}
        known = lookups.policy(self._rows.metadata.state, database, policy)
        if not has_only_raw_points(known, known.shard_groups, name):
            self._summarized.add((database, policy, name))
        return {name: found}

    def may_be_downsampled(self, database: str, policy: str, name: str) -> bool:
        """Return True if a measurement that ``schemas`` has returned has summaries, or may get some at any time."""
        return (database, policy, name) in self._summarized or is_downsampling(self._first_state, database, policy)

    def allow(self, database: str, policy: str, name: str, extents: Sequence[Extent] | None) -> None:
        """Allow scans of a measurement for which the user's privileges have been checked."""
        self._extents[database, policy, name] = extents

    def read(self, plan: SelectPlan) -> Generator[Any, None, None]:
        """Execute a query plan and yield its rows as record batches."""
        plan = self._with_options(plan)
        extents, cancelled = self._check_allowed(plan), self._cancellation()
        lazy = self.wait(self._rows.scan(plan, cancelled, self._shards)) if self._is_lazy else None
        batches = self._from_slices(self._rows.read(plan, extents, cancelled, self._shards)) if lazy is None else lazy
        yield from self._checked(batches, plan)

    def read_in_small_slices(self, plan: SelectPlan) -> Generator[Any, None, None]:
        """Execute a query plan like ``read``, but fetch fewer rows at a time.

        This is slower, but a scan that is paused holds little memory.
        """
        plan = self._with_options(plan)
        slices = self._rows.read(
            plan, self._check_allowed(plan), self._cancellation(), self._shards, _SMALL_SLICE_VALUES
        )
        yield from self._checked(self._from_slices(slices), plan)

    async def aggregate(self, plan: SelectPlan) -> PartialResult | None:
        """Return the partial aggregates for a query plan, or None if the shard owners cannot compute them."""
        self._check_allowed(plan := self._with_options(plan))
        found = await self._rows.aggregate(plan, self._cancellation(), self._shards)
        await self._review(plan, "aggregates")
        return found

    def explain(self, plan: SelectPlan) -> str:
        """Describe the shards that a query plan reads."""
        self._check_allowed(plan)
        source, lines = plan.sources[0], self.wait(self._rows.explain(plan, self._cancellation(), self._shards))
        table = ".".join(map(quoted, (source.database, source.policy, source.measurements[0].name)))
        return "\n  ".join([f"Shards of {table}:", *(lines or ["none"])])

    def _with_options(self, plan: SelectPlan) -> SelectPlan:
        if plan.demands is None:
            return plan
        return replace(plan, demands=demands_for(self._rows.metadata.state, self._options, plan.demands))

    def _checked(self, batches: Iterator[Any], plan: SelectPlan) -> Iterator[Any]:
        """Yield the batches of a scan, checking for downsampled data at the start and if the metadata has changed."""
        state = self._rows.metadata.state
        if plan.demands is not None:
            self.wait(self._review(plan, "rows"))
        yield from batches
        if plan.demands is not None and state is not self._rows.metadata.state:
            self.wait(self._review(plan, "rows"))

    async def _review(self, plan: SelectPlan, kind: str) -> None:
        """Add a warning if a plan reads estimated points, or raise SqlError if they would be misleading."""
        if plan.demands is None:
            return
        try:
            if warning := await self._rows.review(plan, kind, self._cancellation(), self._shards):
                self._options.warn_of_downsampling(warning)
        except NeedsRawPoints as error:
            raise SqlError(error.message, "Not implemented") from error

    def _check_allowed(self, plan: SelectPlan) -> Sequence[Extent] | None:
        """Check that the statement may scan the single measurement of a query plan. Raises Forbidden.

        Plans come from a worker process and are not trusted. Return upper bounds on the measurement's row count and
        time range in each shard, or None if the lookup has skipped shards.
        """
        names = [(source.database, source.policy, one.name) for source in plan.sources for one in source.measurements]
        if len(plan.sources) != 1 or len(names) != 1 or names[0] not in self._extents:
            raise Forbidden("the statement reads a measurement that it does not reference")
        return self._extents[names[0]]

    def _from_slices(self, slices: AsyncGenerator[list[Any], None]) -> Iterator[Any]:
        """Yield the record batches of a scan that is fetched in parts (slices), while prefetching the next part."""

        async def next_slice() -> list[Any] | None:
            await self._wait_for_turn()
            return await anext(slices, None)

        ahead = asyncio.run_coroutine_threadsafe(next_slice(), self._loop)
        try:
            while (batches := self._result(ahead)) is not None:
                ahead = asyncio.run_coroutine_threadsafe(next_slice(), self._loop)
                yield from batches
        finally:
            ahead.cancel()
            asyncio.run_coroutine_threadsafe(_close(ahead, slices), self._loop)


def _visible(schemas: Mapping[str, MeasurementSchema]) -> dict[str, MeasurementSchema]:
    return {name: visible for name, schema in schemas.items() if (visible := without_markers(schema)).fields}


async def _close(ahead: Any, slices: Any) -> None:
    await asyncio.gather(asyncio.wrap_future(ahead), return_exceptions=True)
    await slices.aclose()
