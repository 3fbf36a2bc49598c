"""Formatting of expressions, sources and SELECT statements in the normalized form of InfluxDB 1.x.

The output is used for column names, SHOW QUERIES, error messages and stored continuous queries, so it must parse back
to the same tree. It differs from InfluxDB 1.x only when InfluxDB's output would change the meaning: numbers keep all
their digits (InfluxDB keeps three decimals), ``a / -b`` gets parentheses, and CREATE DATABASE durations are formatted
like all other durations.
"""

from __future__ import annotations

from decimal import Decimal
from functools import singledispatch
from typing import Final

from dsdbd.influxql import ast
from dsdbd.influxql.durations import format_duration, format_months
from dsdbd.influxql.parser.expressions import PRECEDENCE
from dsdbd.influxql.parser.lexer import is_bare_identifier
from dsdbd.model.timestamps import format_rfc3339nano

_NUMBERS: Final = (ast.IntegerLiteral, ast.NumberLiteral, ast.UnsignedLiteral)
REDACTED: Final = "[REDACTED]"
"""The text that replaces a password when a statement is formatted."""


def quote_identifier(name: str) -> str:
    """Format an identifier, adding double quotes only if InfluxQL requires them."""
    return name if is_bare_identifier(name) else f'"{_escape(name, chr(34))}"'


def quote_string(value: str) -> str:
    """Format a string as a single-quoted InfluxQL literal."""
    return f"'{_escape(value, chr(39))}'"


def _escape(text: str, quote: str) -> str:
    return text.replace("\\", "\\\\").replace("\n", "\\n").replace(quote, "\\" + quote)


@singledispatch
def to_text(node: object) -> str:
    """Format a statement, expression, source or clause as InfluxQL, with passwords redacted."""
    raise TypeError(f"{type(node).__name__} is not an InfluxQL syntax tree node")


# --- expressions


@to_text.register
def _(node: ast.VarRef) -> str:
    name = quote_identifier(node.name)
    return name if node.type is None else f"{name}::{node.type}"


@to_text.register
def _(node: ast.NumberLiteral) -> str:
    short = f"{node.value:.3f}"
    return short if float(short) == node.value else _decimal(node.value)


def _decimal(value: float) -> str:
    """Format a float with all its digits, a decimal point and no exponent, so that it parses back as a float."""
    text = format(Decimal(repr(value)), "f")
    return text if "." in text else text + ".0"


@to_text.register
def _(node: ast.IntegerLiteral | ast.UnsignedLiteral) -> str:
    return str(node.value)


@to_text.register
def _(node: ast.StringLiteral) -> str:
    return quote_string(node.value)


@to_text.register
def _(node: ast.BooleanLiteral) -> str:
    return "true" if node.value else "false"


@to_text.register
def _(node: ast.MonthsLiteral) -> str:
    return format_months(node.months)


@to_text.register
def _(node: ast.DurationLiteral) -> str:
    return format_duration(node.value_ns)


@to_text.register
def _(node: ast.TimeLiteral) -> str:
    return f"'{format_rfc3339nano(node.value_ns)}'"


