"""Gives ``first()`` and ``last()`` the real readings of fields whose estimates other parts of a statement need."""

from __future__ import annotations

from msgspec.structs import replace

from dsdbd.query.logical_plan import Expr, OutputColumn, Ref, SelectPlan, Slot, map_slots, slots_in
from dsdbd.query.plan.subqueries import NestedPlan
from dsdbd.query.summaries.demands import READINGS


def with_readings(nested: NestedPlan) -> NestedPlan:
    """Set ``CallPlan.is_real`` in the plans of a statement, which have their demands, and add the needed columns."""
    return _with_columns(replace(nested, plan=_with_shown_calls(nested.plan)))


def reading_subquery(plan: SelectPlan, inner: NestedPlan) -> SelectPlan:
    """Return a plan that reads the columns that ``with_readings`` has added to one of its subqueries."""

    def chosen(ref: Ref, *, is_real: bool) -> Ref:
        return ref.real if is_real and ref.real.name in inner.output_names else ref

    refs = [chosen(ref, is_real=at in plan.real_refs) for at, ref in enumerate(plan.refs)]
    calls = [replace(call, ref=chosen(call.ref, is_real=call.is_real)) for call in plan.calls]
    return replace(plan, refs=refs, calls=calls)


def _with_shown_calls(plan: SelectPlan) -> SelectPlan:
    """Mark each call that is the only one in a result column, and repeat it if another column computes with it."""
    used = [{slot.index for slot in slots_in(column.expr) if slot.kind == "call"} for column in plan.columns]
    calls, columns = list(plan.calls), list(plan.columns)
    for number, (index,) in ((number, indexes) for number, indexes in enumerate(used) if len(indexes) == 1):
        if (call := plan.calls[index]).function not in READINGS or call.transforms:
            continue
        if any(index in indexes and len(indexes) > 1 for indexes in used):
            expr = map_slots(columns[number].expr, lambda one: Slot("call", len(calls)) if one.kind == "call" else one)
            columns[number] = replace(columns[number], expr=expr)
            calls.append(replace(call, is_real=True))
        else:
            calls[index] = replace(call, is_real=True)
    return replace(plan, calls=calls, columns=columns)


def _with_columns(nested: NestedPlan) -> NestedPlan:
    inner, calls = tuple(map(_with_columns, nested.inner)), list(nested.plan.calls)
    for at, call in enumerate(calls if inner else ()):
        if call.function in READINGS and (call.is_real or not any(_is_input(one, call.ref.name) for one in inner)):
            calls[at], inner = replace(call, is_real=True), tuple(_with_column(one, call.ref) for one in inner)
    return NestedPlan(replace(nested.plan, calls=calls), inner, nested.output_names)


def _is_input(nested: NestedPlan, name: str) -> bool:
    """Return True if a function needs the estimated first or last value of a field in a column of a subquery."""
    plan, expr = nested.plan, _point_column(nested, name)
    for field in () if expr is None else (plan.refs[slot.index].name for slot in slots_in(expr)):
        if plan.demands is not None and plan.demands.computes_with(field, plan.demands.readings.get(field, 0)):
            return True
        if any(_is_input(one, field) for one in nested.inner):
            return True
    return False


def _with_column(nested: NestedPlan, column: Ref) -> NestedPlan:
    """Repeat a column of a subquery on real readings, unless it has no estimates."""
    plan, expr, key = nested.plan, _point_column(nested, column.name), column.real.name
    if expr is None or key in nested.output_names:
        return nested
    refs, inner = list(plan.refs), nested.inner

    def repeated(slot: Slot) -> Slot:
        nonlocal inner
        if (ref := refs[slot.index]).is_tag:
            return slot
        inner = tuple(_with_column(one, ref) for one in inner)
        is_stored = plan.demands is not None and ref.name in plan.demands.readings
        if not (is_stored or any(ref.real.name in one.output_names for one in inner)):
            return slot
        refs.append(ref)
        return Slot("ref", len(refs) - 1)

    columns = [*plan.columns, OutputColumn(key, map_slots(expr, repeated))]
    if not (added := range(len(plan.refs), len(refs))):
        return nested
    plan = replace(plan, columns=columns, refs=refs, real_refs=[*plan.real_refs, *added])
    return NestedPlan(plan, inner, (*nested.output_names, key))


def _point_column(nested: NestedPlan, name: str) -> Expr | None:
    """Return the expression of a subquery's column if the subquery returns points."""
    columns = nested.plan.columns
    names = [*nested.output_names, *(one.name for one in columns)]
    return None if nested.plan.calls or name not in names else columns[names.index(name) % len(columns)].expr
