"""Describes the values that a continuous query can write.

A value does not record its writer. It can be a result only if it has the query's shape: its measurement, field name,
tag keys and timestamp.
"""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from dsdbd.coordinator.continuous.definition import Definition, policy_key
from dsdbd.coordinator.statements.recomputing.hashes import HashSet, row_hashes
from dsdbd.coordinator.statements.recomputing.reading import has_value, select_points
from dsdbd.coordinator.statements.select_into import selector_tags
from dsdbd.influxql import ast
from dsdbd.influxql.format.expressions import column_name
from dsdbd.meta.state import lookups
from dsdbd.model.field_type import field_of
from dsdbd.model.series import Series, parse_key
from dsdbd.query import MeasurementSchema, select_measurements
from dsdbd.query.plan.select_list import column_names, expand_dimensions, simplify_select

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from dsdbd.coordinator.continuous.time_ranges import Range
    from dsdbd.meta.state import MetaState
    from dsdbd.model.columns import Bools, Int64s, Points


class Value(NamedTuple):
    """The address of one field value."""

    measurement: str
    series: bytes
    time_ns: int
    field: str


class Origin(NamedTuple):
    """The source fields or tags from which a column is computed, and those without which its conditions are false."""

    inputs: frozenset[str]
    compared: frozenset[str] = frozenset()


class Shape:
    """The values that a continuous query can write, judging by its text and the field names of its sources.

    Attributes:
        fills: True if the query can return values for windows without source points.
        stores_fill_values: True if such values are stored as ``fill()`` returns them, so that they can be recognized.
    """

    def __init__(self, state: MetaState, definition: Definition) -> None:
        self.definition = definition
        self._state = state
        self.select = select = simplify_select(definition.statement.source)
        self.fields = cache(self._fields)
        self.window_start = cache(definition.schedule.window_start)
        self.result_series = cache(self._result_series)
        filling = [
            one for one in ast.walk(select) if isinstance(one, ast.Select) and _fills(one, is_outer=one is select)
        ]
        self.fills = bool(filling or definition.overwritten_windows)
        self.stores_fill_values = not self.fills or (
            "integral" not in ast.called_functions(select.fields)
            and all(isinstance(source, ast.Measurement) for source in select.sources)
            and all(isinstance(one.expr, ast.Call) and not ast.called_functions(one.expr.args) for one in select.fields)
        )

    def fits(self, value: Value) -> bool:
        """Return True if the query can write a value in its target retention policy."""
        return (
            value.field in self.fields(value.measurement)
            and (self.definition.keeps_point_times or self.window_start(value.time_ns) == value.time_ns)
            and self.result_series(value.series) == value.series
        )

    def select_results(self, times: Range) -> ast.Select:
        """Return the statement that reads the values of the target that may fit."""
        return select_points(self.definition.written_measurements, self.definition.written_fields, times)

    def old_values(self, points: Points, returned: HashSet) -> Iterator[tuple[str, Bools]]:
        """Yield each field of stored points with the mask of the values that fit, and are not in ``returned``."""
        fits = np.array([self.result_series(key) == key for key in points.series], np.bool_)[points.series_index]
        if not self.definition.keeps_point_times:
            fits &= self.windows_of(points.time_ns) == points.time_ns
        hashes = row_hashes(points.series, points.series_index, points.time_ns)
        for field in points.fields.keys() & self.fields(points.measurement):
            yield field, fits & has_value(points.fields[field]) & ~returned.contains(hashes ^ hash(field))

    def windows_of(self, times_ns: Int64s) -> Int64s:
        """Return the start of each timestamp's window."""
        distinct, positions = np.unique(times_ns, return_inverse=True)
        return np.array(list(map(self.definition.schedule.window_start, distinct.tolist())), np.int64)[positions]

    def _result_series(self, key: bytes) -> bytes:
        series = parse_key(key)
        kept = _kept_tags(self.select, frozenset(dict(series.tags)))
        name = self.definition.target.name or series.measurement
        return Series(name, tuple(pair for pair in series.tags if pair[0] in kept)).key()

    def _fields(self, measurement: str) -> dict[str, Origin]:
        if not select_measurements(self.definition.written_measurements, [measurement]):
            return {}
        return self._columns(self.select, measurement)

    def _columns(self, select: ast.Select, measurement: str) -> dict[str, Origin]:
        inputs: dict[str, Origin] = {}
        for source in select.sources:
            if isinstance(source, ast.SubQuery):
                inputs |= self._columns(source.statement, measurement)
            elif self.definition.written_fields is None and (
                policy := lookups.find_policy(self._state, *policy_key(source))
            ):
                names = [measurement] if self.definition.target.is_back_reference else dict(policy.schema.items())
                for name in select_measurements([source], names):
                    inputs |= {key: Origin(frozenset([key])) for key in map(field_of, policy.schema.get(name) or ())}

        def origin(names: Iterable[str]) -> Origin:
            own = [inputs.get(name) or Origin(frozenset([name])) for name in names if name not in selector_tags(select)]
            compared = [one.compared for one in own] + [_compared(select.condition) - inputs_of_subqueries]
            return Origin(frozenset().union(*(one.inputs for one in own)), frozenset().union(*compared))

        inputs_of_subqueries = {name for name, one in inputs.items() if one.inputs != {name}}
        fields, origins = [], []
        for field in select.fields:
            pattern = next((one for one in ast.walk(field) if isinstance(one, ast.Wildcard | ast.RegexLiteral)), None)
            if pattern is None:
                fields.append(field)
                origins.append(origin(_names(field.expr)))
                continue
            prefix = "" if pattern is field.expr else f"{column_name(field)}_"
            matcher = ast.Measurement(regex=pattern if isinstance(pattern, ast.RegexLiteral) else ast.RegexLiteral(""))
            for name in select_measurements([matcher], inputs):
                fields.append(ast.Field(field.expr, prefix + name))
                origins.append(origin([name]))
        return dict(zip(column_names(fields), origins, strict=True))


def _kept_tags(select: ast.Select, tags: frozenset[str]) -> frozenset[str]:
    """Return the tags of a statement's results. A wildcard sees only the tags that the subqueries keep."""
    seen = (_kept_tags(one.statement, tags) if isinstance(one, ast.SubQuery) else tags for one in select.sources)
    schema = MeasurementSchema({}, frozenset().union(*seen))
    return frozenset([*expand_dimensions(select.dimensions, schema), *selector_tags(select)])


def _fills(select: ast.Select, *, is_outer: bool) -> bool:
    calls = ast.called_functions(select.fields)
    counts_zero = select.fill is ast.FillKind.NULL and "count" in calls and not is_outer
    return counts_zero or "integral" in calls or select.fill not in (ast.FillKind.NULL, ast.FillKind.NONE)


def _names(expr: ast.Expr) -> frozenset[str]:
    return frozenset(node.name for node in ast.walk(expr) if isinstance(node, ast.VarRef | ast.Distinct)) - {"time"}


def _compared(condition: ast.Expr | None) -> frozenset[str]:
    """Return the names without which a condition is false. A missing name can equal the empty string, like a tag."""
    match condition:
        case ast.ParenExpr(inner):
            return _compared(inner)
        case ast.BinaryExpr("AND", lhs, rhs):
            return _compared(lhs) | _compared(rhs)
        case ast.BinaryExpr("OR", lhs, rhs):
            return _compared(lhs) & _compared(rhs)
        case ast.BinaryExpr("=" | "<" | "<=" | ">" | ">=", lhs, rhs) if ast.StringLiteral("") not in (lhs, rhs):
            return _names(condition)
    return frozenset()
