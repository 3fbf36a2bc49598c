"""Aggregate and window functions, including DSDB's ``first``, ``last``, ``arg_min``, ``arg_max`` and ``fill``."""

from __future__ import annotations

import re
from collections.abc import Sequence

import msgspec

from dsdbd.sql.postgresql import casts
from dsdbd.sql.postgresql.errors import bad_argument, unsupported
from dsdbd.sql.postgresql.numbers import compute
from dsdbd.sql.postgresql.types import (
    BOOL,
    FLOAT8,
    FLOATS,
    INT4,
    INT8,
    INTEGERS,
    INTERVAL,
    NUMBERS,
    NUMERIC,
    STRINGS,
    TEXT,
    UNKNOWN,
    Expr,
    Type,
    render,
)

_STATISTICS = {name: name for name in ("stddev_samp", "stddev_pop", "var_samp", "var_pop")}
_STATISTICS |= {"stddev": "stddev_samp", "variance": "var_samp"}
_REGRESSIONS = frozenset(
    (
        *("corr", "covar_pop", "covar_samp", "regr_avgx", "regr_avgy", "regr_count", "regr_intercept", "regr_r2"),
        *("regr_slope", "regr_sxx", "regr_sxy", "regr_syy"),
    )
)
_COMMENT = re.compile(rb"/\*(\w+)\*/\Z")
_MAX_COMMENT_BYTES = 32
_BY_TIME = {"first": "arg_min", "last": "arg_max", "arg_min": "arg_min", "arg_max": "arg_max"}
_RANKS = {"row_number": INT8, "rank": INT8, "dense_rank": INT8, "percent_rank": FLOAT8, "cume_dist": FLOAT8}
WINDOW_FUNCTIONS = frozenset((*_RANKS, "ntile", "lag", "lead", "first_value", "last_value", "nth_value", "fill"))
AGGREGATES = frozenset(
    (
        *("count", "sum", "avg", "min", "max", "bool_and", "bool_or", "every", "bit_and", "bit_or", "bit_xor"),
        *("string_agg", "array_agg", "percentile_cont", "percentile_disc", "mode"),
        *_STATISTICS,
        *_REGRESSIONS,
        *_BY_TIME,
    )
)


class Call(msgspec.Struct, frozen=True):
    """The clauses of an aggregate call.

    ``order`` is the ORDER BY clause, and ``suffix`` holds the FILTER and OVER clauses. ``name`` is the function that
    the user has written, which ``written_name`` can recover from the translation.
    """

    name: str
    is_distinct: bool
    order: str
    suffix: str

    def of(self, function: str, *arguments: object) -> str:
        """Return the SQL that calls a DuckDB aggregate with this call's DISTINCT, ORDER BY, FILTER and OVER."""
        listed, comment = ", ".join(map(format, arguments)), f"/*{self.name}*/" * (function != self.name)
        return f"{comment}{function}({'DISTINCT ' * self.is_distinct}{listed}{self.order}){self.suffix}"


def written_name(text: bytes, start: int) -> str:
    """Return the user's name for the call at an offset of a translation, or "" if the translation has kept it."""
    if start >= len(text):  # A call that the parser generates, as for INTERVAL 1 DAY, has no offset.
        return ""
    found = _COMMENT.search(text, max(start - _MAX_COMMENT_BYTES, 0), start)
    return found[1].decode() if found else ""


def _no_overload(name: str, arguments: Sequence[Expr]) -> Exception:
    return unsupported(f"the function {name}({', '.join(argument.type.name for argument in arguments)})")


