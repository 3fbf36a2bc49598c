"""A precedence-climbing expression parser that reproduces the quirks of InfluxQL 1.x."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from dsdbd.influxql.ast import (
    BinaryExpr,
    BooleanLiteral,
    Call,
    Distinct,
    DurationLiteral,
    Expr,
    IntegerLiteral,
    MonthsLiteral,
    NumberLiteral,
    ParenExpr,
    RegexLiteral,
    StringLiteral,
    UnsignedLiteral,
    VarRef,
    Wildcard,
    WildcardKind,
)
from dsdbd.influxql.durations import MISPLACED_MONTHS, parse_duration, parse_months
from dsdbd.influxql.parser.cursor import Cursor
from dsdbd.influxql.parser.lexer import is_bare_identifier
from dsdbd.limits import MAX_EXPRESSION_DEPTH
from dsdbd.model.field_type import EXACT_CASTS

if TYPE_CHECKING:
    from dsdbd.errors import QueryParseError

PRECEDENCE: Final = {
    "OR": 1,
    "AND": 2,
    "=": 3,
    "!=": 3,
    "=~": 3,
    "!~": 3,
    "<": 3,
    "<=": 3,
    ">": 3,
    ">=": 3,
    "+": 4,
    "-": 4,
    "|": 4,
    "^": 4,
    "*": 5,
    "/": 5,
    "%": 5,
    "&": 5,
}
"""Precedence of every operator; all are left-associative."""
_MAX_INT64 = 2**63 - 1
_MAX_UINT64 = 2**64 - 1
_CASTS = ("float", "integer", "unsigned", "string", "boolean")
_COMPARISON_PRECEDENCE = PRECEDENCE["="]
_REGEX_OPERATORS = frozenset({"=~", "!~"})
_MAX_UNBALANCED_TERMS = 32
_MAX_OPERATORS = 100 * MAX_EXPRESSION_DEPTH
"""The maximum number of operators in an expression between two AND or OR operators.

