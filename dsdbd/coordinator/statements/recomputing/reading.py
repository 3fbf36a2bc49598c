"""Reads stored points, without adding warnings to the statement that needs them."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from dsdbd.coordinator.reads.read_options import ReadOptions
from dsdbd.coordinator.statements.select_into import points_of, within
from dsdbd.influxql import ast
from dsdbd.query import SeriesBlock

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from dsdbd.coordinator.continuous.time_ranges import Range
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.services import Services
    from dsdbd.model.columns import Bools, Column, Points


def has_value(column: Column) -> Bools:
    """Return the mask of the rows in which a column has a value."""
    return np.ones(len(column), np.bool_) if column.valid is None else column.valid


def select_points(sources: Iterable[ast.Measurement], fields: Iterable[str] | None, times: Range) -> ast.Select:
    """Return the statement that reads the given fields, or all fields for None, of each series."""
    columns = tuple(ast.Field(ast.VarRef(name, "field")) for name in sorted(fields or ()) if name != "time")
    columns = columns or (ast.Field(ast.Wildcard(ast.WildcardKind.FIELD)),)
    return within(ast.Select(columns, tuple(sources), dimensions=(ast.Wildcard(),)), times[0], times[1] - 1)


class PointReader(NamedTuple):
    """Reads from replicas that are up to date, unless the statement allows stale replicas."""

    services: Services
    cancelled: Cancellation

    async def read(self, select: ast.Select, consume: Callable[[Points], None]) -> None:
        """Pass the selected points to ``consume``, in a query thread."""

        def convert(block: SeriesBlock) -> None:
            for batch in points_of(block, ""):
                for points in batch:
                    consume(points)

        reader = self.services.reader
        with self._options():
            parts = await reader.select(select, self.services.node.clock.now_ns(), self.cancelled)
            async with contextlib.aclosing(parts):
                async for part in parts:
                    for block in part.series:
                        assert isinstance(block, SeriesBlock)
                        await self.cancelled.guard(reader.work(convert, block))

    async def tag_keys(self, source: ast.Measurement, times: Range) -> set[str]:
        """Return the tag keys of the shards that overlap a time range."""
        select, now_ns = select_points([source], None, times), self.services.node.clock.now_ns()
        with self._options():
            schemas = await self.services.reader.schemas(select, now_ns, self.cancelled)
        return {key for policy in schemas.values() for schema in policy.values() for key in schema.tags}

    def _options(self) -> contextlib.AbstractContextManager[None]:
        own = self.cancelled.options
        return self.cancelled.reading(ReadOptions(own.level, allows_stale=own.allows_stale, stores_result=True))
