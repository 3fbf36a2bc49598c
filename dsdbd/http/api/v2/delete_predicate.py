"""Translates an InfluxDB 2.x delete request (time range and predicate) into InfluxQL. Performs no I/O."""

from __future__ import annotations

import functools
import re
from typing import TYPE_CHECKING

import msgspec

from dsdbd.errors import QueryParseError, RequestError
from dsdbd.influxql import ast
from dsdbd.influxql.parser.cursor import PREFIX, Cursor
from dsdbd.influxql.parser.expressions import parse_expr
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS, parse_time

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

_MEASUREMENT = "_measurement"
_RESERVED_NAMES = ("_field", "_time", "_value", "_name")
"""Names that are reserved in InfluxDB 2.x or in InfluxQL, like ``time``. They would not be compared with a tag."""
_QUOTED = re.compile(r""""(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'""", re.DOTALL)
_UNQUOTED = re.compile(rf"{_QUOTED.pattern}|(=|<>)\s*+(-?\.?\d[\w.]*+|(?i:true|false))(?![^\s)])", re.DOTALL)
"""Matches a quoted string, or an operator and a value that InfluxQL would not read as text."""


class DeleteRequest(msgspec.Struct, frozen=True):
    """The body of ``/api/v2/delete``."""

    start: str = ""
    stop: str = ""
    predicate: str = ""


def delete_request(body: Mapping[str, object]) -> DeleteRequest:
    """Read a request body. As in InfluxDB, keys ignore case: an overlooked predicate would delete every series."""
    lowered = {key.lower(): value for key, value in body.items()}
    texts = [lowered.get(key, "") for key in DeleteRequest.__struct_fields__]
    if not all(isinstance(text, str) for text in texts):
        raise RequestError("cannot parse request body: start, stop and predicate must be strings")
    return DeleteRequest(*map(str, texts))


def deletion(request: DeleteRequest) -> ast.Delete:
    """Return the DELETE statement for a request, from ``start`` (inclusive) to ``stop`` (exclusive).

    Equal times select that instant. Raises RequestError, with the same message prefix as InfluxDB 1.12, if the request
    is invalid or ambiguous.
    """
    start_ns, stop_ns = _time(request.start, "start"), _time(request.stop, "stop")
    if start_ns > stop_ns:
        raise RequestError(f"delete - start {request.start} is not before stop {request.stop}; nothing was deleted")
    time = ast.VarRef("time")
    includes_stop = start_ns == stop_ns and MIN_TIME_NS <= stop_ns <= MAX_TIME_NS
    start, stop = (ast.IntegerLiteral(min(max(one, MIN_TIME_NS), MAX_TIME_NS)) for one in (start_ns, stop_ns))
    conditions: list[ast.Expr] = [
        ast.BinaryExpr(">=", time, start),
        ast.BinaryExpr("<=" if includes_stop else "<", time, stop),
    ]
    measurements: dict[str, set[str]] = {"=": set(), "!=": set()}
    for name, op, value in _comparisons(_parsed(request.predicate), request.predicate) if request.predicate else ():
        tag = ast.VarRef(name, "tag")
        # In InfluxDB 2.x, a missing tag is neither equal nor unequal to anything. In InfluxQL, it is the empty string.
        if op == "=" and not value:
            conditions.append(ast.BooleanLiteral(False))
        elif name == _MEASUREMENT:
            measurements[op].add(value)
        else:
            values = (value, "") if op == "!=" and value else (value,)
            conditions += [ast.BinaryExpr(op, tag, ast.StringLiteral(one)) for one in values]
    named, excluded = measurements.values()
    if excluded and not named:
        # InfluxDB 2.x accepts this but deletes nothing, so a program that sends it must not start to delete.
        raise RequestError(
            "delete - _measurement!= is not supported; send one request for each measurement to delete from: "
            f"{request.predicate}"
        )
    if len(named) > 1 or named & excluded:
        conditions.append(ast.BooleanLiteral(False))
    condition = functools.reduce(functools.partial(ast.BinaryExpr, "AND"), conditions)
    return ast.Delete(tuple(map(ast.Measurement, sorted(named))), condition)


def _time(text: str, name: str) -> int:
    if not text:
        raise RequestError(f"delete - {name} field in RFC3339Nano format required")
    try:
        return parse_time(text)
    except ValueError as error:
        raise RequestError(
            f'delete - invalid format for {name} field "{text}", please use RFC3339Nano, such as 2026-01-31T00:00:00Z'
        ) from error


def _parsed(predicate: str) -> ast.Expr:
    # InfluxQL would read host=web--1 as host=web, and ignore the conditions after it.
    if re.search(r"--|/\*", _QUOTED.sub('""', predicate)):
        raise RequestError(f"delete - cannot parse predicate {predicate}: put values with -- or /* in double quotes")
    try:
        cursor = Cursor(_UNQUOTED.sub(_with_quotes, predicate), {})
        expr = parse_expr(cursor)
        if cursor.kind != "EOF":
            raise cursor.expected(cursor.peek(), "AND")
    except QueryParseError as error:
        reason = error.message.removeprefix(PREFIX)
        raise RequestError(f"delete - cannot parse predicate {predicate}: {reason}") from error
    return expr


def _with_quotes(found: re.Match[str]) -> str:
    """Quote a number, duration or Boolean, so that it is compared with a tag as InfluxDB 2.x compares it."""
    if not found[1]:
        return found[0]
    return f'{found[1]}"{found[2].lower() if found[2].isalpha() else found[2].removesuffix(".")}"'


def _comparisons(expr: ast.Expr, predicate: str) -> Iterator[tuple[str, str, str]]:
    """Yield the name, operator and value of each comparison in a conjunction."""
    for comparison in ast.operands(expr, "AND"):
        match comparison:
            # InfluxDB 2.x puts strings in double quotes, which InfluxQL parses as identifiers.
            case ast.BinaryExpr(
                "=" | "!=" as op, ast.VarRef(name, None), ast.VarRef(value, None) | ast.StringLiteral(value)
            ):
                if name in _RESERVED_NAMES or name.lower() == "time":
                    raise RequestError(
                        f"delete - the predicate may reference only _measurement and tags, not {name}: {predicate}"
                    )
                yield name, op, value
            case _:
                raise RequestError(
                    "delete - predicate only supports equality operators and conjunctions, such as "
                    f'_measurement="air" AND room="attic": {predicate}'
                )
