"""Passes the real readings of fields through subqueries, next to their estimates, for ``first()`` and ``last()``."""

from __future__ import annotations

from msgspec.structs import replace

from dsdbd.query.logical_plan import Expr, MathCall, Op, OutputColumn, Ref, SelectPlan, Slot
from dsdbd.query.plan.subqueries import NestedPlan
from dsdbd.query.summaries.demands import READINGS


def with_readings(nested: NestedPlan) -> NestedPlan:
    """Add a column of real readings to the subqueries for each call of ``first`` or ``last``, given their demands."""
    inner = tuple(map(with_readings, nested.inner))
    for name in dict.fromkeys(call.ref.name for call in nested.plan.calls if call.function in READINGS):
        inner = tuple(_with_column(one, name) for one in inner)
    return replace(nested, inner=inner)


def reading_subquery(plan: SelectPlan, inner: NestedPlan) -> SelectPlan:
    """Return a plan that reads the columns that ``with_readings`` has added to one of its subqueries."""

    def chosen(ref: Ref, *, is_real: bool) -> Ref:
        return ref.real if is_real and ref.real.name in inner.output_names else ref

    refs = [chosen(ref, is_real=at in plan.real_refs) for at, ref in enumerate(plan.refs)]
    calls = [replace(call, ref=chosen(call.ref, is_real=call.function in READINGS)) for call in plan.calls]
    return replace(plan, refs=refs, calls=calls)


def _with_column(nested: NestedPlan, name: str) -> NestedPlan:
    """Repeat a column of a subquery on real readings. Return the same object if the column has no estimates."""
    plan, key = nested.plan, Ref(name, "").real.name
    names = [*nested.output_names, *(one.name for one in plan.columns)]
    if plan.calls or name not in names or key in names:
        return nested
    refs, inner = list(plan.refs), nested.inner

    def repeated(expr: Expr) -> Expr:
        nonlocal inner
        match expr:
            case Slot("ref", index) if not refs[index].is_tag:
                ref = refs[index]
                inner = tuple(_with_column(one, ref.name) for one in inner)
                is_stored = plan.demands is not None and ref.name in plan.demands.readings
                if is_stored or any(ref.real.name in one.output_names for one in inner):
                    refs.append(ref)
                    return Slot("ref", len(refs) - 1)
            case Op(operator, lhs, rhs):
                return Op(operator, repeated(lhs), repeated(rhs))
            case MathCall(function, arguments):
                return MathCall(function, list(map(repeated, arguments)))
        return expr

    column = OutputColumn(key, repeated(plan.columns[names.index(name) % len(plan.columns)].expr))
    if not (added := range(len(plan.refs), len(refs))):
        return nested
    plan = replace(plan, columns=[*plan.columns, column], refs=refs, real_refs=[*plan.real_refs, *added])
    return NestedPlan(plan, inner, (*nested.output_names, key))
