"""Comparisons: the comparison operators, IN, ANY, ALL and NULLIF."""

from __future__ import annotations

from collections.abc import Sequence

from dsdbd.sql.postgresql import casts
from dsdbd.sql.postgresql.errors import invalid, unsupported
from dsdbd.sql.postgresql.types import (
    BOOL,
    DATETIMES,
    FLOAT8,
    FLOATS,
    INTEGERS,
    INTERVAL,
    NUMERIC,
    TEXT,
    UNKNOWN,
    Expr,
    Type,
    render,
    repeatable,
)

OPERATORS = frozenset(("=", "<>", "<", "<=", ">", ">=", "IS DISTINCT FROM", "IS NOT DISTINCT FROM"))


def operand_type(left: Expr, right: Expr) -> Type:
    """Return the type to which PostgreSQL converts two values in order to compare them."""
    kind = casts.common_type([left, right])
    is_mixed = UNKNOWN not in (left.type, right.type) and left.type != right.type
    return FLOAT8 if kind.name == "float4" and is_mixed else kind


def keys(exprs: Sequence[Expr], kind: Type) -> list[str]:
    """Return DuckDB expressions that compare as ``exprs`` would in PostgreSQL after a cast to ``kind``."""
    if kind.name in INTEGERS:  # DuckDB compares integers of different sizes correctly
        return [(casts.cast(expr, kind) if expr.type == UNKNOWN else expr).sql for expr in exprs]
    converted = [casts.cast(expr, kind) for expr in exprs]
    if any(map(casts.needs_key, converted)):
        return [casts.sort_key(casts.represent(expr, Type(kind.name))) for expr in converted]
    if kind.element.name == "numeric":  # for IN and ANY, DuckDB would round to the smaller scale
        widest = Type(kind.name, max(expr.type.scale or 0 for expr in converted))
        converted = [casts.represent(expr, widest) for expr in converted]
    return [expr.sql for expr in converted]


def compare(operator: str, left: Expr, right: Expr) -> Expr:
    """Translate a comparison."""
    if left.type.name in DATETIMES and right.type == UNKNOWN and right.literal in ("infinity", "-infinity"):
        right = Expr(f"CAST('{right.literal}' AS {left.type.duckdb})", left.type)
    first, second = keys([left, right], operand_type(left, right))
    return Expr(f"({first} {operator} {second})", BOOL)


def connect(keyword: str, conditions: Sequence[Expr]) -> Expr:
    """Combine conditions with AND or OR."""
    if not conditions:
        return Expr("true" if keyword == "AND" else "false", BOOL)
    return Expr(f"({f' {keyword} '.join(condition.sql for condition in conditions)})", BOOL)


def compare_rows(operator: str, left: Sequence[Expr], right: Sequence[Expr]) -> Expr:
    """Translate a comparison of two row constructors."""
    if len(left) != len(right) or not left:
        raise invalid("unequal number of entries in row expressions")
    pairs = list(zip(left, right, strict=True))
    if operator not in ("<", "<=", ">", ">="):
        keyword = "AND" if operator in ("=", "IS NOT DISTINCT FROM") else "OR"
        return connect(keyword, [compare(operator, *pair) for pair in pairs])
    branches = [
        f"WHEN {compare('IS DISTINCT FROM', repeatable(a), repeatable(b))} OR {casts.resolved(a)} IS NULL "
        f"THEN {compare(operator, a, b)}"
        for a, b in pairs
    ]
    return Expr(f"CASE {' '.join(branches)} ELSE {operator.endswith('=')} END", BOOL)


def contained(value: Expr, items: Sequence[Expr], kind: Type | None = None, *, negated: bool) -> Expr:
    """Translate ``value IN (items)``. The operands are compared as the type ``kind``, or as their common type."""
    if len(items) == 1:
        return compare("<>" if negated else "=", value, items[0])
    kind = kind or casts.common_type([value, *items])
    if kind.name == "float4" and any(item.literal is None for item in items):
        raise unsupported("IN with real values that are not constants", "Cast them to float8.")
    first, *rest = keys([repeatable(value), *items], kind)
    return Expr(f"({first} {'NOT IN' if negated else 'IN'} ({', '.join(rest)}))", BOOL)


def quantified(operator: str, quantifier: str, value: Expr, values: Expr) -> Expr:
    """Translate an ANY or ALL comparison against an array that is not an ``ARRAY[…]`` constructor."""
    kind = operand_type(value, Expr("", values.type.element))
    value, values = casts.cast(value, kind), casts.cast(values, kind.array)
    if casts.needs_key(value) or casts.needs_key(values):
        value = Expr(casts.sort_key(casts.represent(value, NUMERIC)), TEXT)
        strings = casts.represent(values, NUMERIC.array)
        values = Expr(f"list_transform({strings}, lambda element: postgres_numeric_key(element))", TEXT.array)
    elif kind.name == "numeric":
        widest = Type(kind.name, max(value.type.scale or 0, values.type.scale or 0))
        value, values = casts.represent(value, widest), casts.represent(values, widest.array)
    # DuckDB treats a NULL array as an empty one.
    guard = "OR ({0} IS NULL AND NULL)" if quantifier == "ANY" else "AND ({0} IS NOT NULL OR NULL)"
    return Expr(f"(({value} {operator} {quantifier}({repeatable(values)})) {guard.format(values)})", BOOL)


def overlap(operator: str, left: Expr, right: Expr) -> Expr:
    """Translate the array operators ``&&``, ``@>`` and ``<@``."""
    first, second = casts.unify([right, left] if operator == "<@" else [left, right])
    if not first.type.is_array:
        raise unsupported(f"the operator {operator}({left.type.name}, {right.type.name})")
    casts.sort_key(first)
    template = "list_has_any({0}, {1})"
    if operator != "&&":
        template = "CASE WHEN {0} IS NOT NULL THEN list_has_all({0}, {1}) AND list_count({1}) = len({1}) END"
    return Expr(render(template, first, second), BOOL)


def null_if(left: Expr, right: Expr) -> Expr:
    """Translate NULLIF. The result type is the left operand type of the resolved ``=`` operator."""
    kind = operand_type(left, right)
    if not any(left.type.name in family and kind.name in family for family in (INTEGERS, FLOATS, DATETIMES)):
        left = casts.cast(left, TEXT if kind.name == "varchar" else kind)
    right = casts.cast(right, kind) if right.type == UNKNOWN else right
    condition = compare("=", Expr("{0}", left.type), Expr("{1}", right.type))
    return Expr(render(f"CASE WHEN {condition} THEN NULL ELSE {{0}} END", left, right), left.type)


def extreme(function: str, exprs: Sequence[Expr]) -> Expr:
    """Translate GREATEST and LEAST."""
    values = casts.unify(exprs)
    if values[0].type == INTERVAL:  # if intervals are equal, such as '1 month' and '30 days', return the first
        pick = "list_max" if function == "greatest" else "list_min"
        listed = Expr(f"[{', '.join(one.sql for one in values)}]", INTERVAL.array)
        return Expr(render(f"list_extract({{0}}, list_position({{0}}, {pick}({{0}})))", listed), INTERVAL)
    if values[0].type != NUMERIC:
        return Expr(f"{function}({', '.join(map(casts.sort_key, values))})", values[0].type)
    aggregate = "max" if function == "greatest" else "min"
    # If values are equal, PostgreSQL returns the first and the aggregates return the last.
    return Expr(f"postgres_numeric_aggregate('{aggregate}', [{', '.join(one.sql for one in values[::-1])}])", NUMERIC)
