"""Copies an outer condition on a partition tag into the subqueries that are grouped by that tag.

The outer statement discards whole series of such a subquery. The subquery can omit those series as long as they do not
affect its other series.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd import query
from dsdbd.coordinator.reads.pruning.predicates import of_condition
from dsdbd.coordinator.reads.pruning.schemas import add_names
from dsdbd.coordinator.reads.queried_shards import schema_requests
from dsdbd.influxql import ast
from dsdbd.influxql.format.expressions import column_name
from dsdbd.meta.state import lookups
from dsdbd.meta.state.layout import cached_per_layout
from dsdbd.model.predicate import required_values

if TYPE_CHECKING:
    from collections.abc import Collection

    from dsdbd.meta.state import MetaState

_SUFFIX = re.compile(r"_[0-9]+$")
"""The suffix that makes a repeated column name unique."""


def narrowed(select: ast.Select, state: MetaState) -> ast.Select:
    """Return an equivalent statement whose subqueries may read fewer shards. Raises NotFound."""
    if not query.has_subqueries(select):
        return select
    for tag in _partition_tags(state, schema_requests(state, select).keys()):
        select = _narrowed(select, tag)
    return select


@cached_per_layout
def _partition_tags(state: MetaState, policies: Collection[tuple[str, str]]) -> list[str]:
    """Return the partition tags by which subqueries on these retention policies may be narrowed."""
    groups = [group for names in policies for group in lookups.policy(state, *names).shard_groups]
    if any(group.downsampled_ns for group in groups):
        # The summaries of any series can make a function fail, and transformations read beyond the time range.
        return []
    return sorted({group.partition.tag for group in groups if group.partition is not None})


def _narrowed(select: ast.Select, tag: str, outer: ast.Expr | None = None) -> ast.Select:
    """Apply the enclosing statement's condition on a tag, or else pass this statement's condition to its subqueries."""
    if query.has_subqueries(select):
        own = None if select.slimit or select.soffset else _on_tag(select.condition, tag)
        sources = (
            ast.SubQuery(_narrowed(one.statement, tag, own)) if isinstance(one, ast.SubQuery) else one
            for one in select.sources
        )
        return replace(select, sources=tuple(sources))
    if outer is None or not _has_independent_series(select) or not _exposes(select, tag):
        return select
    both = outer if select.condition is None else ast.BinaryExpr("AND", ast.ParenExpr(select.condition), outer)
    return replace(select, condition=both)


def _on_tag(condition: ast.Expr | None, tag: str) -> ast.Expr | None:
    """Return the comparisons by which a condition limits a name to a list of values, with that name cast to a tag."""
    match condition:
        case ast.ParenExpr(inner):
            return _on_tag(inner, tag)
        case ast.BinaryExpr("AND", lhs, rhs):
            return _on_tag(lhs, tag) or _on_tag(rhs, tag)
        case ast.BinaryExpr("OR", lhs, rhs):
            left, right = _on_tag(lhs, tag), _on_tag(rhs, tag)
            return ast.BinaryExpr("OR", left, right) if left and right else None
        case ast.BinaryExpr(op, _, value) if required_values(of_condition(condition), tag) is not None:
            return ast.BinaryExpr(op, ast.VarRef(tag, "tag"), value)
    return None


def _has_independent_series(select: ast.Select) -> bool:
    """Return True if a subquery has no limits and fills no buckets. In a subquery, ``fill(null)`` adds no rows."""
    has_limits = select.limit or select.offset or select.slimit or select.soffset
    return not has_limits and select.fill in (ast.FillKind.NULL, ast.FillKind.NONE)


def _exposes(select: ast.Select, tag: str) -> bool:
    """Return True if a subquery is grouped by a tag, and none of its columns can have the tag's name."""
    names = set(map(column_name, select.fields))
    if add_names([field.expr for field in select.fields], names) or tag in names or _SUFFIX.sub("", tag) in names:
        return False
    return any(one in (ast.VarRef(tag), ast.VarRef(tag, "tag"), ast.Wildcard()) for one in select.dimensions)
