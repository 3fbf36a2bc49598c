"""Formats a query in the layout of Prometheus' ``format_query``. Comments are removed."""

from __future__ import annotations

import math
import re
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np
import promql_parser as library

from dsdbd.promql.syntax import literals
from dsdbd.promql.syntax.durations import QueryTimes
from dsdbd.promql.syntax.parser import outline_of, parse_outline
from dsdbd.promql.syntax.tokens import END, NUMBER, Tokens

if TYPE_CHECKING:
    from collections.abc import Container, Iterable

    from dsdbd.promql.syntax.outline import Outline

_MAX_LINE_BYTES = 100
_ANY_TIMES = QueryTimes(step_ms=86_400_000, range_ms=365 * 86_400_000)
"""Values of ``step()`` and ``range()`` for which the durations of ordinary queries are valid."""
_PLAIN_NAME = re.compile(r"[a-zA-Z_][a-zA-Z0-9_]*")
_ESCAPES = dict(zip('\a\b\f\n\r\t\v\\"', 'abfnrtv\\"', strict=True))
_WHOLE_UNITS = ("y", "w")
"""The units that are used only for a whole number of them, so that 90 days are ``90d``."""


class _Text(NamedTuple):
    """An expression on one line, and the lines that it is divided into if it is too long."""

    flat: str
    divided: list[str]

    def lines(self) -> list[str]:
        return self.divided if self.divided and len(self.flat.encode()) > _MAX_LINE_BYTES else [self.flat]

    def indented(self, end: str = "") -> list[str]:
        return _joined("", [f"  {line}" for line in self.lines()], end)

    def within(self, start: str, end: str) -> _Text:
        return _Text(start + self.flat + end, _joined(start, self.lines(), end))


def format_query(query: str, aggregations: Container[str], functions: Container[str]) -> str:
    """Return a query with uniform spacing, indented if it is long. Raises QueryParseError."""
    outline = outline_of(query, aggregations, functions, _ANY_TIMES)
    return "\n".join(_Formatter(query, outline).text(parse_outline(query, outline)).lines())


