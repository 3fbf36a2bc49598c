"""Arithmetic operators and mathematical functions."""

from __future__ import annotations

from functools import partial

from dsdbd.sql.postgresql.casts import digits, represent
from dsdbd.sql.postgresql.errors import bad_argument, fail, out_of_range
from dsdbd.sql.postgresql.signatures import Signatures
from dsdbd.sql.postgresql.types import FLOATS, INTEGERS, MAX_FIXED_SCALE, NUMBERS, NUMERIC, Expr, Type, render

_WHOLE = Type("numeric", 0)
_OVERFLOW = out_of_range("value out of range: overflow")
_ZERO = Expr("'0'", NUMERIC, "0")


def define_numbers(table: Signatures) -> None:
    """Register the arithmetic operators and mathematical functions in a signature table."""
    _define_operators(table)
    _define_float_functions(table)
    table.define("abs @(T) T", "abs({0})", (*INTEGERS, *FLOATS))
    table.define("abs @(numeric)", _absolute)
    table.define("mod(T, T) T", "({0} % {1})", INTEGERS)
    table.define("mod(numeric, numeric)", partial(_numeric_operator, "%"))
    table.define("div(numeric, numeric)", lambda *pair: represent(compute("div", *pair), _WHOLE))
    table.define("gcd(T, T) T", "CAST(gcd({0}, {1}) AS {T})", ("int4", "int8"))
    table.define("lcm(T, T) T", "CAST(lcm({0}, {1}) AS {T})", ("int4", "int8"))
    table.define("floor(numeric)", partial(_whole, "floor"))
    table.define("ceil ceiling(numeric)", partial(_whole, "ceil"))
    table.define("sign(numeric)", partial(_whole, "sign"))
    table.define("trunc(numeric)", partial(_whole, "trunc"))
    table.define("round(numeric)", lambda value: represent(value, _WHOLE))
    table.define("round(numeric, int4)", partial(_to_scale, "round"))
    table.define("trunc(numeric, int4)", partial(_to_scale, "trunc"))
    table.define("sqrt(numeric)", partial(compute, "sqrt"))
    table.define("trim_scale(numeric)", partial(compute, "trim_scale"))
    table.define("^ pow power(numeric, numeric)", partial(compute, "^"))
    table.define("exp(numeric)", partial(compute, "exp"))
    table.define("ln(numeric)", partial(compute, "ln"))
    table.define("log log10(numeric)", partial(compute, "log", Expr("'10'", NUMERIC, "10")))
    table.define("log(numeric, numeric)", partial(compute, "log"))
    table.define("pg_size_pretty(T) text", "postgres_size_text(CAST({0} AS VARCHAR))", ("int8",))
    table.define(
        "pg_size_pretty(numeric)",
        lambda size: Expr(f"postgres_size_text({size.sql if size.type == NUMERIC else digits(size)})", Type("text")),
    )
    table.define("width_bucket(numeric, numeric, numeric, int4)", _numeric_bucket)


def _define_operators(table: Signatures) -> None:
    for left in INTEGERS:
        for right in INTEGERS:
            result = Type(max(left, right))
            for operator, spelling in (("+", "+"), ("-", "-"), ("*", "*"), ("/", "//")):
                table.define(f"{operator}({left}, {right})", partial(_integer_operator, spelling, result))
    for operator in "+-*/":
        for left in FLOATS:
            table.define(f"{operator}({left}, T)", partial(_float_operator, operator), FLOATS)
    for operator in "+-*/%":
        table.define(f"{operator}(numeric, numeric)", partial(_numeric_operator, operator))
    for operator in "%&|":
        table.define(f"{operator}(T, T) T", f"CAST({{0}} {operator} {{1}} AS {{T}})", INTEGERS)
    table.define("#(T, T) T", "CAST(xor({0}, {1}) AS {T})", INTEGERS)
    table.define("~(T) T", "(~ {0})", INTEGERS)
    for kind, bits in (("int4", 32), ("int8", 64)):
        # DuckDB fails if a left shift overflows. PostgreSQL, like the CPU, ignores the high bits of the count.
        table.define("<<(T, int4) T", f"CAST({{0}} << ({{1}} & {bits - 1}) AS {{T}})", (kind,))
        table.define(">>(T, int4) T", f"CAST({{0}} >> ({{1}} & {bits - 1}) AS {{T}})", (kind,))
    table.define("+(T)", lambda value: value, NUMBERS)
    table.define("-(T) T", "(- {0})", (*INTEGERS, *FLOATS))
    table.define("-(numeric)", _negative)


