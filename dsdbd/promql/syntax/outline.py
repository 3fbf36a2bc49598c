"""Checks the order and nesting of a query's tokens, and reduces the query to an outline for ``promql-parser``."""

from __future__ import annotations

from collections.abc import Container
from typing import Any

from dsdbd.limits import MAX_PROMQL_DEPTH, MAX_PROMQL_ELEMENTS
from dsdbd.model.metric_storage import NAME_LABEL
from dsdbd.promql.labels import OPERATORS, Matcher, check_pattern
from dsdbd.promql.syntax import literals
from dsdbd.promql.syntax.durations import Duration, QueryTimes
from dsdbd.promql.syntax.tokens import END, NUMBER, STRING, WORD, Tokens
from dsdbd.promql.syntax.tree import TRIMS

_BINARY = ("+", "-", "*", "/", "%", "^", "==", "!=", "<", "<=", ">", ">=", "and", "or", "unless", "atan2")
_EXPERIMENTAL_MODIFIERS = ("anchored", "smoothed")
_EXPERIMENTAL_FUNCTIONS = frozenset(
    (
        *("double_exponential_smoothing", "end", "fill", "fill_left", "fill_right", "histogram_quantiles", "info"),
        *("limit_ratio", "limitk", "mad_over_time", "max_of", "min_of", "range", "sort_by_label", "sort_by_label_desc"),
        *("start", "step", "ts_of_first_over_time", "ts_of_last_over_time", "ts_of_max_over_time"),
        *("ts_of_min_over_time", "start_timestamp"),
    )
)