def aggregate(name: str, arguments: Sequence[Expr], call: Call) -> Expr:
    """Translate an aggregate without WITHIN GROUP."""
    if name in _REGRESSIONS and len(arguments) == 2:
        return _regression(name, arguments, call)
    values = [casts.resolved(argument) for argument in arguments]
    if call.is_distinct and name != "count" and any(map(casts.needs_key, values)):
        raise unsupported(f"{name}(DISTINCT) of numeric values that differ in scale", "Round them to a fixed scale.")
    match name, values:
        case "count", []:
            return Expr(call.of("count", "*"), INT8)
        case "count", [value]:
            return Expr(call.of("count", casts.sort_key(value) if call.is_distinct else value), INT8)
        case (("min" | "max"), [value]) if value.type == NUMERIC:
            return _of_numerics(name, value, call)
        case (("min" | "max"), [value]) if value.type != BOOL:
            return Expr(call.of(name, casts.sort_key(value)), TEXT if value.type.name in STRINGS else value.type)
        case (("sum" | "avg"), [value]) if value.type.name in (*NUMBERS, "interval"):
            return _sum(value, call) if name == "sum" else _average(value, call)
        case _, [value] if name in _STATISTICS and value.type.name in FLOATS:
            return Expr(call.of(_STATISTICS[name], casts.cast(value, FLOAT8)), FLOAT8)
        case _, [value] if name in _STATISTICS and value.type.name in NUMBERS:
            return _of_numerics(name, casts.cast(value, NUMERIC), call)
        case (("bool_and" | "bool_or" | "every"), [value]) if value.type == BOOL:
            return Expr(call.of("bool_or" if name == "bool_or" else "bool_and", value), BOOL)
        case (("bit_and" | "bit_or" | "bit_xor"), [value]) if value.type.name in INTEGERS:
            return Expr(call.of(name, value), value.type)
        case "string_agg", [value, separator] if value.type.name in STRINGS:
            return Expr(call.of(name, value, f"coalesce({casts.cast(separator, TEXT)}, '')"), TEXT)
        case "array_agg", [value]:
            return Expr(call.of(name, value), value.type.array)
        case _, [value, time] if name in _BY_TIME:
            return Expr(call.of(_BY_TIME[name], value, casts.sort_key(time)), value.type)
        case (("min_by" | "max_by"), [value, time]):
            return Expr(call.of(name, value, casts.sort_key(time)), value.type)
        case (("first" | "last"), [_]):
            raise unsupported(f"{name}() with one argument in this context", f"Use {name}(value, time).")
    raise _no_overload(name, arguments)


def _of_numerics(name: str, value: Expr, call: Call) -> Expr:
    values = call.of("list", casts.digits(value))
    return Expr(f"postgres_numeric_aggregate('{_STATISTICS.get(name, name)}', {values})", NUMERIC)


def _sum(value: Expr, call: Call) -> Expr:
    if value.type == NUMERIC:
        return _of_numerics("sum", value, call)
    if value.type == INTERVAL:
        if call.is_distinct:
            raise unsupported("DISTINCT in the sum or average of intervals")
        units = {"year": "to_years", "month": "to_months", "day": "to_days", "hour": "to_hours", "minute": "to_minutes"}
        parts = [
            f"{function}(CAST({call.of('sum', f'''date_part('{unit}', {value})''')} AS BIGINT))"
            for unit, function in (units | {"microsecond": "to_microseconds"}).items()
        ]
        return Expr(f"({' + '.join(parts)})", INTERVAL)
    if value.type.name == "float4":
        raise unsupported("the sum of real values, which depends on the order of the rows", "Cast them to float8.")
    result = {"int2": INT8, "int4": INT8, "int8": Type("numeric", 0)}.get(value.type.name)
    total = call.of("sum", value)
    return Expr(total, value.type) if result is None else Expr(f"CAST({total} AS {result.duckdb})", result)


def _average(value: Expr, call: Call) -> Expr:
    if value.type.name in FLOATS:
        return Expr(call.of("avg", casts.cast(value, FLOAT8)), FLOAT8)
    if value.type == NUMERIC:
        return _of_numerics("avg", value, call)
    count = call.of("count", value)
    if value.type == INTERVAL:
        return Expr(f"postgres_interval('/', {casts.exportable(_sum(value, call))}, {count})", INTERVAL)
    total, divisor = (Expr(f"CAST({one} AS VARCHAR)", NUMERIC) for one in (call.of("sum", value), count))
    return compute("/", total, divisor)


def _regression(name: str, arguments: Sequence[Expr], call: Call) -> Expr:
    if not all(casts.is_implicit(argument.type.name, "float8") for argument in arguments):
        raise _no_overload(name, arguments)
    sql = call.of(name, *(casts.cast(argument, FLOAT8) for argument in arguments))
    if name == "regr_count":
        return Expr(f"CAST({sql} AS BIGINT)", INT8)
    # If a variance is zero, DuckDB returns NaN and PostgreSQL returns NULL.
    return Expr(f"nullif({sql}, CAST('nan' AS DOUBLE))", FLOAT8)


