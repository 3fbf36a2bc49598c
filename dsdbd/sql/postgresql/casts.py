"""Constants, casts, and PostgreSQL's rules for implicit conversions."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta

from dsdbd.sql.catalog.names import string_literal
from dsdbd.sql.interface import SqlError
from dsdbd.sql.literals.arrays import array_items
from dsdbd.sql.postgresql import values
from dsdbd.sql.postgresql.errors import fail, out_of_range, unsupported
from dsdbd.sql.postgresql.types import (
    DATETIMES,
    FLOAT8,
    FLOATS,
    INTEGERS,
    MAX_FIXED_SCALE,
    NULL,
    NUMBERS,
    NUMERIC,
    STRINGS,
    TEXT,
    UNKNOWN,
    Expr,
    Type,
    render,
)

_MAX_FIXED_DIGITS = 28
_RELATIVE = {"now": 0, "today": 0, "tomorrow": 1, "yesterday": -1}
_PLAIN_CASTS = {
    *((source, target) for source in (*INTEGERS, *FLOATS) for target in (*INTEGERS, "float8")),
    *((source, "float4") for source in INTEGERS),
    *((source, target) for source in DATETIMES for target in DATETIMES),
    ("timestamp", "time"),
    ("int4", "bool"),
    ("bool", "int4"),
}


def string(value: str) -> Expr:
    """Return a constant expression of type text."""
    return Expr(string_literal(value), TEXT, value)


def now() -> Expr:
    """Return an expression for the start time of the transaction."""
    start_us = values.CONTEXT.get().transaction_start_us
    start = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(microseconds=start_us)
    return Expr(f"CAST('{start}' AS TIMESTAMPTZ)" if start_us else "now()", Type("timestamptz"))


def today(days_later: int = 0) -> Expr:
    """Return the date on which the transaction started, or a date relative to it."""
    date = f"CAST({now()} AS DATE)" if values.CONTEXT.get().transaction_start_us else "current_date"
    return Expr(f"({date} + {days_later})" if days_later else date, Type("date"))


def constant(text: str, target: Type) -> Expr:
    """Parse a string into a typed constant as PostgreSQL does."""
    if target.is_array:
        try:
            items = list(array_items(text.strip()))
        except ValueError:
            raise unsupported(
                f"the array {string_literal(text[:100])}", "It must be a valid array with one dimension."
            ) from None
        return array([NULL if item is None else constant(item, target.element) for item in items], target.element)
    if target.name in (*STRINGS, "unknown"):
        return Expr(string_literal(text), target, text)
    if target.name in DATETIMES and (word := text.strip().lower()) in _RELATIVE:
        return cast(now() if word == "now" else today(_RELATIVE[word]), target)
    value = values.canonical(target.name, text)
    if target.name == "numeric":
        scale = len(value.partition(".")[2])
        if scale > MAX_FIXED_SCALE or len(value) > _MAX_FIXED_DIGITS:
            return Expr(string_literal(value), NUMERIC, value)
        target = Type("numeric", scale)
    if target.name == "bool" or (target.name == "int4" and not value.startswith("-")):
        return Expr(value, target, value)
    return Expr(f"CAST({string_literal(value)} AS {target.duckdb})", target, value)


def array(items: Sequence[Expr], element: Type | None = None) -> Expr:
    """Return an array of expressions, cast to ``element`` if it is given and otherwise to their common type."""
    converted = unify(items if element is None else [cast(item, element) for item in items])
    kind = (converted[0].type if converted else element or TEXT).array
    return Expr(f"CAST([{', '.join(item.sql for item in converted)}] AS {kind.duckdb})", kind, items=tuple(converted))


def is_implicit(source: str, target: str) -> bool:
    """Return whether PostgreSQL converts between two types without an explicit cast."""
    if source in (target, "unknown") or (source in STRINGS and target in STRINGS):
        return True
    if source.endswith("[]") and target.endswith("[]"):
        return is_implicit(source[:-2], target[:-2])
    chain = next((chain for chain in (NUMBERS, DATETIMES, ("time", "interval")) if source in chain), ())
    return target in chain and chain.index(source) < chain.index(target)


def common_type(exprs: Sequence[Expr]) -> Type:
    """Return the common type of the branches of CASE, COALESCE, UNION and the like, ignoring numeric scale."""
    found = "unknown"
    for name in (expr.type.name for expr in exprs if expr.type != UNKNOWN):
        if found != "unknown" and is_implicit(name, found):
            continue
        if not is_implicit(found, name):
            raise SqlError(f"types {found} and {name} cannot be matched\nAdd an explicit cast.", "Mismatch Type")
        found = name
    return TEXT if found == "unknown" else Type(found)


def unify(exprs: Sequence[Expr]) -> list[Expr]:
    """Cast expressions to their common type. ``numeric`` values also get the same DuckDB representation and scale."""
    target = common_type(exprs)
    converted = [cast(expr, target) for expr in exprs]
    if target.element.name != "numeric":
        return converted
    scales = {expr.type.scale for expr in converted if not _is_null(expr)}
    return [represent(expr, Type(target.name, next(iter(scales)) if len(scales) == 1 else None)) for expr in converted]


def _is_null(expr: Expr) -> bool:
    return expr.sql.startswith("CAST(NULL AS ") or expr.sql == "NULL"


def represent(expr: Expr, target: Type) -> Expr:
    """Convert a ``numeric`` value between its DuckDB representations: a fixed-scale DECIMAL or a decimal string.

    Converting to a smaller fixed scale rounds half away from zero.
    """
    if expr.type == target:
        return expr
    if target == NUMERIC and expr.literal is not None:
        return Expr(string_literal(expr.literal), target, expr.literal)
    operand = "NULL" if _is_null(expr) else expr.as_digits or expr.sql
    return Expr(f"CAST({operand} AS {target.duckdb})", target)


def digits(expr: Expr) -> str:
    """Return SQL for a ``numeric`` value as a decimal string, which may have an exponent."""
    return expr.as_digits or represent(expr, NUMERIC).sql


def sort_key(expr: Expr) -> str:
    """Return SQL that makes DuckDB compare, sort and group the values of ``expr`` as PostgreSQL would."""
    if expr.type == NUMERIC:
        return f"postgres_numeric_key({digits(expr)})"
    if expr.type == NUMERIC.array:
        raise unsupported("comparing numeric arrays whose elements differ in scale", "Cast them to float8[].")
    return expr.sql


def needs_key(expr: Expr) -> bool:
    """Return True if an expression needs a sort key because DuckDB cannot compare its values directly."""
    return expr.type.element == NUMERIC


def exportable(expr: Expr) -> Expr:
    """Prepare an expression whose values leave DuckDB as Arrow, in a result column or for a Python function.

    Intervals get a range check, because Arrow stores their time part as 64-bit nanoseconds.
    """
    if expr.type.name != "interval":
        return resolved(expr)
    failure = fail(
        out_of_range("the time part of an interval exceeds 292 years; use days instead of hours"), "INTERVAL"
    )
    return Expr(
        render(f"CASE WHEN abs(date_part('hour', {{0}})) > 2562046 THEN {failure} ELSE {{0}} END", expr), expr.type
    )


def resolved(expr: Expr) -> Expr:
    """Give the type text to a string constant, NULL or parameter whose type is still unknown."""
    return cast(expr, TEXT) if expr.type == UNKNOWN else expr


def cast(expr: Expr, target: Type) -> Expr:
    """Cast an expression. A cast to ``numeric`` keeps the scale of the source."""
    source = expr.type
    if source.name == target.name:
        return expr
    if source == UNKNOWN:
        return _from_unknown(expr, target)
    if source.is_array and target.is_array:
        return _array_cast(expr, target)
    if target.name in STRINGS:
        text = expr.sql if source.name in STRINGS else to_text(expr)
        return Expr(text, target, expr.literal if source.name in STRINGS else None)
    if expr.literal is not None and (
        source.name in STRINGS or (source.name in (*INTEGERS, "numeric") and target.name in ("numeric", *FLOATS))
    ):
        return constant(expr.literal, target)
    if source.name in STRINGS and not target.is_array:
        context = values.CONTEXT.get()
        arguments = (
            f"'{target.name}', {expr}, {string_literal(context.time_zone)}, {string_literal(context.date_style)}"
        )
        return Expr(f"CAST(postgres_input({arguments}) AS {target.duckdb})", target)
    if "numeric" in (source.name, target.name) and source.name in NUMBERS and target.name in NUMBERS:
        return _to_numeric(expr) if target.name == "numeric" else _from_numeric(expr, target)
    return _other_cast(expr, target)


def _from_unknown(expr: Expr, target: Type) -> Expr:
    if expr.literal is not None:
        return constant(expr.literal, target)
    if expr.parameter is None:
        return Expr(f"CAST(NULL AS {target.duckdb})", target)
    if expr.parameter.type == UNKNOWN:
        expr.parameter.type = Type(target.name)
    return cast(parameter_value(expr.parameter.number, expr.parameter.type), target)


def parameter_value(number: int, kind: Type) -> Expr:
    """Return the DuckDB expression for a ``$n`` parameter whose type is known."""
    sql = f"CAST(${number} AS {kind.duckdb})"
    return _from_digits(sql) if kind == NUMERIC else Expr(sql, kind)


def _array_cast(expr: Expr, target: Type) -> Expr:
    if expr.items is not None:
        return array(expr.items, target.element)
    element = cast(Expr("element", expr.type.element), target.element)
    sql = expr.sql if element.sql == "element" else f"list_transform({expr}, lambda element: {element})"
    return Expr(sql, element.type.array)


def _from_digits(sql: str) -> Expr:
    return Expr(f"postgres_numeric('+', {sql}, '0')", NUMERIC, as_digits=sql)


def _to_numeric(expr: Expr) -> Expr:
    if expr.type.name in INTEGERS:
        return Expr(f"CAST({expr} AS DECIMAL(38,0))", Type("numeric", 0), as_double=f"CAST({expr} AS DOUBLE)")
    # PostgreSQL keeps only as many digits as the floating-point type is guaranteed to preserve.
    return _from_digits(f"printf('%.{15 if expr.type == FLOAT8 else 6}g', {expr})")


def _from_numeric(expr: Expr, target: Type) -> Expr:
    if target.name in INTEGERS:
        return Expr(f"CAST({represent(expr, Type('numeric', 0))} AS {target.duckdb})", target)
    if target == FLOAT8 and expr.as_double:
        return Expr(expr.as_double, target, is_whole=expr.type.scale == 0)
    # DuckDB's direct cast from DECIMAL does not always return the nearest floating-point number.
    return Expr(f"CAST({digits(expr)} AS {target.duckdb})", target, is_whole=expr.type.scale == 0)


def _other_cast(expr: Expr, target: Type) -> Expr:
    pair = expr.type.name, target.name
    if pair in _PLAIN_CASTS:
        return Expr(f"CAST({expr} AS {target.duckdb})", target, is_whole=pair[0] in INTEGERS)
    underflow = fail(out_of_range("value out of range: underflow"), "FLOAT")
    template = {
        ("float8", "float4"): f"CASE WHEN {{0}} <> 0 AND CAST({{0}} AS FLOAT) = 0 THEN {underflow} "
        "ELSE CAST({0} AS FLOAT) END",
        ("timestamptz", "time"): "CAST(CAST({0} AS TIMESTAMP) AS TIME)",
        ("time", "interval"): "to_microseconds(epoch_us({0}))",
        ("interval", "time"): "(CAST('00:00' AS TIME) + {0})",
    }.get(pair)
    if template is None:
        raise unsupported(f"the cast from {pair[0]} to {pair[1]}")
    return Expr(render(template, expr), target)


def to_text(expr: Expr) -> str:
    """Return an expression for the result of a cast to text."""
    name = expr.type.name
    if name in STRINGS or expr.type == NUMERIC:
        return expr.sql
    if name in ("float8", "interval"):
        return f"postgres_{name}_text({exportable(expr)})"
    if name in ("bool", "numeric", "time", *INTEGERS, *DATETIMES):
        return f"CAST({expr} AS VARCHAR)"
    raise unsupported(f"the cast from {name} to text")


def output_text(expr: Expr) -> str:
    """Return an expression that formats a value as PostgreSQL prints it.

    For booleans, this differs from a cast to text.
    """
    return f"left(CAST({expr} AS VARCHAR), 1)" if expr.type.name == "bool" else to_text(resolved(expr))


def with_modifiers(expr: Expr, modifiers: Sequence[int]) -> Expr:
    """Apply the modifiers of a type such as ``numeric(10, 2)`` or ``varchar(5)``."""
    name = expr.type.name
    if name == "varchar":
        return Expr(f"left({expr}, {modifiers[0]})", expr.type)
    if name in ("timestamp", "timestamptz", "time") and modifiers[0] >= 6:
        return expr
    if name in ("timestamp", "timestamptz"):
        # PostgreSQL rounds ties away from its epoch, the year 2000.
        unit, epoch = 10 ** (6 - modifiers[0]), 946_684_800_000_000
        half = f"CASE WHEN epoch_us({{0}}) < {epoch} THEN -{unit // 2} ELSE {unit // 2} END"
        make = "make_timestamp" if name == "timestamp" else "make_timestamptz"
        return Expr(
            render(f"{make}((epoch_us({{0}}) - {epoch} + {half}) // {unit} * {unit} + {epoch})", expr), expr.type
        )
    precision, scale = (*modifiers, 0)[:2]
    if name != "numeric" or not 0 <= scale <= min(precision, 37):
        raise unsupported(f"the type {name}({', '.join(map(str, modifiers))})")
    target = Type("numeric", scale)
    return Expr(
        f"CAST(CAST({expr.as_digits or expr} AS DECIMAL({min(precision, 38)},{scale})) AS {target.duckdb})", target
    )