class Outline:
    """A query in which each selector, literal and label name is replaced with its index in ``values``.

    A selector becomes ``s1``, a label name ``l1``, a string ``"1"``, and a number, duration or timestamp ``1``.

    Attributes:
        parts: The tokens of the outline.
        pattern_chars: The total length of the regular expressions in selectors.
        operators: The binary operators in order. In ``parts``, the ``TRIMS`` are replaced with comparisons.
        groups: For each call and parenthesized expression, innermost first, its position in the query and its slice of
            ``parts``.
        spans: The part of the query that has each selector, literal and duration, by its index in ``values``.
    """

    def __init__(self, query: str, aggregations: Container[str], functions: Container[str], times: QueryTimes) -> None:
        """Read a query that may use the given aggregation operators and functions. Raises QueryParseError."""
        self.operators: list[str] = []
        self.parts: list[str] = []
        self.values: list[Any] = [None]  # The parser rejects a duration of 0.
        self.groups: list[tuple[int, slice]] = []
        self.spans: dict[int, slice] = {}
        self._start = 0
        self._tokens = Tokens(query)
        self._aggregations, self._functions = aggregations, functions
        self._label_indexes: dict[str, int] = {}
        self._times = times
        self._elements = self.pattern_chars = 0
        self._expression(0)
        if self._tokens.kind != END:
            raise self._tokens.unexpected("an operator or the end of the query")

    def _add(self, value: object, template: str = "{}") -> None:
        self.parts.append(template.format(len(self.values)))
        self.spans[len(self.values)] = slice(self._start, self._tokens.position)
        self.values.append(value)

    def _copy(self, *texts: str) -> str:
        """Copy the current token to the outline if it is one of ``texts``, and return it. Otherwise, return ""."""
        text = self._tokens.accept(*texts)
        if text:
            self.parts.append(text)
        return text

    def _require(self, text: str, expected: str = "") -> None:
        self._tokens.expect(text, expected)
        self.parts.append(text)

    def _check_depth(self, depth: int) -> None:
        if depth > MAX_PROMQL_DEPTH:
            raise self._tokens.error(
                f"the query nests or chains more than {MAX_PROMQL_DEPTH} operations (MAX_PROMQL_DEPTH); simplify it"
            )

    def _count(self) -> None:
        self._elements += 1
        if self._elements > MAX_PROMQL_ELEMENTS:
            raise self._tokens.error(
                f"the query has more than {MAX_PROMQL_ELEMENTS} operands and matchers (MAX_PROMQL_ELEMENTS); split "
                "it into several queries"
            )

    def _expression(self, level: int) -> int:
        """Read an expression within ``level`` parentheses, and return an upper bound on the height of its tree."""
        operators = height = 0
        while True:
            while self._copy("+", "-"):
                operators += 1
                self._check_depth(level + operators)
            self._count_nested(level + operators)
            height = max(height, self._operand(level))
            while self._suffix(level):
                operators += 1
                self._check_depth(level + operators)
            self._check_depth(level + operators + height)
            if not self._operator():
                return operators + height
            operators += 1
            self._matching()

    def _operator(self) -> bool:
        """Read a binary operator, and return False if none follows."""
        if operator := self._tokens.accept(*_BINARY, *TRIMS):
            if operator in TRIMS and self._tokens.text.lower() == "bool":
                raise self._tokens.error("bool modifier can only be used on comparison operators")
            self.operators.append(operator)
            self.parts.append(operator[0] if operator in TRIMS else operator)
        return bool(operator)

    def _operand(self, level: int) -> int:
        """Read an operand, and return an upper bound on the height of its tree."""
        tokens = self._tokens
        position, start = tokens.position, len(self.parts)
        self._start = position
        if tokens.kind == NUMBER or tokens.text.lower() in ("inf", "nan"):
            self._add(tokens.value(tokens.kind, literals.number, "a number"))
            return 0
        if tokens.kind == STRING:
            self._add(tokens.value(STRING, literals.string, "a string"), '"{}"')
            return 0
        if tokens.kind != WORD and tokens.text not in ("(", "{"):
            raise tokens.unexpected("an expression")
        name = tokens.advance() if tokens.kind == WORD else ""
        is_aggregation = name.lower() in self._aggregations
        may_group = is_aggregation or name in _EXPERIMENTAL_FUNCTIONS
        if tokens.text != "(" and not (may_group and tokens.text.lower() in ("by", "without")):
            self._add(self._selector(name, position), "s{}")
            return 0
        if name and not is_aggregation and name not in self._functions:
            raise tokens.error(_unknown_function(name), position)
        self.parts.append(name)
        is_grouped = is_aggregation and self._grouping("by", "without")
        self._require("(")
        height = 0 if name and tokens.text == ")" else self._expression(level + 1)
        while name and self._copy(","):
            height = max(height, self._expression(level + 1))
        self._require(")", 'an operator, "," or ")"' if name else 'an operator or ")"')
        if is_aggregation and not is_grouped:
            self._grouping("by", "without")
        self.groups.append((position, slice(start, len(self.parts))))
        return height + 1

    def _suffix(self, level: int) -> bool:
        """Read a range, a subquery, an ``offset`` or an ``@`` modifier. Return False if none follows."""
        tokens = self._tokens
        self._reject_experimental()
        kind = self._copy("[", "offset", "@")
        if kind == "[":
            self._add(self._duration(level).length_ms())
            if self._copy(":") and tokens.text != "]":
                self._add(self._duration(level).length_ms())
            self._require("]")
        elif kind == "offset":
            self._add(self._duration(level).offset_ms())
        elif kind == "@" and self._copy("start", "end"):
            self._require("(")
            self._require(")")
        elif kind:
            sign = -1 if tokens.accept("+", "-") == "-" else 1
            self._add(sign * tokens.value(NUMBER, _timestamp_ms, "a Unix timestamp, start() or end()"))
        return bool(kind)

    def _duration(self, level: int) -> Duration:
        self._start = self._tokens.position
        return Duration(self._tokens, self._times, lambda depth: self._count_nested(level + depth))

    def _count_nested(self, depth: int) -> None:
        self._check_depth(depth)
        self._count()

    def _reject_experimental(self) -> None:
        if self._tokens.text in _EXPERIMENTAL_MODIFIERS:
            raise self._tokens.error(f'the modifier "{self._tokens.text}" is experimental and not supported')

    def _matching(self) -> None:
        """Read the modifiers of a binary operator."""
        self._copy("bool")
        if self._grouping("on", "ignoring") and self._copy("group_left", "group_right") and self._tokens.text == "(":
            self._label_list()

    def _grouping(self, *keywords: str) -> bool:
        """Read one of the keywords and its labels. Return False if none of the keywords follows."""
        if not self._copy(*keywords):
            return False
        self._label_list()
        return True

    def _label_list(self) -> None:
        self._require("(")
        while self._tokens.text != ")":
            self._count()
            name = self._label_name()
            # Equal names need equal placeholders, because the parser compares the labels of "on" and "group_left".
            if self._label_indexes.setdefault(name, len(self.values)) == len(self.values):
                self.values.append(name)
            self.parts.append(f"l{self._label_indexes[name]}")
            if not self._copy(","):
                break
        self._require(")", '"," or ")"')

    def _label_name(self) -> str:
        if self._tokens.kind == WORD and ":" not in self._tokens.text:
            return self._tokens.advance()
        return self._tokens.value(STRING, literals.string, "a label name")

    def _selector(self, name: str, position: int) -> tuple[Matcher, ...]:
        """Read the matchers that follow a metric name, which may be empty."""
        tokens, matchers = self._tokens, []
        if tokens.accept("{"):
            while tokens.text != "}":
                matchers.append(self._matcher())
                if not tokens.accept(","):
                    break
            tokens.expect("}", '"," or "}"')
        if name:
            if any(one.name == NAME_LABEL for one in matchers):
                raise tokens.error("metric name must not be set twice", position)
            return Matcher(NAME_LABEL, "=", name), *matchers
        if all(one.matches("") for one in matchers):
            raise tokens.error("vector selector must contain at least one non-empty matcher", position)
        return tuple(matchers)

    def _matcher(self) -> Matcher:
        tokens = self._tokens
        self._count()
        is_quoted = tokens.kind == STRING
        name = self._label_name()
        if is_quoted and tokens.text in (",", "}"):
            return Matcher(NAME_LABEL, "=", name)
        operator = tokens.accept(*OPERATORS)
        if not operator:
            raise tokens.unexpected('"=", "!=", "=~" or "!~" (quote a name that has other characters, as in {"a.b"})')
        if "~" not in operator:
            return Matcher(name, operator, tokens.value(STRING, literals.string, "a string"))
        self.pattern_chars += len(tokens.text)
        return Matcher(name, operator, tokens.value(STRING, _pattern, "a string"))


def _unknown_function(name: str) -> str:
    if name in _EXPERIMENTAL_FUNCTIONS:
        return f'function "{name}" is experimental and not supported'
    return f'unknown function with name "{name[:40]}"'


def _timestamp_ms(text: str) -> int:
    return literals.timestamp_ms(literals.number(text))


def _pattern(text: str) -> str:
    pattern = literals.string(text)
    check_pattern(pattern)
    return pattern
