"""Decides which moment of a month or a year an aggregate stands for, so that a rate uses the right elapsed time."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from msgspec.structs import replace

from dsdbd.query.calendar_buckets import ValueTime
from dsdbd.query.functions.aggregates import KEEP_POINT_TIMES
from dsdbd.query.logical_plan import CallPlan, Expr, SelectPlan, slots_in

_POSITIONS = {"first": (0.0, 0.0), "last": (1.0, 1.0), "min": (0.0, 1.0), "max": (1.0, 0.0)}
_MIDDLE = (0.5, 0.5)


def value_time(plan: SelectPlan, call: CallPlan, transforms: int) -> ValueTime | None:
    """Return the moment of a call's values after the given number of transformations, or None for their timestamps."""
    found = call.input_time
    if call.function != "raw" and call.function in KEEP_POINT_TIMES:
        return None
    if call.function != "raw" and (found is None or found.calendar != plan.calendar):
        if not plan.months:
            return None
        rising, falling = _POSITIONS.get(call.function, _MIDDLE)
        if call.function == "percentile":
            rising, falling = call.arg / 100, 1 - call.arg / 100
        found = ValueTime(plan.calendar, rising, falling, *plan.call_range(call))
    if found is not None and any(one.name == "cumulative_sum" for one in call.transforms[:transforms]):
        return replace(found, rising=float(plan.ascending), falling=float(plan.ascending))
    return found


def with_input_times(plan: SelectPlan, inputs: Mapping[str, ValueTime]) -> SelectPlan:
    """Return the plan with the moments of the subquery columns that its calls read."""
    if not inputs:
        return plan
    return replace(plan, calls=[replace(call, input_time=inputs.get(call.ref.name)) for call in plan.calls])


def operand_times(plan: SelectPlan, expr: Expr, inputs: Mapping[str, ValueTime]) -> Iterator[ValueTime | None]:
    """Yield the moment of each operand of a result column."""
    for slot in slots_in(expr):
        if slot.kind == "ref":
            yield inputs.get(plan.refs[slot.index].name)
        else:
            yield value_time(plan, plan.calls[slot.index], len(plan.calls[slot.index].transforms))
