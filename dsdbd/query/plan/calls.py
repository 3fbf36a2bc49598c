"""Planning of the function calls in a select list, including their arguments and their input and result types."""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.model.field_type import FieldType
from dsdbd.query.functions.aggregates import INPUT_TYPES, result_type
from dsdbd.query.functions.moving_averages import hold_period
from dsdbd.query.functions.selectors import TOP_BOTTOM
from dsdbd.query.functions.transforms import FORECASTS, INDICATORS
from dsdbd.query.logical_plan import CallPlan, Ref, Transform

_SECOND_NS = 1_000_000_000
_NUMBERS = frozenset({FieldType.FLOAT, FieldType.INTEGER})
_FLOAT_TRANSFORMS = INDICATORS | FORECASTS | {"derivative", "non_negative_derivative", "moving_average"}


def add_top_bottom_columns(fields: tuple[ast.Field, ...]) -> tuple[ast.Field, ...]:
    """Add a column for each tag or field that is passed as an extra argument to ``top`` or ``bottom``."""
    if not any(type(field.expr) is ast.Call and field.expr.name in TOP_BOTTOM for field in fields):
        return fields
    columns: list[ast.Field] = []
    for field in fields:
        columns.append(field)
        if isinstance(field.expr, ast.Call) and field.expr.name in TOP_BOTTOM:
            columns += [ast.Field(arg) for arg in field.expr.args[1:-1]]
    return tuple(columns)


def plan_aggregate(
    name: str, ref: Ref, call: ast.Call, transforms: list[Transform], ref_of: Callable[[ast.VarRef], Ref], now_ns: int
) -> CallPlan:
    """Plan an aggregate call. ``now_ns`` is used as the random seed for ``sample``.

    As in InfluxDB 1.x, only the tag arguments of ``top`` and ``bottom`` partition the points; field arguments do not.
    """
    last = call.args[-1] if len(call.args) > 1 else None
    lead = sum(map(lead_of, transforms))
    if name in TOP_BOTTOM:
        assert isinstance(last, ast.IntegerLiteral)
        refs = [ref_of(arg) for arg in call.args[1:-1] if isinstance(arg, ast.VarRef)]
        apart = [one.name if one.is_tag else "" for one in refs]
        return check_input_type(CallPlan(name, ref, float(last.value), transforms, apart, lead=lead))
    arg = 0.0
    if isinstance(last, ast.NumberLiteral | ast.IntegerLiteral):
        arg = float(last.value)
    elif isinstance(last, ast.DurationLiteral):
        arg = float(last.value_ns)
    elif name == "integral":
        arg = float(_SECOND_NS)
    seed = now_ns if name == "sample" else 0
    return check_input_type(CallPlan(name, ref, arg, transforms, seed=seed, lead=lead))


def lead_of(transform: Transform) -> int:
    """Return how many values before the time range a transformation needs to produce its first result."""
    if transform.name in FORECASTS or transform.name == "cumulative_sum":
        return 0
    if transform.name in INDICATORS:
        return hold_period(transform)
    return transform.arg - 1 if transform.name == "moving_average" else 1


def plan_transform(call: ast.Call) -> Transform:
    """Build the ``Transform`` for a transformation call from its name and literal arguments."""
    numbers = [
        arg.value_ns if isinstance(arg, ast.DurationLiteral) else arg.value
        for arg in call.args[1:3]
        if isinstance(arg, ast.DurationLiteral | ast.IntegerLiteral)
    ]
    word = call.args[3] if len(call.args) > 3 else None
    return Transform(
        call.name,
        numbers[0] if numbers else 0,
        numbers[1] if len(numbers) > 1 else -1,
        word.value if isinstance(word, ast.StringLiteral) else "",
    )


def check_input_type(call: CallPlan) -> CallPlan:
    """Return the call unchanged, or raise RequestError if one of its functions does not accept the field's type."""
    function = unsupported_step(call)
    if function:
        accepted = "a float, integer or boolean" if function in ("min", "max") else "a float or integer"
        raise RequestError(f'{function}() requires {accepted} field, but "{call.ref.name}" is a {call.ref.type} field')
    return call


def unsupported_step(call: CallPlan) -> str:
    """Return the name of the first function in a nested call that does not accept its input type, or "" if all do."""
    if call.ref.type in ("unknown", "tag"):
        return ""
    kind = call.ref.field_type
    if call.function != "raw":
        if kind not in INPUT_TYPES[call.function]:
            return call.function
        kind = result_type(call.function, kind)
    if call.transforms and call.transforms[0].name != "elapsed" and kind not in _NUMBERS:
        return call.transforms[0].name
    return ""


def call_type(call: CallPlan) -> FieldType:
    """Return the result type of a call after its transformations."""
    kind = call.ref.field_type if call.function == "raw" else result_type(call.function, call.ref.field_type)
    for transform in call.transforms:
        if transform.name == "elapsed":
            kind = FieldType.INTEGER
        elif transform.name in _FLOAT_TRANSFORMS:
            kind = FieldType.FLOAT
    return kind


def known_call_type(call: CallPlan) -> FieldType | None:
    """Return the result type of a call, or None if it depends on the type of a field that no source has."""
    if call.ref.type != "unknown":
        return call_type(call)
    possible = {
        call_type(msgspec.structs.replace(call, ref=Ref(call.ref.name, kind.value)))
        for kind in (FieldType.FLOAT, FieldType.BOOLEAN)
    }
    return possible.pop() if len(possible) == 1 else None
