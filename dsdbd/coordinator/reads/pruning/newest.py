"""Lets a query for the latest values read the newest shard groups first, and stop once they have an answer."""

from __future__ import annotations

from bisect import bisect_right
from operator import attrgetter
from typing import TYPE_CHECKING

from dsdbd.influxql import ast
from dsdbd.model.predicate import TagPredicate, required_values
from dsdbd.query.functions.math_functions import ARGUMENT_COUNTS

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from dsdbd.meta.state import ShardGroup
    from dsdbd.query import PartialResult, SelectPlan

_GROWTH = 8
"""The factor by which the number of shard groups grows after an attempt without an answer."""


def selects_latest_values(select: ast.Select) -> bool:
    """Return True if a statement only calls ``last()``."""
    if len(select.sources) > 1:
        return False
    pending, has_call = [field.expr for field in select.fields], False
    for expr in pending:
        if type(expr) is ast.Call and expr.name == "last":
            has_call = True
        elif type(expr) is ast.Call and expr.name in ARGUMENT_COUNTS:
            pending += expr.args
        elif type(expr) is ast.BinaryExpr:
            pending += expr.lhs, expr.rhs
        elif type(expr) is ast.ParenExpr:
            pending.append(expr.expr)
        elif isinstance(expr, ast.Call | ast.Distinct):
            return False
    return has_call


def max_groups(select: ast.Select, series: TagPredicate) -> int:
    """Return the number of groups that the condition allows, or 0 if any older shard could add another group."""
    count = 1
    for dimension in select.dimensions:
        count *= len(required_values(series, dimension.name) or ()) if type(dimension) is ast.VarRef else 0
    return count


def attempt_starts(groups: Sequence[ShardGroup], now_ns: int) -> Iterator[int]:
    """Yield ever earlier times from which to read, short of all groups. Future groups are usually still empty."""
    begun, count = bisect_right(groups, now_ns, key=attrgetter("start_ns")), 1
    while count < begun:
        yield groups[begun - count].start_ns
        count *= _GROWTH


def has_all_values(plan: SelectPlan, result: PartialResult, groups: int) -> bool:
    """Return True if every call has a value in every group, so that no older point can change the result."""
    if (states := result.states) is None:
        return all(table is not None and len(table) == groups for table in result.tables)
    return len(states) == groups and all(states.counts(position).all() for position in range(len(plan.calls)))