class _Formatter:
    """Formats the library's syntax tree of an outline."""

    def __init__(self, query: str, outline: Outline) -> None:
        self._query, self._values, self._spans = query, outline.values, outline.spans
        self._operators = iter(outline.operators)

    def text(self, node: Any) -> _Text:
        kind = type(node)
        if kind is library.Call:
            return _call(node.func.name, list(map(self.text, node.args)))
        if kind is library.AggregateExpr:
            operands = [node.expr] if node.param is None else [node.param, node.expr]
            return _call(f"{node.op}{self._grouping(node.modifier)}", list(map(self.text, operands)))
        if kind is library.ParenExpr:
            return _call("", [self.text(node.expr)])
        if kind is library.BinaryExpr:
            left = self.text(node.lhs)
            operator, right = next(self._operators) + self._matching(node.modifier), self.text(node.rhs)
            return _Text(f"{left.flat} {operator} {right.flat}", [*left.indented(), operator, *right.indented()])
        if kind is library.UnaryExpr:
            return self.text(node.expr).within("-", "")
        if kind is library.SubqueryExpr:
            step = "" if node.step is None else self._duration(node.step)
            return self.text(node.expr).within("", f"[{self._duration(node.range)}:{step}]{self._shift(node)}")
        return _Text(self._leaf(node), [])

    def _leaf(self, node: Any) -> str:
        kind = type(node)
        if kind is library.VectorSelector:
            return self._selector(node) + self._shift(node)
        if kind is library.MatrixSelector:
            inner = node.vector_selector
            return f"{self._selector(inner)}[{self._duration(node.range)}]{self._shift(inner)}"
        if kind is library.StringLiteral:
            return _quoted(self._values[int(node.val)])
        text = _number(Tokens(self._written(int(abs(node.val)))).text)
        return text if node.val > 0 else "-" + text.removeprefix("+")

    def _written(self, index: int) -> str:
        return self._query[self._spans[index]]

    def _selector(self, node: Any) -> str:
        index = int(node.name[1:])
        has_name, matchers = not self._written(index).startswith("{"), self._values[index]
        texts = sorted(f"{_name(one.name)}{one.operator}{_quoted(one.value)}" for one in matchers[has_name:])
        return (matchers[0].value if has_name else "") + (f"{{{','.join(texts)}}}" if texts else "")

    def _duration(self, placeholder: Any) -> str:
        """Format a duration. Arithmetic is not computed, because it can depend on the step of a later query."""
        index = int(placeholder.total_seconds())
        tokens, parts = Tokens(self._written(index)), [""]
        while tokens.kind != END:
            is_number, text = tokens.kind == NUMBER, tokens.advance().lower()
            is_binary = text in "+-*/%^" and parts[-1].strip() not in ("", *"(,+-*/%^")
            parts.append(_number(text) if is_number else f" {text} " if is_binary else text + " " * (text == ","))
        is_literal = len([one for one in parts if one not in ("", "+", "-")]) == 1
        return _duration_text(self._values[index]) if is_literal else "".join(parts)

    def _shift(self, node: Any) -> str:
        at, text = node.at, ""
        if at is not None and at.type == library.AtModifierType.At:
            text = f" @ {self._values[int(at.at.timestamp())] / 1000:.3f}"
        elif at is not None:
            text = " @ start()" if at.type == library.AtModifierType.Start else " @ end()"
        offset = "0s" if node.offset is None else self._duration(node.offset)
        return text if offset == "0s" else f"{text} offset {offset}"

    def _labels(self, placeholders: Iterable[str]) -> str:
        return f"({', '.join(_name(self._values[int(one[1:])]) for one in placeholders)})"

    def _grouping(self, modifier: Any) -> str:
        if modifier is not None and modifier.type == library.AggModifierType.Without:
            return f" without {self._labels(modifier.labels)} "
        return f" by {self._labels(modifier.labels)} " if modifier is not None and modifier.labels else ""

    def _matching(self, modifier: Any) -> str:
        text = " bool" if modifier is not None and modifier.return_bool else ""
        if modifier is None or modifier.matching is None:
            return text
        is_on, side = modifier.matching.type == library.LabelModifierType.Include, ""
        if modifier.card == library.VectorMatchCardinality.ManyToOne:
            side = "left"
        elif modifier.card == library.VectorMatchCardinality.OneToMany:
            side = "right"
        if is_on or side or modifier.matching.labels:
            text += f" {'on' if is_on else 'ignoring'} {self._labels(modifier.matching.labels)}"
        return f"{text} group_{side} {self._labels(modifier.group_labels or ())}" if side else text


def _joined(start: str, lines: list[str], end: str) -> list[str]:
    lines = [start + lines[0], *lines[1:]]
    return [*lines[:-1], lines[-1] + end]


def _call(head: str, arguments: list[_Text]) -> _Text:
    lines = [line for at, one in enumerate(arguments, 1) for line in one.indented("," * (at < len(arguments)))]
    return _Text(f"{head}({', '.join(one.flat for one in arguments)})", [f"{head}(", *lines, ")"])


def _number(written: str) -> str:
    value = literals.number(written)
    if not math.isfinite(value):
        return "NaN" if math.isnan(value) else "+Inf"
    if written[-1].isalpha() and not written.lower().startswith("0x"):
        return _duration_text(round(value * 1000))
    return np.format_float_positional(value, trim="-")


def _duration_text(length_ms: int) -> str:
    text, left_ms = "-" * (length_ms < 0), abs(length_ms)
    for unit, unit_ms in literals.UNITS_MS.items():
        if left_ms >= unit_ms and not (unit in _WHOLE_UNITS and left_ms % unit_ms):
            text, left_ms = f"{text}{left_ms // unit_ms}{unit}", left_ms % unit_ms
    return text or "0s"


def _name(label: str) -> str:
    return label if _PLAIN_NAME.fullmatch(label) else _quoted(label)


def _quoted(text: str) -> str:
    return f'"{"".join(map(_escaped, text))}"'


def _escaped(character: str) -> str:
    if character in _ESCAPES:
        return "\\" + _ESCAPES[character]
    if character.isprintable():
        return character
    code = ord(character)
    return f"\\x{code:02x}" if character.isascii() else f"\\U{code:08x}" if code >> 16 else f"\\u{code:04x}"
