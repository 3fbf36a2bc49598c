"""Parses Prometheus remote read requests, and translates each query into a SELECT of the field ``value``."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import re2

from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.influxql.parser.regexes import check_regex
from dsdbd.inputs.prometheus import messages
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS

if TYPE_CHECKING:
    from collections.abc import Iterable

_NAME = "__name__"
_OPERATORS = ("=", "!=", "=~", "!~")
"""The matcher operators, indexed by their protobuf enum value."""
_MS = 1_000_000


class Matcher(NamedTuple):
    """A condition on a label. ``operator`` is =, !=, =~ or !~, and a regular expression must match the whole value."""

    name: str
    operator: str
    value: str

    def fits(self, text: str) -> bool:
        """Return True if a label value satisfies the condition."""
        if self.operator in ("=", "!="):
            return (text == self.value) == (self.operator == "=")
        return (re2.search(self.value, text) is not None) == (self.operator == "=~")


class Query(NamedTuple):
    """A Prometheus remote read query. Both ends of the time range are inclusive."""

    min_ns: int
    max_ns: int
    matchers: tuple[Matcher, ...]

    def measurements(self, known: Iterable[str]) -> list[str]:
        """Return the measurements that match the query. ``known`` lists the measurements known to this node."""
        conditions = [one for one in self.matchers if one.name == _NAME]
        # An exact name is queried even if it is unknown here, because another node may just have created it.
        named = [one.value for one in conditions if one.operator == "=" and one.value]
        return [name for name in named[:1] or sorted(known) if all(one.fits(name) for one in conditions)]

    def statement(self, database: str, policy: str, measurements: Iterable[str]) -> ast.Select:
        """Return the query as a ``SELECT value::float FROM … WHERE … GROUP BY *`` statement."""
        time = ast.VarRef("time")
        condition: ast.Expr = ast.BinaryExpr(
            "AND",
            ast.BinaryExpr(">=", time, ast.TimeLiteral(self.min_ns)),
            ast.BinaryExpr("<=", time, ast.TimeLiteral(self.max_ns)),
        )
        for one in self.matchers:
            if one.name != _NAME:
                is_pattern = one.operator.endswith("~")
                value = ast.RegexLiteral(one.value) if is_pattern else ast.StringLiteral(one.value)
                tag = ast.VarRef(one.name, "tag")
                condition = ast.BinaryExpr("AND", condition, ast.BinaryExpr(one.operator, tag, value))
        return ast.Select(
            (ast.Field(ast.VarRef("value", "float")),),
            tuple(ast.Measurement(name, None, database, policy) for name in measurements),
            condition=condition,
            dimensions=(ast.Wildcard(),),
        )


def read_queries(body: bytes) -> list[Query]:
    """Parse the queries in a ``ReadRequest``. Raises RequestError, with InfluxDB 1.x's message if there is one."""
    try:
        request = messages.ReadRequest.FromString(body)
    except messages.DecodeError as error:
        raise RequestError("the request body is not a valid protobuf prometheus.ReadRequest") from error
    queries = []
    for query in request.queries:
        if not query.matchers:
            raise RequestError("expected matcher")
        matchers = tuple(_matcher(one.type, one.name, one.value) for one in query.matchers)
        # Timestamps are truncated to milliseconds in the response, so include all of the last millisecond.
        first_ns, last_ns = query.start_timestamp_ms * _MS, (query.end_timestamp_ms + 1) * _MS - 1
        queries.append(Query(max(first_ns, MIN_TIME_NS), min(last_ns, MAX_TIME_NS), matchers))
    return queries


def _matcher(kind: int, name: bytes, value: bytes) -> Matcher:
    if not 0 <= kind < len(_OPERATORS):
        raise RequestError(f"unknown match type {kind}")
    text = value.decode(errors="replace")
    if kind >= _OPERATORS.index("=~"):
        try:
            check_regex(text)
        except ValueError as error:
            raise RequestError(str(error)) from error
        text = f"^(?:{text})$"
    return Matcher(name.decode(errors="replace"), _OPERATORS[kind], text)
