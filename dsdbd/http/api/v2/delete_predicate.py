"""Translates an InfluxDB 2.x delete request (time range and predicate) into InfluxQL. Performs no I/O."""

from __future__ import annotations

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

    Raises RequestError, with the same message prefix as InfluxDB 1.12, if the request is invalid or ambiguous.
    """
    start_ns, stop_ns = _time(request.start, "start"), _time(request.stop, "stop")
    if start_ns >= stop_ns:
        raise RequestError(f"delete - start {request.start} is not before stop {request.stop}; nothing was deleted")
    time = ast.VarRef("time")
    condition: ast.Expr = ast.BinaryExpr(
        "AND",
        ast.BinaryExpr(">=", time, ast.IntegerLiteral(start_ns)),
        ast.BinaryExpr("<", time, ast.IntegerLiteral(stop_ns)),
    )
    measurements: set[str] = set()
    for name, value in _comparisons(_parsed(request.predicate), request.predicate) if request.predicate else ():
        if not value:
            # In InfluxDB 2.x, a missing tag equals nothing. In InfluxQL, it equals the empty string.
            condition = ast.BinaryExpr("AND", condition, ast.BooleanLiteral(False))
        elif name == _MEASUREMENT:
            measurements.add(value)
        else:
            equals = ast.BinaryExpr("=", ast.VarRef(name, "tag"), ast.StringLiteral(value))
            condition = ast.BinaryExpr("AND", condition, equals)
    if len(measurements) > 1:
        raise RequestError(
            "delete - the predicate specifies more than one measurement; send one request per measurement: "
            f"{request.predicate}"
        )
    return ast.Delete(tuple(map(ast.Measurement, measurements)), condition)


def _time(text: str, name: str) -> int:
    if not text:
        raise RequestError(f"delete - {name} field in RFC3339Nano format required")
    try:
        return min(max(parse_time(text), MIN_TIME_NS), MAX_TIME_NS)
    except ValueError as error:
        raise RequestError(
            f'delete - invalid format for {name} field "{text}", please use RFC3339Nano, such as 2026-01-31T00:00:00Z'
        ) from error


def _parsed(predicate: str) -> ast.Expr:
    # InfluxQL would read host=web--1 as host=web, and ignore the conditions after it.
    if re.search(r"--|/\*", _QUOTED.sub('""', predicate)):
        raise RequestError(f"delete - cannot parse predicate {predicate}: put values with -- or /* in double quotes")
    try:
        cursor = Cursor(predicate, {})
        expr = parse_expr(cursor)
        if cursor.kind != "EOF":
            raise cursor.expected(cursor.peek(), "AND")
    except QueryParseError as error:
        reason = error.message.removeprefix(PREFIX)
        raise RequestError(f"delete - cannot parse predicate {predicate}: {reason}") from error
    return expr


def _comparisons(expr: ast.Expr, predicate: str) -> Iterator[tuple[str, str]]:
    """Yield the (name, value) pair of each equality comparison in a conjunction."""
    for comparison in ast.operands(expr, "AND"):
        match comparison:
            # InfluxDB 2.x puts strings in double quotes, which InfluxQL parses as identifiers.
            case ast.BinaryExpr("=", ast.VarRef(name, None), ast.VarRef(value, None) | ast.StringLiteral(value)):
                if name in _RESERVED_NAMES or name.lower() == "time":
                    raise RequestError(
                        f"delete - the predicate may reference only _measurement and tags, not {name}: {predicate}"
                    )
                yield name, value
            case _:
                raise RequestError(
                    "delete - predicate only supports equality operators and conjunctions, such as "
                    f'_measurement="air" AND room="attic": {predicate}'
                )
