"""The parser for SELECT and for the clauses that SELECT shares with the SHOW statements."""

from __future__ import annotations

import enum
import zoneinfo

from dsdbd.influxql.ast import (
    BinaryExpr,
    Call,
    DurationLiteral,
    Expr,
    Field,
    FillKind,
    IntegerLiteral,
    Measurement,
    MonthsLiteral,
    NumberLiteral,
    ParenExpr,
    Select,
    SortField,
    Source,
    StringLiteral,
    SubQuery,
    VarRef,
)
from dsdbd.influxql.durations import NOMINAL_MONTH_NS
from dsdbd.influxql.parser.cursor import Cursor
from dsdbd.influxql.parser.expressions import PRECEDENCE, parse_expr, parse_regex, parse_segments
from dsdbd.limits import MAX_SELECT_FIELDS

_ONLY_TIME = "only ORDER BY time supported at this time"
_COMPARISON_PRECEDENCE = PRECEDENCE["="]
_FILL_KEYWORDS = {
    "null": FillKind.NULL,
    "none": FillKind.NONE,
    "previous": FillKind.PREVIOUS,
    "linear": FillKind.LINEAR,
}


class IntoClause(enum.Enum):
    """Whether the INTO clause is required in a SELECT statement."""

    REQUIRED = "required"
    OPTIONAL = "optional"


def parse_select(cursor: Cursor, into: IntoClause = IntoClause.OPTIONAL) -> Select:
    """Parse a SELECT statement whose SELECT keyword has already been consumed."""
    fields = _fields(cursor)
    target = _into_clause(cursor, into)
    cursor.expect("FROM")
    sources = parse_sources(cursor, subqueries=True)
    condition = parse_where(cursor)
    dimensions = parse_group_by(cursor)
    fill, fill_value = _fill_clause(cursor)
    return Select(
        fields=fields,
        target=target,
        sources=sources,
        condition=condition,
        dimensions=dimensions,
        fill=fill,
        fill_value=fill_value,
        sort=parse_order_by(cursor),
        limit=cursor.count("LIMIT"),
        offset=cursor.count("OFFSET"),
        slimit=cursor.count("SLIMIT"),
        soffset=cursor.count("SOFFSET"),
        timezone=_timezone_clause(cursor),
    )


def group_by_interval_ns(select: Select) -> int:
    """Return the nominal GROUP BY time(…) interval in nanoseconds, or 0 if the statement does not group by time.

    Raises:
        ValueError: The arguments of ``time()`` are invalid.
    """
    for dimension in select.dimensions:
        if isinstance(dimension, Call) and dimension.name == "time":
            if not 1 <= len(dimension.args) <= 2:
                raise ValueError("time dimension expected 1 or 2 arguments")
            interval = dimension.args[0]
            if isinstance(interval, MonthsLiteral):
                return interval.months * NOMINAL_MONTH_NS
            if not isinstance(interval, DurationLiteral):
                raise ValueError("time dimension must have duration argument")
            return interval.value_ns
    return 0


# --- clauses


def parse_sources(cursor: Cursor, *, subqueries: bool = False) -> tuple[Source, ...]:
    """Parse the sources after FROM."""
    sources = [parse_source(cursor, subqueries=subqueries)]
    while cursor.accept(","):
        sources.append(parse_source(cursor, subqueries=subqueries))
    return tuple(sources)


def parse_source(cursor: Cursor, *, subqueries: bool = False) -> Source:
    """Parse one measurement, regex or subquery."""
    if regex := parse_regex(cursor):
        return Measurement(regex=regex)
    if subqueries and cursor.accept("("):
        cursor.enter_nesting()
        cursor.expect("SELECT")
        select = parse_select(cursor)
        cursor.expect(")")
        cursor.nesting -= 1
        return SubQuery(select)
    return parse_measurement(cursor)


def parse_measurement(cursor: Cursor) -> Measurement:
    """Parse ``name``, ``rp.name``, ``db.rp.name`` or ``db..name``; a regex may replace the name."""
    name = cursor.identifier()
    if cursor.kind != ".":
        return Measurement(name)
    names = parse_segments(cursor, name)
    ends_with_dot = cursor.previous.kind == "."
    regex = parse_regex(cursor) if ends_with_dot and len(names) < 3 else None
    name = "" if regex else names.pop()
    policy = names.pop() if names else None
    database = names.pop() if names else None
    return Measurement(name, regex, database or None, policy or None)


def parse_where(cursor: Cursor) -> Expr | None:
    """Parse the WHERE clause, if there is one."""
    return parse_expr(cursor) if cursor.accept("WHERE") else None


def parse_group_by(cursor: Cursor) -> tuple[Expr, ...]:
    """Parse the GROUP BY clause, if there is one."""
    if not cursor.accept("GROUP"):
        return ()
    cursor.expect("BY")
    dimensions: list[Expr] = []
    while True:
        dimensions.append(parse_regex(cursor) or parse_expr(cursor))
        if not cursor.accept(","):
            return tuple(dimensions)
        # Accept a comma before fill(), as in the InfluxQL guide. fill() is not a dimension.
        if cursor.kind == "IDENT" and not cursor.quoted and cursor.text.lower() == "fill":
            return tuple(dimensions)