def _define_float_functions(table: Signatures) -> None:
    for name in ("floor", "ceil", "trunc", "sqrt", "cbrt", "ln", "log10", "degrees", "radians"):
        table.define(f"{name}(float8) float8", f"{name}({{0}})")
    for name in ("sin", "cos", "tan", "asin", "acos", "atan", "tanh", "asinh", "sinh", "cosh"):
        table.define(f"{name}(float8) float8", f"{name}({{0}})")
    table.define("ceiling(float8) float8", "ceil({0})")
    table.define("log(float8) float8", "log10({0})")
    table.define("|/(float8) float8", "sqrt({0})")
    table.define("atan2(float8, float8) float8", "atan2({0}, {1})")
    table.define(
        "round(float8) float8", "CASE WHEN abs({0} - trunc({0})) = 0.5 THEN 2 * round({0} / 2) ELSE round({0}) END"
    )
    table.define("sign(float8) float8", "CAST(sign({0}) AS DOUBLE)")
    table.define("pi() float8", "pi()")
    table.define("random() float8", "random()")
    failure = fail(out_of_range("value out of range, or not a real number"), "DOUBLE")
    table.define(
        "exp(float8) float8", f"CASE WHEN isinf(exp({{0}})) OR exp({{0}}) = 0 THEN {failure} ELSE exp({{0}}) END"
    )
    power = f"CASE WHEN NOT isfinite(pow({{0}}, {{1}})) THEN {failure} ELSE pow({{0}}, {{1}}) END"
    table.define("^ pow power(float8, float8) float8", power)
    bad_bounds = fail(
        bad_argument("width_bucket requires distinct lower and upper bounds and a positive count"), "INTEGER"
    )
    table.define(
        "width_bucket(float8, float8, float8, int4) int4",
        f"CASE WHEN {{0}} + {{1}} + {{2}} + {{3}} IS NULL THEN NULL WHEN {{3}} <= 0 OR {{1}} = {{2}} THEN {bad_bounds} "
        "WHEN CASE WHEN {1} < {2} THEN {0} < {1} ELSE {0} > {1} END THEN 0 "
        "WHEN CASE WHEN {1} < {2} THEN {0} >= {2} ELSE {0} <= {2} END THEN {3} + 1 "
        "ELSE CAST(trunc({3} * ({0} - {1}) / ({2} - {1}) + 1) AS INTEGER) END",
    )


def _integer_operator(operator: str, result: Type, left: Expr, right: Expr) -> Expr:
    # DuckDB gives an integer constant the type of the other operand, which may be too small.
    first = f"CAST({left} AS {result.duckdb})" if left.type.name == "int2" else left.sql
    second = f"CAST({right} AS {result.duckdb})" if right.type.name == "int2" else right.sql
    return Expr(f"({first} {operator} {second})", result)


def _float_operator(operator: str, left: Expr, right: Expr) -> Expr:
    result = Type(max(left.type.name, right.type.name))
    # Check the divisor separately, because dividing by infinity would hide its overflow.
    operands = [left.unchecked or left.sql, right.sql if operator == "/" else right.unchecked or right.sql]
    plain = Expr(f"({operands[0]} {operator} {operands[1]})", result)
    if {left.literal, right.literal} & {"inf", "-inf"}:
        return plain
    checked = render(f"CASE WHEN isinf({{0}}) THEN {fail(_OVERFLOW, result.duckdb)} ELSE {{0}} END", plain)
    return Expr(checked, result, unchecked=plain.sql)


