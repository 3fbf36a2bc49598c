"""Scope between a statement and its subqueries: column names go outwards, time range, grouping and order inwards."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TypeAlias

import msgspec
from msgspec.structs import replace

from dsdbd.influxql import ast
from dsdbd.model.field_type import FieldType
from dsdbd.query.logical_plan import SelectPlan
from dsdbd.query.schema import MeasurementSchema

_SUBQUERY_DATABASE = ""
"""No database has this name."""


def subquery_source(number: int) -> tuple[str, str]:
    """The (database, policy) that stands for subquery ``number`` of a statement, counted from 0."""
    return _SUBQUERY_DATABASE, str(number)


def is_subquery(database: str) -> bool:
    """Whether a source of a plan is a subquery."""
    return database == _SUBQUERY_DATABASE


def condition_schema(schema: MeasurementSchema, dimensions: Iterable[str]) -> MeasurementSchema:
    """Schema for the outer WHERE: the columns of a subquery, and every tag that its rows are grouped by."""
    column_names = schema.subquery.column_names if schema.subquery is not None else frozenset()
    names = {*schema.fields, *column_names, *schema.tags, *dimensions}
    return MeasurementSchema(dict.fromkeys(names, FieldType.STRING), frozenset())


ConditionInTime: TypeAlias = tuple[ast.Expr | None, int, int]
"""A condition on tags and fields, and the range of times, both ends included, that it is about."""


class OuterScope(msgspec.Struct, frozen=True):
    """Time ranges, buckets, grouping and order that a subquery inherits; times are inclusive."""

    ranges: tuple[tuple[int, int], ...]
    interval_ns: int
    offset_ns: int
    dimensions: tuple[str, ...]
    ascending: bool

    @staticmethod
    def of(plan: SelectPlan) -> OuterScope:
        """Scope of the subqueries of a plan; the ranges include the lead of its transformations."""
        ranges = tuple(map(read_range, plan.by_time()))
        tags = {*plan.dimensions, *(tag for call in plan.calls for tag in call.apart if tag)}
        return OuterScope(ranges, plan.interval_ns, plan.offset_ns, tuple(sorted(tags)), plan.ascending)

    def cut(self, parts: Sequence[ConditionInTime]) -> list[ConditionInTime]:
        """The parts of a subquery's WHERE within the inherited ranges; at least one, which may be empty."""
        cut = [
            (condition, max(low, outer_low), min(high, outer_high))
            for condition, low, high in parts
            for outer_low, outer_high in self.ranges
        ]
        return [part for part in cut if part[1] <= part[2]] or cut[:1]

    def merge_dimensions(self, dimensions: Iterable[str]) -> list[str]:
        """GROUP BY tags of a subquery: its own and the inherited ones."""
        return sorted({*dimensions, *self.dimensions})

    def apply_to(self, plan: SelectPlan) -> SelectPlan:
        """Apply the scope to the plan of a subquery, which has the dimensions of ``merge_dimensions`` already.

        Empty buckets would be rows without values, so they are left out, unless fill() gives them a value.
        """
        own = plan.interval_ns > 0
        return replace(
            plan,
            interval_ns=plan.interval_ns if own else self.interval_ns,
            offset_ns=plan.offset_ns if own else self.offset_ns,
            ascending=self.ascending,
            fill="none" if plan.calls and plan.fill == "null" else plan.fill,
        )


def read_range(plan: SelectPlan) -> tuple[int, int]:
    """The inclusive time range a plan reads, including the lead of its transformations."""
    if len(plan.calls) < 2:
        return plan.call_range(plan.calls[0]) if plan.calls else (plan.min_ns, plan.max_ns)
    lows, highs = zip(*map(plan.call_range, plan.calls), strict=True)
    return min(lows), max(highs)
