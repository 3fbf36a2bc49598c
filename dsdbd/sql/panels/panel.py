"""The description of a panel's shape, and the conditions that result from its literals. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

import msgspec

from dsdbd.model.predicate import AllOf, AnyOf, TagEquals, TagPredicate
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.sql.panels.shape import microseconds

if TYPE_CHECKING:
    from collections.abc import Sequence

MAX_CELLS = 32_768
"""The maximum number of values in a panel's partial aggregates. The event loop builds and holds the whole result."""


class TimeBound(msgspec.Struct, frozen=True, array_like=True):
    """A comparison of ``time`` with the literal at an index, or with ``ago_us`` before now if the index is None."""

    operator: Literal["=", "<", "<=", ">", ">="]
    literal: int | None
    ago_us: int = 0


class TagTest(msgspec.Struct, frozen=True, array_like=True):
    """A test of whether a tag has one of the literals at the given indices. An absent tag fails either form."""

    key: str
    literals: tuple[int, ...]
    is_negated: bool


class Output(msgspec.Struct, frozen=True, array_like=True):
    """A result column. ``position`` is the index of a tag in the plan's dimensions, or of an aggregate in its calls.

    ``time`` is the start of the bucket, ``epoch`` is the same in seconds, and ``rows`` counts the points.
    """

    kind: Literal["tag", "time", "epoch", "rows", "count", "sum", "avg", "low", "high"]
    position: int = 0


class Panel(msgspec.Struct, frozen=True):
    """What all statements of a shape have in common.

    Attributes:
        plan: The encoded query plan, whose source and time range are replaced for each statement.
        schema: The schema of the result, as an Arrow IPC stream.
        order: The sort keys, which are tags or the bucket, each with whether it descends.
        limit: The maximum number of rows, or None.
    """

    plan: bytes
    schema: bytes
    bounds: tuple[TimeBound, ...]
    tests: tuple[TagTest, ...]
    outputs: tuple[Output, ...]
    order: tuple[tuple[Output, bool], ...]
    limit: int | None

    @property
    def reads_clock(self) -> bool:
        """Whether a bound of the time range depends on ``now()``."""
        return any(bound.literal is None for bound in self.bounds)

    def time_range(self, literals: Sequence[str], now_us: int) -> tuple[int, int] | None:
        """Return the inclusive time range in nanoseconds, or None if only a worker can interpret a literal."""
        low, high = MIN_TIME_NS, MAX_TIME_NS
        for bound in self.bounds:
            time_us = now_us - bound.ago_us if bound.literal is None else microseconds(literals[bound.literal])
            if time_us is None:
                return None
            # SQL sees the times of the points in whole microseconds.
            if bound.operator in ("=", ">=", ">"):
                low = max(low, (time_us + (bound.operator == ">")) * 1_000)
            if bound.operator in ("=", "<=", "<"):
                high = min(high, (time_us + (bound.operator != "<")) * 1_000 - 1)
        return low, high

    def predicate(self, literals: Sequence[str]) -> TagPredicate:
        """Return the predicate of the series that the statement selects."""
        parts: list[TagPredicate] = []
        for test in self.tests:
            equal = [TagEquals(test.key, literals[at], test.is_negated) for at in test.literals]
            if test.is_negated:
                parts += [*equal, TagEquals(test.key, "", negated=True)]
            else:
                parts.append(equal[0] if len(equal) == 1 else AnyOf(tuple(equal)))
        return parts[0] if len(parts) == 1 else AllOf(tuple(parts))
