"""Analyzes and plans a SELECT once per statement shape and schema, for dashboards that repeat it with new values.

Statements of one shape differ only in the measurement name, the time range and the constants of the condition, which
are bound to the shape's plan.
"""

from __future__ import annotations

import re
from operator import attrgetter
from typing import TYPE_CHECKING
from zoneinfo import ZoneInfo

import msgspec
from msgspec.structs import replace

from dsdbd.influxql import ast
from dsdbd.influxql.condition_shape import ConditionShape, UnsupportedShape
from dsdbd.limits import MAX_STATEMENT_CACHE_BYTES
from dsdbd.model.memo import LimitedDict, MemoLimit
from dsdbd.model.summary_fields import may_have_summaries
from dsdbd.query.logical_plan import MeasurementPlan, SelectPlan, SourcePlan, predicate_to_wire
from dsdbd.query.plan.conditions import split_row_condition
from dsdbd.query.plan.planner import check_bucket_limit, clauses_key, time_bounds

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable

    from dsdbd.influxql.where import TimeRange
    from dsdbd.query.schema import MeasurementSchema

_CONSTANT = re.compile(rb'(?:value|value_ns|pattern)":(?:"[^"]*"|[^}]*)')
"""A literal in the JSON form of a condition. A wrong match is harmless, because ``bind`` verifies the shape."""
_MAX_OUTLINE_BYTES = 8192
_COLUMNS = attrgetter("fields", "tags", "mixed_fields")
_BYTES_PER_ENCODED_BYTE = 20
LIMIT = MemoLimit(MAX_STATEMENT_CACHE_BYTES)
"""The budget of the shapes, and of all caches that refer to them."""
_prepared: LimitedDict[Hashable, PreparedSelect] = LimitedDict(LIMIT)


class PlanTemplate(msgspec.Struct, frozen=True):
    """A plan for any time range, with the fields and tags for which it is valid."""

    columns: object
    plan: SelectPlan

    def fits(self, schema: MeasurementSchema) -> bool:
        """Return True if the plan is valid for a schema."""
        return bool(self.columns == _COLUMNS(schema))

    def at(self, times: TimeRange, now_ns: int) -> SelectPlan:
        """Return the plan for a time range. Raises RequestError."""
        low, high = time_bounds(times, self.plan.interval_ns, now_ns)
        return check_bucket_limit(replace(self.plan, min_ns=low, max_ns=high))


class PreparedSelect:
    """A statement shape, with its plan for the most recent schema. ``condition`` is None if it cannot be bound."""

    def __init__(self, select: ast.Select) -> None:
        self._select = select
        self._planned: PlanTemplate | None = None
        self._plan_bytes = 0
        self.condition: ConditionShape | None
        try:
            self.condition = ConditionShape(select, ZoneInfo(select.timezone) if select.timezone else None)
        except UnsupportedShape:
            self.condition = None

    def remember(self, plan: SelectPlan, schema: MeasurementSchema) -> None:
        """Keep the plan of a statement of this shape, unless it depends on more than the fields and tags."""
        if not plan.sources or schema.mixed_fields or not schema.tags.isdisjoint(schema.fields):
            return
        if may_have_summaries(schema.fields) or any(call.function == "sample" for call in plan.calls):
            return
        if not all(map(_is_constant, self._select.dimensions)):
            return
        self._planned = PlanTemplate(_COLUMNS(replace(schema, fields=dict(schema.fields))), plan)
        size_bytes = _size_bytes((plan, list(schema.fields), schema.tags))
        LIMIT.add(max(size_bytes - self._plan_bytes, 0))
        self._plan_bytes = max(size_bytes, self._plan_bytes)

    def plan(
        self, source: tuple[str, str], name: str, schema: MeasurementSchema, condition: ast.Expr | None
    ) -> PlanTemplate | None:
        """Return the plan of a statement, or None if the shape has no plan for this schema. Raises RequestError."""
        if (planned := self._planned) is None or not planned.fits(schema):
            return None
        rows = split_row_condition(condition, schema)
        measurement = MeasurementPlan(name, predicate_to_wire(rows.predicate), rows.filter, list(rows.fields))
        return PlanTemplate(planned.columns, replace(planned.plan, sources=[SourcePlan(*source, [measurement])]))


def prepare(select: ast.Select, is_short: Callable[[ast.Select], bool]) -> PreparedSelect | None:
    """Return the shape of a SELECT that reads one measurement and has no INTO clause, or None if it is too long."""
    key = clauses_key(select), _CONSTANT.sub(b"", msgspec.json.encode(select.condition)[:_MAX_OUTLINE_BYTES])
    if (prepared := _prepared.get(key)) is None and is_short(select):
        _prepared.put(key, prepared := PreparedSelect(select), _size_bytes(select))
    return prepared


def _is_constant(dimension: ast.Expr) -> bool:
    """Return False if a GROUP BY expression may depend on the current time, as ``time(1h, now())`` does."""
    if type(dimension) is ast.Call:
        return all(type(one) in (ast.DurationLiteral, ast.MonthsLiteral) for one in dimension.args)
    return type(dimension) in (ast.VarRef, ast.Wildcard, ast.RegexLiteral)


def _size_bytes(value: object) -> int:
    return _BYTES_PER_ENCODED_BYTE * len(msgspec.msgpack.encode(value))
