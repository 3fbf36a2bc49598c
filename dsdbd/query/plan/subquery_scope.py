"""Scoping rules for subqueries, which export column names and inherit the time range, grouping and sort order."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TypeAlias

import msgspec
from msgspec.structs import replace

from dsdbd.influxql import ast
from dsdbd.model.field_type import FieldType
from dsdbd.query.logical_plan import SelectPlan
from dsdbd.query.plan.validation import TimeGrouping
from dsdbd.query.schema import MeasurementSchema

_SUBQUERY_DATABASE = ""
"""The placeholder database name for subquery sources. No real database can have this name."""


def subquery_source(number: int) -> tuple[str, str]:
    """Return the placeholder (database, retention policy) pair for the subquery with the given 0-based index."""
    return _SUBQUERY_DATABASE, str(number)


def is_subquery(database: str) -> bool:
    """Return True if the database name of a plan source marks it as a subquery."""
    return database == _SUBQUERY_DATABASE


def condition_schema(schema: MeasurementSchema, dimensions: Iterable[str]) -> MeasurementSchema:
    """Return the schema for an outer WHERE clause, with the subquery's columns and GROUP BY tags as fields."""
    column_names = schema.subquery.column_names if schema.subquery is not None else frozenset()
    names = {*schema.fields, *column_names, *schema.tags, *dimensions}
    return MeasurementSchema(dict.fromkeys(names, FieldType.STRING), frozenset())


ConditionInTime: TypeAlias = tuple[ast.Expr | None, int, int]
"""A WHERE condition on tags and fields, and the inclusive time range in which it applies."""


class OuterScope(msgspec.Struct, frozen=True):
    """The inclusive time ranges, time buckets, GROUP BY tags and sort order that a subquery inherits."""

    ranges: tuple[tuple[int, int], ...]
    grouping: TimeGrouping
    dimensions: tuple[str, ...]
    ascending: bool

    @staticmethod
    def of(plan: SelectPlan) -> OuterScope:
        """Return the time ranges, grouping and sort order that a plan's subqueries inherit.

        The time ranges include the extra buckets that the plan's transformations read.
        """
        ranges = tuple(map(read_range, plan.by_time()))
        tags = {*plan.dimensions, *(tag for call in plan.calls for tag in call.apart if tag)}
        grouping = TimeGrouping(plan.interval_ns, plan.offset_ns, plan.months, plan.offset_months)
        return OuterScope(ranges, grouping, tuple(sorted(tags)), plan.ascending)

    def cut(self, parts: Sequence[ConditionInTime]) -> list[ConditionInTime]:
        """Intersect a subquery's time ranges with the inherited ranges. If none overlap, return one empty range."""
        cut = [
            (condition, max(low, outer_low), min(high, outer_high))
            for condition, low, high in parts
            for outer_low, outer_high in self.ranges
        ]
        return [part for part in cut if part[1] <= part[2]] or cut[:1]

    def merge_dimensions(self, dimensions: Iterable[str]) -> list[str]:
        """Return the sorted union of a subquery's GROUP BY tags and the inherited GROUP BY tags."""
        return sorted({*dimensions, *self.dimensions})

    def apply_to(self, plan: SelectPlan) -> SelectPlan:
        """Make a subquery's plan inherit the time buckets and sort order of the outer statement.

        The plan's GROUP BY tags must already have been set with ``merge_dimensions``. Empty buckets would become rows
        without values, so they are omitted unless fill() assigns them a value.
        """
        if not plan.interval_ns:
            plan = replace(plan, **self.grouping._asdict())
        return replace(
            plan,
            ascending=self.ascending,
            fill="none" if plan.calls and plan.fill == "null" else plan.fill,
        )


def read_range(plan: SelectPlan) -> tuple[int, int]:
    """Return the inclusive time range that a plan reads, including the extra buckets for its transformations."""
    if len(calls := plan.calls) < 2:
        return plan.call_range(calls[0]) if calls else (plan.min_ns, plan.max_ns)
    lows, highs = zip(*map(plan.call_range, plan.calls), strict=True)
    return min(lows), max(highs)