def compute(operation: str, left: Expr, right: Expr = _ZERO) -> Expr:
    """Return a DuckDB expression that performs a ``numeric`` operation in Python, by calling ``numeric.compute``."""
    return Expr(f"postgres_numeric('{operation}', {digits(left)}, {digits(right)})", NUMERIC)


def _numeric_operator(operator: str, left: Expr, right: Expr) -> Expr:
    scales = left.type.scale, right.type.scale
    if operator == "/":
        return _quotient(left, right)
    if scales[0] is None or scales[1] is None:
        return compute(operator, left, right)
    result = Type("numeric", scales[0] + scales[1] if operator == "*" else max(scales[0], scales[1]))
    if (result.scale or 0) > MAX_FIXED_SCALE:
        return compute(operator, left, right)
    if operator == "%":  # DuckDB would compute it in floating point
        return represent(compute("%", left, right), result)
    return Expr(f"({left} {operator} {right})", result)


def _quotient(left: Expr, right: Expr) -> Expr:
    """Divide ``numeric`` values, with a fast path for ``floor(x / constant)``.

    Clients use that form to compute buckets. The fast path is exact, because a quotient of integers below 1e15 is never
    close enough to an integer for rounding to change its floor.
    """
    quotient = compute("/", left, right)
    if left.type.scale is None or right.type.scale is None or not 0 < float(right.literal or 0) < 10**8:
        return quotient
    if left.as_floor and left.as_double and right.type.scale == 0:  # the form that aggregate pushdown recognizes
        return Expr(quotient.sql, NUMERIC, as_floor=f"({left.as_double} / {right.literal})")
    scale = max(left.type.scale, right.type.scale)
    if scale > 6 or len(left.sql) > 400 or left.is_volatile:
        return quotient
    dividend, divisor = (f"CAST(CAST({one} * {10**scale} AS BIGINT) AS DOUBLE)" for one in (left, right))
    fast, slow = f"CAST(floor({dividend} / {divisor}) AS {_WHOLE.duckdb})", _whole("floor", quotient)
    return Expr(
        quotient.sql, NUMERIC, as_floor=f"CASE WHEN abs({left}) < {10 ** (15 - scale)} THEN {fast} ELSE {slow} END"
    )


def _negative(value: Expr) -> Expr:
    return compute("-", _ZERO, value) if value.type == NUMERIC else Expr(f"(- {value})", value.type)


def _absolute(value: Expr) -> Expr:
    return compute("abs", value) if value.type == NUMERIC else Expr(f"abs({value})", value.type)


def _whole(function: str, value: Expr) -> Expr:
    if function == "floor" and value.as_floor:
        floor = f"floor({value.as_floor})"
        return Expr(f"CAST({floor} AS {_WHOLE.duckdb})", _WHOLE, as_double=f"CAST({floor} AS DOUBLE)")
    if value.type == NUMERIC:
        return represent(compute(function, value), _WHOLE)
    return Expr(f"CAST({function}({value}) AS {_WHOLE.duckdb})", _WHOLE)


def _to_scale(function: str, value: Expr, scale: Expr) -> Expr:
    general = Expr(f"postgres_numeric('{function}', {digits(value)}, CAST({scale} AS VARCHAR))", NUMERIC)
    if scale.literal is None or int(scale.literal) > MAX_FIXED_SCALE:
        return general
    places = int(scale.literal)
    return represent(value if function == "round" and places >= 0 else general, Type("numeric", max(places, 0)))


def _numeric_bucket(value: Expr, low: Expr, high: Expr, count: Expr) -> Expr:
    buckets = Expr(f"CAST({count} AS VARCHAR)", NUMERIC)
    position = compute("/", compute("*", compute("-", value, low), buckets), compute("-", high, low))
    failure = fail(bad_argument("width_bucket requires a positive count"), "INTEGER")
    template = (
        f"CASE WHEN {{0}} IS NULL THEN NULL WHEN {{1}} <= 0 THEN {failure} "
        "ELSE CAST(least(greatest({0} + 1, 0), {1} + 1) AS INTEGER) END"
    )
    return Expr(render(template, _whole("floor", position), count), Type("int4"))
