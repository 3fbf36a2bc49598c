"""Decides which stored values are the results of a continuous query.

A value does not record its writer. It can be a result only if it has the query's shape: its measurement, field name,
tag keys and timestamp. It is attributed to the query if a source series also leads to its series, the source reaches
back to its window, and the same is not true of another continuous query.
"""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from dsdbd.coordinator.continuous.definition import Definition, definitions, policy_key, walk
from dsdbd.coordinator.statements.recomputing.reading import PointReader, select_points
from dsdbd.coordinator.statements.select_into import selector_tags
from dsdbd.influxql import ast
from dsdbd.influxql.format.expressions import column_name
from dsdbd.meta.state import lookups
from dsdbd.model.field_type import field_of
from dsdbd.model.series import Series, parse_key
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query import MeasurementSchema, select_measurements
from dsdbd.query.plan.select_list import column_names, expand_dimensions, simplify_select

if TYPE_CHECKING:
    from collections.abc import Iterator, Set

    from dsdbd.coordinator.continuous.time_ranges import Range
    from dsdbd.meta.state import MetaState
    from dsdbd.model.columns import Points


class Value(NamedTuple):
    """The address of one field value."""

    measurement: str
    series: bytes
    time_ns: int
    field: str


class Shape:
    """The values that a continuous query can write, judging by its text and the field names of its sources."""

    def __init__(self, state: MetaState, definition: Definition) -> None:
        self.definition = definition
        self._state = state
        self._select = simplify_select(definition.statement.source)
        self.fields = cache(self._fields)
        self.window_start = cache(definition.schedule.window_start)
        self.result_series = cache(self._result_series)

    def fits(self, value: Value) -> bool:
        """Return True if the query can write a value in its target retention policy."""
        return (
            value.field in self.fields(value.measurement)
            and (self.definition.keeps_point_times or self.window_start(value.time_ns) == value.time_ns)
            and self.result_series(value.series) == value.series
        )

    def _result_series(self, key: bytes) -> bytes:
        series = parse_key(key)
        schema = MeasurementSchema({}, frozenset(dict(series.tags)))
        kept = {*expand_dimensions(self._select.dimensions, schema), *selector_tags(self._select)}
        name = self.definition.target.name or series.measurement
        return Series(name, tuple(pair for pair in series.tags if pair[0] in kept)).key()

    def _fields(self, measurement: str) -> Set[str]:
        if not select_measurements(self.definition.written_measurements, [measurement]):
            return set()
        return self.definition.written_fields or self._columns(self._select, measurement)

    def _columns(self, select: ast.Select, measurement: str) -> set[str]:
        inputs: set[str] = set()
        for source in select.sources:
            if isinstance(source, ast.SubQuery):
                inputs |= self._columns(source.statement, measurement)
            elif policy := lookups.find_policy(self._state, *policy_key(source)):
                names = [measurement] if self.definition.target.is_back_reference else dict(policy.schema.items())
                for name in select_measurements([source], names):
                    inputs.update(map(field_of, policy.schema.get(name) or ()))
        fields = []
        for field in select.fields:
            pattern = next((one for one in walk(field) if isinstance(one, ast.Wildcard | ast.RegexLiteral)), None)
            if pattern is None:
                fields.append(field)
                continue
            prefix = "" if pattern is field.expr else f"{column_name(field)}_"
            matcher = ast.Measurement(regex=pattern if isinstance(pattern, ast.RegexLiteral) else ast.RegexLiteral(""))
            fields += [ast.Field(field.expr, prefix + name) for name in select_measurements([matcher], inputs)]
        return set(column_names(fields))


class _Sources:
    """What is known so far about the source series of one query."""

    def __init__(self) -> None:
        self._result_series: set[bytes] = set()
        self._first_ns: dict[str, int] = {}
        """The time of the oldest source point of each target measurement."""
        self._is_complete = False

    async def explained(self, reader: PointReader, shape: Shape, values: set[Value]) -> set[Value]:
        """Return the values that the sources can have produced. All shards are read only if nearby ones do not tell."""

        def is_explained(value: Value) -> bool:
            if value.series not in self._result_series:
                return False
            return shape.window_start(self._first_ns[value.measurement]) <= value.time_ns

        times = [value.time_ns for value in values]
        if not self._is_complete and not all(map(is_explained, values)):
            await self._read(reader, [shape], (shape.window_start(min(times), -1), shape.window_start(max(times), 1)))
            if not all(map(is_explained, values)):
                await self._read(reader, [shape], (MIN_TIME_NS, MAX_TIME_NS))
                self._is_complete = True
        return set(filter(is_explained, values))

    async def _read(self, reader: PointReader, chain: list[Shape], times: Range) -> None:
        """Read the sources of the first query in a chain, in which each query reads the results of the previous one."""
        state, query = reader.services.node.metadata.state, chain[0].definition

        def add(points: Points) -> None:
            name, keys = points.measurement, {points.series[one] for one in points.series_index.tolist()}
            for shape in chain:
                if not select_measurements(shape.definition.sources, [name]):
                    return
                name, keys = shape.definition.target.name or name, set(map(shape.result_series, keys))
            self._first_ns[name] = min(int(points.time_ns.min()), self._first_ns.get(name, MAX_TIME_NS))
            self._result_series |= keys

        sources = tuple(_conditions(query.statement.source))
        for source, condition in sources:
            if lookups.find_policy(state, *policy_key(source)) is not None:
                select = select_points([source], query.read_fields, times)
                on_tags = _on_tags(condition, await reader.tag_keys(source, times))
                await reader.read(replace(select, condition=_both(select.condition, on_tags), limit=1), add)
        # A recomputation of an earlier query may have removed the only points of a source series.
        operands = walk(tuple(condition for _, condition in sources))
        if not query.problem and not any(isinstance(one, ast.StringLiteral | ast.RegexLiteral) for one in operands):
            for writer in filter(None, map(definitions(state).get, query.writers)):
                await self._read(reader, [Shape(state, writer), *chain], times)


class Ownership:
    """Attributes values to continuous queries during one correction or backfill."""

    def __init__(self) -> None:
        self._sources: dict[str, _Sources] = {}

    async def split(self, reader: PointReader, shape: Shape, values: set[Value]) -> tuple[set[Value], set[Value]]:
        """Of values that fit a query's shape, return those that are its results, and those whose writer is unknown."""
        state, query = reader.services.node.metadata.state, shape.definition
        own, foreign = await self._explained(reader, shape, values), set[Value]()
        for other in definitions(state).values():
            if other.text != query.text and policy_key(other.target) == policy_key(query.target):
                theirs = Shape(state, other)
                fitting = await reader.services.reader.work(set, filter(theirs.fits, values))
                foreign |= await self._explained(reader, theirs, fitting)
        return own - foreign, values - (own ^ foreign)

    async def _explained(self, reader: PointReader, shape: Shape, values: set[Value]) -> set[Value]:
        return await self._sources.setdefault(shape.definition.text, _Sources()).explained(reader, shape, values)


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
    refs = (node for node in walk(condition) if isinstance(node, ast.VarRef))
    return condition if all(ref.name in tags and ref.type in (None, "tag") for ref in refs) else None