def ordered_set(name: str, arguments: Sequence[Expr], value: Expr, call: Call, *, is_descending: bool) -> Expr:
    """Translate an aggregate with WITHIN GROUP (ORDER BY value)."""
    value = casts.resolved(value)
    if name == "percentile_cont" and value.type.name in NUMBERS:
        value = casts.cast(value, FLOAT8)
    if casts.needs_key(value) and name != "percentile_disc":
        raise unsupported(f"{name}() of numeric values that differ in scale", "Cast them to float8.")
    direction = "DESC" if is_descending else "ASC"
    ordered = Expr(f"list_sort({call.of('list', value)}, '{direction}', 'NULLS LAST')", value.type.array)
    if casts.needs_key(value):
        by_key = msgspec.structs.replace(call, order=f" ORDER BY {casts.sort_key(value)} {direction} NULLS LAST")
        ordered = Expr(by_key.of("list", value), value.type.array)
    if name == "mode" and not arguments:
        # If several values are equally frequent, DuckDB returns the first that it sees.
        return Expr(f"list_mode({ordered})", value.type)
    if name not in ("percentile_cont", "percentile_disc") or len(arguments) != 1:
        raise _no_overload(name, arguments)
    if name == "percentile_cont" and value.type not in (FLOAT8, INTERVAL):
        raise _no_overload(name, [value])
    (fractions,) = arguments
    if not fractions.type.is_array:
        result = _percentile(name, casts.cast(fractions, FLOAT8), value.type)
        return Expr(f"list_transform([{ordered}], lambda sorted: {result})[1]", value.type)
    if fractions.items is None:
        pick = _percentile(name, Expr("fraction", FLOAT8), value.type)
        picks = f"list_transform({casts.cast(fractions, FLOAT8.array)}, lambda fraction: {pick})"
    else:
        picks = f"[{', '.join(_percentile(name, casts.cast(one, FLOAT8), value.type) for one in fractions.items)}]"
    result = f"CASE WHEN list_count(sorted) > 0 THEN {picks} END"
    return Expr(f"list_transform([{ordered}], lambda sorted: {result})[1]", value.type.array)


def _percentile(name: str, fraction: Expr, kind: Type) -> str:
    """Return SQL that computes a percentile as PostgreSQL does.

    ``sorted`` is a DuckDB list that is sorted with NULLs last.
    """
    if fraction.literal is not None and not 0 <= float(fraction.literal) <= 1:
        raise bad_argument(f"percentile value {fraction.literal} is not between 0 and 1")
    if name == "percentile_disc":
        return render("sorted[CAST(ceil({0} * list_count(sorted)) AS BIGINT) + CAST({0} = 0 AS INTEGER)]", fraction)
    position = f"({fraction} * (list_count(sorted) - 1))"
    low, high = (f"sorted[CAST({function}({position}) AS BIGINT) + 1]" for function in ("floor", "ceil"))
    if kind == INTERVAL:
        distance = casts.exportable(Expr(f"({high} - {low})", INTERVAL))
        return f"({low} + postgres_interval('*', {distance}, {position} - floor({position})))"
    return f"({low} + ({position} - floor({position})) * ({high} - {low}))"


def window_function(name: str, arguments: Sequence[Expr], call: Call) -> Expr:
    """Translate a function that can only be called with OVER."""
    match name, arguments:
        case _, [] if name in _RANKS:
            return Expr(call.of(name), _RANKS[name])
        case "ntile", [count]:
            return Expr(f"CAST({call.of(name, casts.cast(count, INT4))} AS INTEGER)", INT4)
        case (("first_value" | "last_value" | "lag" | "lead"), [value]) if value.type != UNKNOWN:
            return Expr(call.of(name, value), value.type)
        case "fill", [value] if value.type.name in NUMBERS:
            return Expr(call.of(name, casts.cast(value, FLOAT8)), FLOAT8)
        case (("lag" | "lead" | "nth_value"), [value, offset]) if value.type != UNKNOWN:
            return Expr(call.of(name, value, casts.cast(offset, INT4)), value.type)
        case (("lag" | "lead"), [value, offset, default]):
            value, default = casts.unify([value, default])
            return Expr(call.of(name, value, casts.cast(offset, INT4), default), value.type)
    raise _no_overload(name, arguments)