@to_text.register
def _(node: ast.RegexLiteral) -> str:
    # A trailing backslash would escape the closing slash, so write trailing escaped backslashes as hex escapes.
    body = node.pattern.rstrip("\\")
    ending = "\\x5c" * ((len(node.pattern) - len(body)) // 2)
    return "/" + body.replace("/", "\\/") + ending + "/"


@to_text.register
def _(node: ast.ListLiteral) -> str:
    return f"({', '.join(map(quote_identifier, node.values))})"


@to_text.register
def _(node: ast.Wildcard) -> str:
    return f"*::{node.kind}" if node.kind else "*"


@to_text.register
def _(node: ast.Distinct) -> str:
    return f"DISTINCT {quote_identifier(node.name)}"


@to_text.register
def _(node: ast.Call) -> str:
    return f"{node.name}({', '.join(map(to_text, node.args))})"


@to_text.register
def _(node: ast.ParenExpr) -> str:
    return f"({to_text(node.expr)})"


@to_text.register
def _(node: ast.BinaryExpr) -> str:
    strength = PRECEDENCE[node.op]
    lhs, rhs = to_text(node.lhs), to_text(node.rhs)
    if isinstance(node.lhs, ast.BinaryExpr) and PRECEDENCE[node.lhs.op] < strength:
        lhs = f"({lhs})"
    if isinstance(node.rhs, ast.BinaryExpr) and PRECEDENCE[node.rhs.op] <= strength:
        # AND and OR are associative and need no parentheses. The parser rebalances long chains to limit depth.
        rhs = rhs if node.rhs.op == node.op and node.op in {"AND", "OR"} else f"({rhs})"
    return f"{lhs} {node.op} {rhs}"


# --- sources and SELECT


@to_text.register
def _(node: ast.Measurement) -> str:
    database = "" if node.database is None else quote_identifier(node.database) + "."
    policy = "" if node.retention_policy is None else quote_identifier(node.retention_policy)
    path = f"{database}{policy}." if database or policy else ""
    if node.regex is not None:
        return path + to_text(node.regex)
    return path + (":MEASUREMENT" if node.is_back_reference else quote_identifier(node.name))


@to_text.register
def _(node: ast.SubQuery) -> str:
    return f"({to_text(node.statement)})"


@to_text.register
def _(node: ast.Field) -> str:
    text = to_text(node.expr)
    return text if node.alias is None else f"{text} AS {quote_identifier(node.alias)}"


@to_text.register
def _(node: ast.SortField) -> str:
    direction = "ASC" if node.ascending else "DESC"
    return f"{node.name} {direction}" if node.name else direction


@to_text.register
def _(node: ast.Select) -> str:
    counts = {"LIMIT": node.limit, "OFFSET": node.offset, "SLIMIT": node.slimit, "SOFFSET": node.soffset}
    return (
        "SELECT "  # noqa: S608 - every part is quoted
        + ", ".join(map(to_text, node.fields))
        + ("" if node.target is None else f" INTO {to_text(node.target)}")
        + (f" FROM {', '.join(map(to_text, node.sources))}" if node.sources else "")
        + ("" if node.condition is None else f" WHERE {to_text(node.condition)}")
        + (f" GROUP BY {', '.join(map(to_text, node.dimensions))}" if node.dimensions else "")
        + _fill_clause(node)
        + (f" ORDER BY {', '.join(map(to_text, node.sort))}" if node.sort else "")
        + "".join(f" {word} {count}" for word, count in counts.items() if count)
        + ("" if node.timezone is None else f" TZ({quote_string(node.timezone)})")
    )


def _fill_clause(node: ast.Select) -> str:
    if node.fill is ast.FillKind.NULL:
        return ""
    if node.fill is not ast.FillKind.NUMBER:
        return f" fill({node.fill})"
    value = node.fill_value
    assert value is not None
    is_integer = isinstance(value, int) or value.is_integer()
    return f" fill({int(value) if is_integer and abs(value) < 2**63 else _decimal(float(value))})"


# --- columns


def column_name(field: ast.Field) -> str:
    """Return the name of a result column.

    The name is the alias if there is one, otherwise the function or field name. For an arithmetic expression, the names
    that it contains are joined with ``_``.
    """
    return field.alias if field.alias else _expr_name(field.expr)


def _expr_name(expr: ast.Expr) -> str:
    match expr:
        case ast.Call(name) | ast.VarRef(name):
            return name
        case ast.Distinct():
            return "distinct"
        case ast.ParenExpr(inner):
            return _expr_name(inner)
        case ast.BinaryExpr():
            return "_".join(_names_inside(expr))
        case _:
            return ""


def _names_inside(expr: ast.Expr) -> list[str]:
    match expr:
        case ast.Call(_, args) if args and all(isinstance(arg, _NUMBERS) for arg in args):
            return []  # a function of constants is a constant
        case ast.Call(name) | ast.VarRef(name):
            return [name]
        case ast.ParenExpr(inner):
            return _names_inside(inner)
        case ast.BinaryExpr(_, lhs, rhs):
            return _names_inside(lhs) + _names_inside(rhs)
        case _:
            return []