A longer chain would exceed the depth limit anyway, unless it is spread over calls with many arguments.
"""


def parse_expr(cursor: Cursor) -> Expr:
    """Parse one expression, up to the first token that cannot continue it."""
    before = cursor.operators
    expr = _disjunction(cursor)
    if cursor.operators - before >= MAX_EXPRESSION_DEPTH and _deeper_than(expr, MAX_EXPRESSION_DEPTH):
        raise _too_deep(cursor)
    return expr


def _too_deep(cursor: Cursor) -> QueryParseError:
    return cursor.error(f"an expression is more than {MAX_EXPRESSION_DEPTH} operators deep; use fewer operators")


def _disjunction(cursor: Cursor) -> Expr:
    first = _conjunction(cursor)
    if cursor.kind != "OR":
        return first
    conjunctions = [first]
    while cursor.accept("OR"):
        cursor.operators += 1
        conjunctions.append(_conjunction(cursor))
    return _join("OR", conjunctions)


def parse_regex(cursor: Cursor) -> RegexLiteral | None:
    """Parse a regex literal, or return None if the next token is not a regex."""
    pattern = cursor.regex()
    return None if pattern is None else RegexLiteral(pattern)


def require_regex(cursor: Cursor) -> RegexLiteral:
    """Parse a regex literal, or raise QueryParseError."""
    regex = parse_regex(cursor)
    if regex is None:
        raise cursor.expected(cursor.peek(), "regex")
    return regex


def parse_segments(cursor: Cursor, first: str | None = None) -> list[str]:
    """Parse a dotted name such as ``db.rp.name`` or ``db..name``, stopping at a dot followed by ``/`` or ``:``.

    ``first`` is the first segment of the name, if the caller has already consumed it.
    """
    names = [cursor.identifier() if first is None else first]
    while cursor.adjacent("."):
        cursor.take()
        following = cursor.peek()
        if following.kind == "EOF":
            cursor.regex()  # InfluxDB 1.x checks for a regex here, which shifts the error position
        if following.kind in {"/", ":", "REGEX"}:
            break
        names.append("" if following.kind == "." else cursor.identifier())
    if len(names) > 3:
        # InfluxDB 1.x reports this error at line 1, char 1.
        raise cursor.error_at(f"too many segments in {_quoted_path(names)}", 0)
    return names


def _quoted_path(names: list[str]) -> str:
    *heads, last = names
    shown = [f'"{name}"' if name else "" for name in heads]
    return ".".join([*shown, last if is_bare_identifier(last) else f'"{last}"'])


def _conjunction(cursor: Cursor) -> Expr:
    first = _comparison(cursor, _unary(cursor), _COMPARISON_PRECEDENCE)
    if cursor.kind != "AND":
        return first
    comparisons = [first]
    while cursor.accept("AND"):
        cursor.operators += 1
        comparisons.append(_comparison(cursor, _unary(cursor), _COMPARISON_PRECEDENCE))
    return _join("AND", comparisons)


def _join(op: str, terms: Sequence[Expr]) -> Expr:
    """Combine the operands of an AND or OR chain into a left-associative expression tree.

    A long chain is built as an equivalent balanced tree to limit its depth.
    """
    if len(terms) > _MAX_UNBALANCED_TERMS:
        middle = len(terms) // 2
        return BinaryExpr(op, _join(op, terms[:middle]), _join(op, terms[middle:]))
    expr = terms[0]
    for term in terms[1:]:
        expr = BinaryExpr(op, expr, term)
    return expr


def _comparison(cursor: Cursor, left: Expr, min_precedence: int) -> Expr:
    """Parse the operators after ``left`` that have precedence ``min_precedence`` or higher, except AND and OR."""
    before = cursor.operators
    while (precedence := PRECEDENCE.get(cursor.kind, 0)) >= min_precedence:
        op = cursor.kind
        cursor.advance()
        cursor.operators += 1
        if cursor.operators - before > _MAX_OPERATORS:
            # The expression would be rejected as too deep anyway, so stop before parsing the rest of it.
            raise _too_deep(cursor)
        if op in _REGEX_OPERATORS:
            right: Expr = require_regex(cursor)
        elif op == "!=" and cursor.kind in {"/", "REGEX"}:
            # Accept `!= /re/` as a synonym for `!~ /re/`, because the InfluxQL guide uses it.
            op, right = "!~", require_regex(cursor)
        else:
            right = _unary(cursor)
        if PRECEDENCE.get(cursor.kind, 0) > precedence:
            right = _comparison(cursor, right, precedence + 1)
        left = BinaryExpr(op, left, right)
    return left


def _deeper_than(expr: Expr, limit: int) -> bool:
    level: list[Expr] = [expr]
    for _ in range(limit):
        level = [child for node in level for child in _children(node)]
        if not level:
            return False
    return True


def _children(node: Expr) -> tuple[Expr, ...]:
    match node:
        case BinaryExpr(_, lhs, rhs):
            return (lhs, rhs)
        case ParenExpr(inner):
            return (inner,)
        case Call(_, args):
            return args
        case _:
            return ()


def _unary(cursor: Cursor) -> Expr:
    kind = cursor.kind
    if kind == "IDENT":
        return _reference_or_call(cursor)
    if kind == "STRING":
        return StringLiteral(cursor.string())
    match kind:
        case "(":
            cursor.advance()
            cursor.enter_nesting()
            cursor.operators += 1
            inner = _disjunction(cursor)
            cursor.nesting -= 1
            cursor.expect(")")
            return ParenExpr(inner)
        case "DISTINCT":
            return _distinct(cursor)
        case "+" | "-":
            return _signed(cursor)
        case "*":
            return _wildcard(cursor)
        case "REGEX":
            return require_regex(cursor)
        case "BOUNDPARAM":
            name = cursor.text[1:]
            raise cursor.error(f"missing parameter: {name}" if name else "empty bound parameter")
        case _:
            return _literal(cursor)


def _literal(cursor: Cursor) -> Expr:
    text = cursor.text
    match cursor.kind:
        case "NUMBER":
            value = float(text)
            if not math.isfinite(value):
                raise cursor.error_at("unable to parse number", cursor.peek().at)
            literal: Expr = NumberLiteral(value)
        case "INTEGER":
            literal = _integer(cursor, text)
        case "TRUE" | "FALSE" as kind:
            literal = BooleanLiteral(kind == "TRUE")
        case "DURATIONVAL":
            try:
                literal = DurationLiteral(parse_duration(text))
            except ValueError as error:
                raise cursor.error(str(error)) from None
        case _:
            raise cursor.expected(cursor.peek(), "identifier", "string", "number", "bool")
    cursor.advance()
    return literal


def _integer(cursor: Cursor, text: str) -> Expr:
    digits = text.lstrip("0") or "0"
    value = int(digits) if len(digits) <= 20 else _MAX_UINT64 + 1
    if value > _MAX_UINT64 or value < -_MAX_INT64 - 1:
        raise cursor.error_at("unable to parse integer", cursor.peek().at)
    return IntegerLiteral(value) if value <= _MAX_INT64 else UnsignedLiteral(value)


def _reference_or_call(cursor: Cursor) -> Expr:
    name = cursor.identifier()
    kind = cursor.kind
    if kind == "(" and cursor.adjacent("("):
        cursor.advance()
        return _call(cursor, name)
    if kind == ".":
        name = ".".join(parse_segments(cursor, name))
    return VarRef(name, _cast(cursor) if cursor.kind == "::" else None)


def _cast(cursor: Cursor) -> str | None:
    if not cursor.adjacent("::"):
        return None
    cursor.take()
    token = cursor.peek()
    if token.kind in {"FIELD", "TAG"} and not token.space:
        return cursor.take().kind.lower()
    if token.kind != "IDENT" or token.space:
        raise cursor.expected_adjacent("float", "integer", "string", "boolean", "field", "tag")
    if token.text.lower() not in _CASTS and token.text.lower() not in EXACT_CASTS:
        raise cursor.expected(token, *_CASTS, "field", "tag")
    return cursor.take().text.lower()


def _call(cursor: Cursor, name: str) -> Call:
    """Parse the arguments of a function call whose opening parenthesis has already been consumed."""
    cursor.enter_nesting()
    cursor.operators += 1
    args: list[Expr] = []
    argument = _time_argument if name.lower() == "time" else _disjunction
    first = parse_regex(cursor)
    if first is None and cursor.accept(")"):
        cursor.nesting -= 1
        return Call(name.lower())
    args.append(first if first is not None else argument(cursor))
    while cursor.accept(","):
        args.append(parse_regex(cursor) or argument(cursor))
    cursor.nesting -= 1
    cursor.expect(")")
    return Call(name.lower(), tuple(args))


def _time_argument(cursor: Cursor) -> Expr:
    """Parse an argument of ``time()``, which may be a number of months or years."""
    try:
        months = parse_months(cursor.text) if cursor.kind == "DURATIONVAL" else None
    except ValueError as error:
        raise cursor.error(str(error)) from None
    if months is None:
        return _disjunction(cursor)
    cursor.advance()
    if cursor.kind in PRECEDENCE:
        raise cursor.error(MISPLACED_MONTHS)
    return MonthsLiteral(months)


def _distinct(cursor: Cursor) -> Expr:
    cursor.take()
    token = cursor.peek()
    if cursor.adjacent("("):
        cursor.take()
        return _call(cursor, "distinct")
    if not token.space:
        raise cursor.expected(token, "(", "identifier")
    return Distinct(cursor.identifier())


def _wildcard(cursor: Cursor) -> Wildcard:
    cursor.take()
    if not cursor.adjacent("::"):
        return Wildcard()
    cursor.take()
    token = cursor.peek()
    if token.kind not in {"FIELD", "TAG"} or token.space:
        raise cursor.expected_adjacent("field", "tag")
    cursor.take()
    return Wildcard(WildcardKind(token.kind.lower()))


def _signed(cursor: Cursor) -> Expr:
    sign = -1 if cursor.take().kind == "-" else 1
    token = cursor.peek()
    if token.kind not in {"NUMBER", "INTEGER", "DURATIONVAL", "(", "IDENT"}:
        raise cursor.expected(token, "identifier", "number", "duration", "(")
    operand = _unary(cursor)
    match operand:
        case NumberLiteral(value):
            return NumberLiteral(sign * value)
        case IntegerLiteral(value):
            return IntegerLiteral(sign * value)
        case DurationLiteral(value_ns):
            return DurationLiteral(sign * value_ns)
        case UnsignedLiteral(value) if sign < 0:
            # -2⁶³ fits into int64, 2⁶³ does not.
            if value == _MAX_INT64 + 1:
                return IntegerLiteral(-value)
            raise cursor.error(f"constant -{value} is below the minimum integer, {-_MAX_INT64 - 1}")
        case UnsignedLiteral():
            return operand
        case _:
            cursor.operators += 1
            return BinaryExpr("*", IntegerLiteral(sign), operand)
