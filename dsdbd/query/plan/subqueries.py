"""Plans a SELECT with subqueries: names are resolved from the inside out, plans are built from the outside in."""

from __future__ import annotations

from typing import TypeVar

import msgspec
from msgspec.structs import replace

from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.query.calendar_buckets import ValueTime
from dsdbd.query.functions.value_times import operand_times, with_input_times
from dsdbd.query.logical_plan import (
    CallPlan,
    Expr,
    OutputColumn,
    Ref,
    SelectPlan,
    Slot,
    SourcePlan,
    map_slots,
)
from dsdbd.query.plan.planner import Planner, reject_unsupported
from dsdbd.query.plan.select_list import simplify_select
from dsdbd.query.plan.subquery_scope import OuterScope, is_subquery, subquery_source
from dsdbd.query.plan.validation import check_select, group_by_time
from dsdbd.query.schema import Schemas

_Entry = TypeVar("_Entry", Ref, CallPlan)


class NestedPlan(msgspec.Struct, frozen=True):
    """The plan of a statement together with the plans of its subqueries.

    ``inner[i]`` is the plan for the source ``subquery_source(i)``. In a subquery, ``output_names`` holds the name by
    which the outer statement refers to each column.
    """

    plan: SelectPlan
    inner: tuple[NestedPlan, ...] = ()
    output_names: tuple[str, ...] = ()

    def stored(self) -> SelectPlan:
        """Return the plan restricted to stored measurements, without its subquery sources."""
        parts = [replace(part, sources=_stored(part.sources)) for part in self.plan.parts]
        return replace(self.plan, sources=_stored(self.plan.sources), parts=parts)

    def reads(self, number: int) -> bool:
        """Return True if the plan reads the subquery with the given index."""
        return any((source.database, source.policy) == subquery_source(number) for source in self.plan.sources)


def _stored(sources: list[SourcePlan]) -> list[SourcePlan]:
    return [source for source in sources if not is_subquery(source.database)]


def has_subqueries(select: ast.Select) -> bool:
    """Return whether a statement reads a subquery."""
    return ast.SubQuery in map(type, select.sources)


def resolve_select(select: ast.Select, schemas: Schemas, now_ns: int) -> ResolvedSelect:
    """Validate a SELECT and its subqueries, and resolve their names. Raises RequestError."""
    select = _propagate_time_zone(simplify_select(select))
    _check(select, now_ns, interval=False)
    return _resolve_names(select, schemas, now_ns)


def _propagate_time_zone(select: ast.Select) -> ast.Select:
    """Propagate ``tz()`` to every subquery that lacks it, so that its day boundaries match the outer statement."""
    sources = tuple(
        ast.SubQuery(
            _propagate_time_zone(replace(source.statement, timezone=source.statement.timezone or select.timezone))
        )
        if isinstance(source, ast.SubQuery)
        else source
        for source in select.sources
    )
    return replace(select, sources=sources)


class ResolvedSelect(msgspec.Struct, frozen=True):
    """A statement with resolved names, and its subqueries."""

    select: ast.Select
    planner: Planner
    inner: tuple[ResolvedSelect, ...]


def _check(select: ast.Select, now_ns: int, *, interval: bool) -> None:
    """Validate a statement and its subqueries. ``interval`` is True if the outer statement has GROUP BY time."""
    reject_unsupported(select)
    own = group_by_time(select.dimensions, now_ns).interval_ns > 0
    check_select(select, has_interval=own or interval, inherited=interval and not own)
    for source in select.sources:
        if not isinstance(source, ast.SubQuery):
            continue
        inner = source.statement
        if inner.sort and inner.ascending != select.ascending:
            raise RequestError("subqueries must be ordered in the same direction as the query itself")
        if inner.fill is ast.FillKind.NULL and group_by_time(inner.dimensions, now_ns).interval_ns:
            inner = replace(inner, fill=ast.FillKind.NONE)
        _check(inner, now_ns, interval=own or interval)