def parse_order_by(cursor: Cursor) -> tuple[SortField, ...]:
    """Parse the optional ORDER BY clause. Only sorting by time is supported."""
    if not cursor.accept("ORDER"):
        return ()
    cursor.expect("BY")
    token = cursor.peek()
    if token.kind in {"ASC", "DESC"}:
        field = SortField(ascending=cursor.take().kind == "ASC")
    elif token.kind == "IDENT":
        field = _sort_field(cursor)
        if field.name != "time":
            raise cursor.error(_ONLY_TIME)
    else:
        raise cursor.expected(token, "identifier", "ASC", "DESC")
    if cursor.accept(","):
        _sort_field(cursor)
        raise cursor.error(_ONLY_TIME)
    return (field,)


def _sort_field(cursor: Cursor) -> SortField:
    name = cursor.identifier()
    if cursor.peek().kind in {"ASC", "DESC"}:
        return SortField(name, cursor.take().kind == "ASC")
    return SortField(name)


def _fields(cursor: Cursor) -> tuple[Field, ...]:
    fields = [_field(cursor)]
    while cursor.accept(","):
        fields.append(_field(cursor))
        if len(fields) > MAX_SELECT_FIELDS:
            raise cursor.error(f"SELECT lists more than {MAX_SELECT_FIELDS} fields; split it into several statements")
    return tuple(fields)


def _field(cursor: Cursor) -> Field:
    expr: Expr | None = parse_regex(cursor)
    if expr is None:
        start = cursor.peek().at
        expr = parse_expr(cursor)
        operator = _condition_operator(expr)
        if operator:
            line, char = cursor.position(start)
            raise cursor.error(
                f"invalid operator {operator} in SELECT clause at line {line}, char {char};"
                " operator is intended for WHERE clause"
            )
    return Field(expr, cursor.identifier() if cursor.accept("AS") else None)


def _condition_operator(expr: Expr) -> str | None:
    """Return the comparison or logical operator that InfluxDB 1.x reports as invalid in a SELECT field, if any."""
    match expr:
        case BinaryExpr(op, lhs, rhs):
            if PRECEDENCE[op] <= _COMPARISON_PRECEDENCE:
                return op
            return _condition_operator(rhs) or _condition_operator(lhs)
        case ParenExpr(inner):
            return _condition_operator(inner)
        case Call(_, args):
            return next(filter(None, map(_condition_operator, reversed(args))), None)
        case _:
            return None


def _into_clause(cursor: Cursor, into: IntoClause) -> Measurement | None:
    if not cursor.accept("INTO"):
        if into is IntoClause.REQUIRED:
            raise cursor.expected(cursor.peek(), "INTO")
        return None
    names = parse_segments(cursor)
    ends_with_dot = cursor.previous.kind == "."
    if len(names) < 3 and (ends_with_dot or cursor.adjacent(":")):
        cursor.expect(":", "MEASUREMENT")
        names.append("")
    name = names.pop()
    policy = names.pop() if names else None
    database = names.pop() if names else None
    return Measurement(name, None, database or None, policy or None)


def _clause_call(cursor: Cursor, name: str) -> Call | None:
    """Parse a ``fill(…)`` or ``tz(…)`` clause if the next identifier is ``name``; otherwise return None."""
    if cursor.kind != "IDENT" or cursor.text.lower() != name:
        return None
    expr = parse_expr(cursor)
    if not isinstance(expr, Call):
        raise cursor.error(f"{name} must be a function call")
    return expr


def _fill_clause(cursor: Cursor) -> tuple[FillKind, int | float | None]:
    call = _clause_call(cursor, "fill")
    if call is None:
        return FillKind.NULL, None
    if len(call.args) != 1:
        raise cursor.error("fill requires an argument, e.g.: 0, null, none, previous, linear")
    match call.args[0]:
        case VarRef(name, None) if name in _FILL_KEYWORDS:
            return _FILL_KEYWORDS[name], None
        case IntegerLiteral(value) | NumberLiteral(value):
            return FillKind.NUMBER, value
        case _:
            raise cursor.error("expected number argument in fill()")


def _timezone_clause(cursor: Cursor) -> str | None:
    call = _clause_call(cursor, "tz")
    if call is None:
        return None
    if len(call.args) != 1:
        raise cursor.error("tz requires exactly one argument")
    name = call.args[0]
    if not isinstance(name, StringLiteral):
        raise cursor.error("expected string argument in tz()")
    try:
        zoneinfo.ZoneInfo(name.value or "UTC")
    # The zone is unknown, names a directory, or is not a relative path
    except (zoneinfo.ZoneInfoNotFoundError, OSError, ValueError):
        raise cursor.error(f"unable to find time zone {name.value}") from None
    return name.value or "UTC"
