"""Finds time bounds that were meant as dates, but evaluate to a moment in 1970 because they are numbers."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.influxql.format.expressions import to_text
from dsdbd.influxql.parser.advice import DATE_ADVICE
from dsdbd.influxql.where import is_time, time_value, unit_of
from dsdbd.model.timestamps import format_rfc3339nano

EARLY_NS: Final = 3652 * 86_400 * 10**9
"""The start of 1980. A mistyped bound is earlier than this, even if a duration was added to it."""
_MINUTE_NS: Final = 60 * 10**9
_MIN_DURATION_NS: Final = 10**12
"""A shorter duration is suspicious only in whole minutes. A timestamp in seconds with the unit ``u`` is longer."""
_YEAR, _MONTH, _DAY = r"(?:19|20|21)\d\d", r"(?:0[1-9]|1[0-2])", r"(?:0[1-9]|[12]\d|3[01])"
# The pattern is applied to formatted expressions, whose numbers have no leading zeros.
_SPELLING: Final = re.compile(
    rf"""(?:^|\+)(?:
        (?P<date>
            \d{{1,5}}[-/]\d\d?[-/]\d{{1,5}}
          | {_YEAR}[-/](?:1[0-2]|[1-9]) | (?:1[0-2]|[1-9])[-/]{_YEAR}
          | {_YEAR}{_MONTH}{_DAY}(?:[0-2]\d[0-5]\d(?:[0-5]\d)?)?(?:\.\d+)?
        )
      | (?P<epoch>(?!10+\b)[1-4]\d{{9}}(?:\d{{3}}){{0,2}})(?:\.\d+)?(?:\*10+)?
      | {_YEAR}(?:{_MONTH}(?:{_DAY}\d+)?|\.\d+|(?!000)[0-3]\d\d)?
      | [1-9]\d?[-/.]\d+
      | 4\d(?!000)\d{{3}}(?:\.\d+)?  # the day number of a spreadsheet
      | \d?\d{_DAY}(?:{_YEAR}|\d\d)
    )(?![\w.*])""",
    re.VERBOSE,
)
_NUMERIC: Final = frozenset({ast.IntegerLiteral, ast.NumberLiteral, ast.BinaryExpr, ast.ParenExpr})
_COMPARISONS: Final = frozenset({"=", "<", "<=", ">", ">="})


class UnquotedDate(NamedTuple):
    """A suspicious time bound. It is not certain if it could be a small timestamp, such as ``2000``."""

    is_certain: bool
    warns: bool
    """False for a duration, which is also a valid way to write an early timestamp."""
    message: str


def unquoted_date(statement: ast.Statement) -> UnquotedDate | None:
    """Return the most suspicious time bound of a statement and its subqueries, or None if there is none."""
    bounds: list[ast.Expr] = []
    _add_statement(statement, bounds)
    return max(filter(None, map(_classify, bounds)), default=None) if bounds else None


def _add_statement(statement: ast.Statement, bounds: list[ast.Expr]) -> None:
    _add_condition(getattr(statement, "condition", None), bounds)
    if type(statement) is ast.Select:
        for source in statement.sources:
            if type(source) is ast.SubQuery:
                _add_statement(source.statement, bounds)
    elif isinstance(statement, ast.Explain | ast.ExplainDelete):
        _add_statement(statement.statement, bounds)
    elif isinstance(statement, ast.BackfillContinuousQuery):
        bounds += filter(None, (statement.start, statement.end))


def _add_condition(expr: ast.Expr | None, bounds: list[ast.Expr]) -> None:
    while type(expr) is ast.BinaryExpr:
        lhs, rhs = expr.lhs, expr.rhs
        if expr.op not in _COMPARISONS:
            _add_condition(rhs, bounds)
        elif _may_be_early(rhs) and is_time(lhs):
            bounds.append(rhs)
        elif _may_be_early(lhs) and is_time(rhs):
            bounds.append(lhs)
        expr = lhs
    if type(expr) is ast.ParenExpr:
        _add_condition(expr.expr, bounds)


def _may_be_early(bound: ast.Expr) -> bool:
    """Return False quickly for the usual bounds, such as ``now() - 1h`` and ``1767225600000ms``."""
    if type(bound) is ast.DurationLiteral:
        return bound.value_ns < EARLY_NS
    return type(bound) in _NUMERIC and (type(bound) is not ast.BinaryExpr or type(bound.lhs) is not ast.Call)


def _classify(bound: ast.Expr) -> UnquotedDate | None:
    try:
        time_ns = bound.value if type(bound) is ast.IntegerLiteral else time_value(bound, None, None)
    except RequestError:
        return None
    if abs(time_ns) >= EARLY_NS:
        return None
    text = to_text(bound)
    found = _SPELLING.search(re.sub(r"[ ()]", "", text))
    if found is None:
        return _classify_duration(time_ns) if _has_unit(bound) else None
    epoch = found["epoch"]
    advice = f"give the timestamp a unit, as in {epoch}{unit_of(epoch)}" if epoch else DATE_ADVICE
    return UnquotedDate(
        is_certain=found["date"] is not None,
        warns=True,
        message=f"the time bound {text} means {format_rfc3339nano(time_ns)}, because an unquoted number without a "
        f"unit counts nanoseconds; {advice}",
    )


def _has_unit(expr: ast.Expr) -> bool:
    while type(expr) is ast.BinaryExpr:
        if _has_unit(expr.rhs):
            return True
        expr = expr.lhs
    return _has_unit(expr.expr) if type(expr) is ast.ParenExpr else type(expr) is ast.DurationLiteral


def _classify_duration(time_ns: int) -> UnquotedDate | None:
    """Recognize a duration without ``now()``, such as ``-7d``, and a timestamp with the wrong unit."""
    if time_ns % 1000 or (abs(time_ns) < _MIN_DURATION_NS and (time_ns == 0 or time_ns % _MINUTE_NS)):
        return None
    return UnquotedDate(
        is_certain=False,
        warns=False,
        message=f"the time bound means {format_rfc3339nano(time_ns)}, because a number with a unit counts from 1970; "
        "check the unit of a timestamp, subtract a duration from now(), or write a date in single quotes",
    )
