"""Finds out in which windows the series of a continuous query's results still have source points."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np
from msgspec.structs import replace

from dsdbd.coordinator.continuous.definition import definitions, policy_key
from dsdbd.coordinator.statements.recomputing.hashes import HashSet, row_hashes
from dsdbd.coordinator.statements.recomputing.reading import has_value, select_points
from dsdbd.coordinator.statements.recomputing.shape import Shape
from dsdbd.coordinator.statements.select_into import selector_tags, within
from dsdbd.influxql import ast
from dsdbd.meta.state import lookups
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query import select_measurements

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator, Set

    from dsdbd.coordinator.continuous.time_ranges import Range
    from dsdbd.coordinator.statements.recomputing.reading import PointReader
    from dsdbd.model.columns import Bools, Int64s, Points

_COUNT = "count_"


class SourcePoints:
    """The source fields that have values, for each result series and window of a time range.

    Points count even if they fail the query's conditions on fields, because that is how a result becomes outdated.
    """

    def __init__(self, shape: Shape) -> None:
        self._shape = shape
        self._hashes: list[Int64s] = []
        self._found = HashSet([])
        self._tags: set[str] = set()

    async def read(self, reader: PointReader, times: Range) -> None:
        """Count the source points in a range of whole windows."""
        await self._read(reader, [self._shape], times)
        self._found = await reader.services.reader.work(HashSet, self._hashes)

    def support(self, results: Points, field: str) -> Bools:
        """Return the mask of the stored results whose window has the source fields from which ``field`` is computed."""
        shape = self._shape
        hashes = row_hashes(results.series, results.series_index, shape.windows_of(results.time_ns))
        inputs, compared = shape.fields(results.measurement)[field]
        present = [self._found.contains(hashes ^ hash(name)) for name in inputs - self._tags]
        # fill() also supplies the operands of an expression.
        has_inputs = (np.any if shape.fills else np.all)(present or [np.zeros(len(hashes), np.bool_)], axis=0)
        is_supported: Bools = np.all(
            [has_inputs, *(self._found.contains(hashes ^ hash(name)) for name in compared - self._tags)], axis=0
        )
        return is_supported

    async def _read(self, reader: PointReader, chain: list[Shape], times: Range) -> None:
        """Read the sources of the first query in a chain, in which each query reads the results of the previous one."""
        state, first = reader.services.node.metadata.state, chain[0]
        query = first.definition
        if len(chain) == 1 or query.statement.source.condition is not None or not query.is_batchable:
            async for source, condition, tags in _sources(reader, first, times):
                if len(chain) == 1:
                    self._tags |= tags
                select = within(_counts(first, source, condition), times[0], times[1] - 1)
                await reader.read(select, lambda counts: self._add(chain, counts))
        # A recomputation of an earlier query may have removed the only source points. Its own sources then vouch for
        # the window, unless it returns a result for any points: in that case, its results were deleted on purpose.
        operands = ast.walk(tuple(condition for _, condition in _conditions(query.statement.source)))
        if not any(isinstance(one, ast.StringLiteral | ast.RegexLiteral) for one in operands):
            for writer in filter(None, map(definitions(state).get, query.writers)):
                if not writer.problem:
                    await self._read(reader, [Shape(state, writer), *chain], times)

    def _add(self, chain: list[Shape], counts: Points) -> None:
        name, keys, times_ns, written = counts.measurement, list(counts.series), counts.time_ns, set[str]()
        for shape in chain:
            if not select_measurements(shape.definition.sources, [name]):
                return
            if shape is not chain[0]:
                written = set(chain[chain.index(shape) - 1].fields(name))
            name, keys = shape.definition.target.name or name, list(map(shape.result_series, keys))
            times_ns = shape.windows_of(times_ns)
        hashes = row_hashes(keys, counts.series_index, times_ns)
        for title, column in counts.fields.items():
            own = hashes[has_value(column) & (column.values > 0)]
            self._hashes += [own ^ hash(field) for field in written or [title.removeprefix(_COUNT)]]


async def result_series(reader: PointReader, shape: Shape) -> set[bytes]:
    """Return the series to which the source points of a query lead, at any time."""
    found: set[bytes] = set()
    times = MIN_TIME_NS, MAX_TIME_NS

    def add(points: Points) -> None:
        found.update(shape.result_series(points.series[one]) for one in points.series_index.tolist())

    async for source, condition, _ in _sources(reader, shape, times):
        select = select_points([source], shape.definition.read_fields, times)
        await reader.read(replace(select, condition=_both(select.condition, condition), limit=1), add)
    return found


async def _sources(
    reader: PointReader, shape: Shape, times: Range
) -> AsyncIterator[tuple[ast.Measurement, ast.Expr | None, set[str]]]:
    """Yield each source of a query, its conditions on tags, and its tag keys."""
    for source, condition in _conditions(shape.definition.statement.source):
        if lookups.find_policy(reader.services.node.metadata.state, *policy_key(source)) is not None:
            tags = await reader.tag_keys(source, times)
            yield source, _on_tags(condition, tags), tags


def _counts(shape: Shape, source: ast.Measurement, condition: ast.Expr | None) -> ast.Select:
    """Return the statement that counts the values of each field in the windows and series of a query's results."""
    select, names = shape.select, sorted((shape.definition.read_fields or set()) - {"time"})
    fields = tuple(ast.Field(ast.Call("count", (ast.VarRef(name, "field"),)), _COUNT + name) for name in names)
    return ast.Select(
        fields or (ast.Field(ast.Call("count", (ast.Wildcard(),))),),
        (source,),
        condition=condition,
        dimensions=(*select.dimensions, *map(ast.VarRef, selector_tags(select))),
        fill=ast.FillKind.NONE,
        timezone=select.timezone,
    )


def _conditions(select: ast.Select) -> Iterator[tuple[ast.Measurement, ast.Expr | None]]:
    """Yield each source, and the conditions of the statements that enclose it."""
    for source in select.sources:
        inner = _conditions(source.statement) if isinstance(source, ast.SubQuery) else [(source, None)]
        yield from ((one, _both(select.condition, condition)) for one, condition in inner)


def _both(one: ast.Expr | None, other: ast.Expr | None) -> ast.Expr | None:
    return ast.BinaryExpr("AND", ast.ParenExpr(one), ast.ParenExpr(other)) if one and other else one or other


def _on_tags(condition: ast.Expr | None, tags: Set[str]) -> ast.Expr | None:
    """Return the condition that remains if every comparison of fields or times is true."""
    match condition:
        case ast.ParenExpr(inner):
            return _on_tags(inner, tags)
        case ast.BinaryExpr("AND", lhs, rhs):
            return _both(_on_tags(lhs, tags), _on_tags(rhs, tags))
        case ast.BinaryExpr("OR", lhs, rhs):
            one, other = _on_tags(lhs, tags), _on_tags(rhs, tags)
            return ast.BinaryExpr("OR", one, other) if one and other else None
    refs = (node for node in ast.walk(condition) if isinstance(node, ast.VarRef))
    return condition if all(ref.name in tags and ref.type in (None, "tag") for ref in refs) else None
