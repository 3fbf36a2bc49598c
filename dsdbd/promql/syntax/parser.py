"""Parses a PromQL query into a syntax tree."""

from __future__ import annotations

from collections.abc import Container, Sequence
from typing import Any, Literal

import promql_parser as library

from dsdbd.limits import MAX_LITERAL_LIST_CHARS, MAX_PROMQL_CHARS
from dsdbd.promql.errors import parse_error
from dsdbd.promql.syntax import tree
from dsdbd.promql.syntax.durations import INSTANT, QueryTimes
from dsdbd.promql.syntax.outline import Outline

_TYPE_NAMES = {"vector": "instant vector", "matrix": "range vector"}


def parse(
    query: str, aggregations: Container[str], functions: Container[str], times: QueryTimes = INSTANT
) -> tree.Node:
    """Parse a query that may use the given aggregation operators and functions. Raises QueryParseError."""
    outline = outline_of(query, aggregations, functions, times)
    if outline.parts == ["s1"]:  # A single selector has no grammar or types left to check.
        return tree.Selector(outline.values[1], tree.Shift())
    return _Converter(outline.values, outline.operators).node(parse_outline(query, outline))


def outline_of(query: str, aggregations: Container[str], functions: Container[str], times: QueryTimes) -> Outline:
    """Check the length of a query, and return its outline. Raises QueryParseError."""
    _check_length(query, MAX_LITERAL_LIST_CHARS, "MAX_LITERAL_LIST_CHARS")
    outline = Outline(query, aggregations, functions, times)
    _check_length(query, MAX_PROMQL_CHARS + outline.pattern_chars, "MAX_PROMQL_CHARS")
    return outline


def parse_outline(query: str, outline: Outline) -> Any:
    """Return the library's syntax tree of an outline. Raises QueryParseError."""
    try:
        return library.parse(" ".join(outline.parts))
    except ValueError as error:
        raise parse_error(query, *_locate(outline, error)) from None


def _check_length(query: str, limit: int, name: str) -> None:
    if len(query) > limit:
        raise parse_error(query, 0, f"the query has {len(query)} characters, but the limit is {limit} ({name})")


def _locate(outline: Outline, error: ValueError) -> tuple[int, str]:
    """Return the position of the innermost call or parenthesized expression that is invalid, and the reason."""
    position = 0
    for start, parts in outline.groups:
        try:
            library.parse(" ".join(outline.parts[parts]))
        except ValueError as inner:
            position, error = start, inner
            break
    reason = str(error)
    if "ON and GROUP" in reason:
        return position, "a label must not occur in both on() and group_left() or group_right()"
    if reason.startswith(("expected type", "unary", "subquery")):
        reason = " ".join(_TYPE_NAMES.get(word, word) for word in reason.split(" ")).replace(
            "instant instant", "instant"
        )
    return position, reason


class _Converter:
    """Converts the library's syntax tree of an outline, replacing the placeholders with their ``values``."""

    def __init__(self, values: Sequence[Any], operators: Sequence[str]) -> None:
        self._values, self._operators = values, iter(operators)

    def node(self, parsed: Any, function: str = "") -> tree.Node:
        """Convert an expression, which is an argument of ``function`` unless that is empty."""
        kind = type(parsed)
        if kind is library.VectorSelector:
            return tree.Selector(self._named(parsed.name), self._shift(parsed))
        if kind is library.MatrixSelector:
            inner = parsed.vector_selector
            return tree.RangeSelector(
                self._named(inner.name), self._shift(inner), self._duration_ms(parsed.range), function
            )
        if kind is library.Call:
            return tree.Call(parsed.func.name, tuple([self.node(one, parsed.func.name) for one in parsed.args]))
        if kind is library.AggregateExpr:
            return self._aggregation(parsed)
        if kind is library.BinaryExpr:
            return self._binary(parsed)
        if kind is library.NumberLiteral:
            value: float = self._values[int(abs(parsed.val))]
            return value if parsed.val > 0 else -value
        if kind is library.StringLiteral:
            return str(self._values[int(parsed.val)])
        inner = self.node(parsed.expr, function)
        if kind is library.SubqueryExpr:
            lengths_ms = self._duration_ms(parsed.range), self._duration_ms(parsed.step)
            return tree.Subquery(inner, self._shift(parsed), *lengths_ms)
        return tree.Negation(inner) if kind is library.UnaryExpr else inner

    def _named(self, placeholder: str) -> Any:
        return self._values[int(placeholder[1:])]

    def _duration_ms(self, placeholder: Any) -> int:
        return 0 if placeholder is None else int(self._values[int(placeholder.total_seconds())])

    def _shift(self, parsed: Any) -> tree.Shift:
        offset_ms, at = self._duration_ms(parsed.offset), parsed.at
        if at is None:
            return tree.Shift(offset_ms)
        if at.type == library.AtModifierType.At:
            return tree.Shift(offset_ms, self._values[int(at.at.timestamp())])
        return tree.Shift(offset_ms, "start" if at.type == library.AtModifierType.Start else "end")

    def _aggregation(self, parsed: Any) -> tree.Aggregation:
        modifier = parsed.modifier
        names = frozenset(map(self._named, () if modifier is None else modifier.labels))
        grouping = tree.Grouping(names, modifier is not None and modifier.type == library.AggModifierType.Without)
        parameter = None if parsed.param is None else self.node(parsed.param)
        return tree.Aggregation(str(parsed.op), self.node(parsed.expr), parameter, grouping)

    def _binary(self, parsed: Any) -> tree.Binary:
        left = self.node(parsed.lhs)
        operands, modifier = (next(self._operators), left, self.node(parsed.rhs)), parsed.modifier
        if modifier is None or modifier.matching is None:
            return tree.Binary(*operands, modifier is not None and modifier.return_bool)
        names = frozenset(map(self._named, modifier.matching.labels))
        matching = tree.Grouping(names, modifier.matching.type == library.LabelModifierType.Exclude)
        many: Literal["left", "right"] | None = None
        if modifier.card == library.VectorMatchCardinality.ManyToOne:
            many = "left"
        elif modifier.card == library.VectorMatchCardinality.OneToMany:
            many = "right"
        includes = tuple(map(self._named, modifier.group_labels or ()))
        return tree.Binary(*operands, modifier.return_bool, matching, many, includes)