def _resolve_names(select: ast.Select, schemas: Schemas, now_ns: int) -> ResolvedSelect:
    inner = tuple(
        _resolve_names(source.statement, schemas, now_ns)
        for source in select.sources
        if isinstance(source, ast.SubQuery)
    )
    planner = Planner(schemas, now_ns, [one.planner.schema() for one in inner])
    planner.resolve_names(select)
    return ResolvedSelect(select, planner, inner)


def build_plans(resolved: ResolvedSelect, outer: SelectPlan | None = None) -> NestedPlan:
    """Build the plans of a statement and its subqueries. For a subquery, ``outer`` is the enclosing plan."""
    plan = resolved.planner.build(resolved.select, None if outer is None else OuterScope.of(outer))
    names = resolved.planner.output_names()
    if outer is not None:
        plan, names = _prune_columns(_push_down_limit(plan, outer), names, outer)
    inner = tuple(build_plans(one, plan) for one in resolved.inner)
    return NestedPlan(with_input_times(plan, _column_times(inner)), inner, names)


def _column_times(subqueries: tuple[NestedPlan, ...]) -> dict[str, ValueTime]:
    """Return the moment that each subquery column stands for, if it is an aggregate of calendar buckets."""
    found = {}
    for one in subqueries:
        inputs = _column_times(one.inner)
        for name, column in zip(one.output_names, one.plan.columns, strict=True) if inputs or one.plan.months else ():
            if moment := next(operand_times(one.plan, column.expr, inputs), None):
                found[name] = moment
    return found


def _push_down_limit(plan: SelectPlan, outer: SelectPlan) -> SelectPlan:
    """Push the outer LIMIT down to a raw subquery, so that it reads only the rows of each series that are needed."""
    rows_needed = outer.limit + outer.offset
    if not outer.limit or outer.calls or plan.calls or plan.offset or _is_filtered(outer) or plan.fill == "previous":
        return plan
    return replace(plan, limit=min(plan.limit or rows_needed, rows_needed))


def _is_filtered(plan: SelectPlan) -> bool:
    if plan.parts:
        return True
    return any(m.filter is not None or m.predicate != ["and"] for source in plan.sources for m in source.measurements)


def _prune_columns(plan: SelectPlan, names: tuple[str, ...], outer: SelectPlan) -> tuple[SelectPlan, tuple[str, ...]]:
    """Remove the subquery columns that the outer statement does not read.

    All columns are kept if rows without values affect the result. This is the case if the outer statement is a raw
    query, or if a raw subquery has LIMIT or OFFSET.
    """
    if not outer.calls or (not plan.calls and (plan.limit or plan.offset)):
        return plan, names
    read_names = {ref.name for ref in outer.refs} | {call.ref.name for call in outer.calls}
    for source in outer.sources:
        for measurement in source.measurements:
            read_names.update(measurement.filter_fields)
    column_names = [column.name for column in plan.columns]
    used = [at for at, name in enumerate(names) if name in read_names or column_names[at] in read_names]
    if len(used) == len(names) or not used:
        return plan, names
    call_fields = {call.ref.name for call in outer.calls}
    if not plan.calls and any(_is_tag_column(plan, plan.columns[at].expr) for at in used if names[at] in call_fields):
        return plan, names  # the other columns determine which rows exist
    refs, calls = list[Ref](), list[CallPlan]()

    def renumbered(slot: Slot) -> Slot:
        if slot.kind == "ref":
            return Slot("ref", _index_in(refs, plan.refs[slot.index]))
        return Slot("call", _index_in(calls, plan.calls[slot.index]))

    columns = [OutputColumn(column_names[at], map_slots(plan.columns[at].expr, renumbered)) for at in used]
    if plan.calls and not calls:
        return plan, names
    return replace(plan, columns=columns, refs=refs, calls=calls), tuple(names[at] for at in used)


def _is_tag_column(plan: SelectPlan, expr: Expr) -> bool:
    return isinstance(expr, Slot) and expr.kind == "ref" and plan.refs[expr.index].is_tag


def _index_in(entries: list[_Entry], entry: _Entry) -> int:
    if entry not in entries:
        entries.append(entry)
    return entries.index(entry)
