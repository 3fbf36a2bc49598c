"""The syntax tree of a PromQL expression. Durations and timestamps are in milliseconds."""

from __future__ import annotations

from typing import Literal, TypeAlias

import msgspec

from dsdbd.promql.labels import Matcher

TRIMS = ("</", ">/")
"""The operators that remove the observations above or below a limit from a native histogram."""


class Shift(msgspec.Struct, frozen=True):
    """The ``offset`` and ``@`` modifiers of a selector or subquery."""

    offset_ms: int = 0
    at: int | Literal["start", "end"] | None = None


class Selector(msgspec.Struct, frozen=True):
    """An instant vector selector. The metric name is one of the matchers."""

    matchers: tuple[Matcher, ...]
    shift: Shift


class RangeSelector(msgspec.Struct, frozen=True):
    """A range vector selector. ``function`` is the name of the function that it is passed to, if any."""

    matchers: tuple[Matcher, ...]
    shift: Shift
    range_ms: int
    function: str = ""
    keeps_stale_markers: bool = False
    """Set by federation, which needs both the timestamp of the last sample and whether the series has ended."""


class Subquery(msgspec.Struct, frozen=True):
    """A subquery. ``step_ms`` is 0 if the query does not specify a resolution."""

    inner: Node
    shift: Shift
    range_ms: int
    step_ms: int


class Call(msgspec.Struct, frozen=True):
    """A function call."""

    name: str
    arguments: tuple[Node, ...]


class Grouping(msgspec.Struct, frozen=True):
    """The labels of ``by`` and ``on`` or, if ``excludes`` is true, of ``without`` and ``ignoring``."""

    names: frozenset[str]
    excludes: bool


class Aggregation(msgspec.Struct, frozen=True):
    """An aggregation across series."""

    name: str
    operand: Node
    parameter: Node | None
    grouping: Grouping


class Negation(msgspec.Struct, frozen=True):
    """The unary minus."""

    operand: Node


class Binary(msgspec.Struct, frozen=True):
    """A binary operation. ``many`` is the side of ``group_left`` or ``group_right``, which ``includes`` labels."""

    operator: str
    left: Node
    right: Node
    returns_bool: bool = False
    matching: Grouping = Grouping(frozenset(), excludes=True)
    many: Literal["left", "right"] | None = None
    includes: tuple[str, ...] = ()


Node: TypeAlias = float | str | Selector | RangeSelector | Subquery | Call | Aggregation | Negation | Binary


def children(node: Node) -> tuple[Node, ...]:
    """Return the operands and arguments of a node."""
    if isinstance(node, Call):
        return node.arguments
    if isinstance(node, Binary):
        return node.left, node.right
    if isinstance(node, Aggregation):
        return (node.operand,) if node.parameter is None else (node.parameter, node.operand)
    if isinstance(node, Negation):
        return (node.operand,)
    return (node.inner,) if isinstance(node, Subquery) else ()
