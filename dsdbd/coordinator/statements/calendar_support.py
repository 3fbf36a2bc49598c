"""Rejects calendar buckets during a rolling upgrade, because earlier versions would compute 30-day buckets."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.errors import Unavailable
from dsdbd.influxql import ast
from dsdbd.query.plan.select_list import simplify_dimension

if TYPE_CHECKING:
    from dsdbd.meta.state import MetaState


def check_calendar_support(state: MetaState, select: ast.Select) -> None:
    """Raise Unavailable if a statement or a subquery groups by months, and some node may not support that."""
    if state.feature_level >= 3:
        return
    for dimension in map(simplify_dimension, select.dimensions):
        if isinstance(dimension, ast.Call) and ast.MonthsLiteral in map(type, dimension.args):
            raise Unavailable(
                "GROUP BY time with months or years is not available until every node runs a version that supports "
                "it; finish the upgrade, and check the nodes with `dsdb status`"
            )
    for source in select.sources:
        if isinstance(source, ast.SubQuery):
            check_calendar_support(state, source.statement)
