"""WHERE conditions: their InfluxQL text, and whether a point satisfies them."""

from __future__ import annotations

import operator
import re
from typing import TYPE_CHECKING, NamedTuple

from tests.model_based.reference import START, WEEK, WEEKS, type_of

if TYPE_CHECKING:
    from collections.abc import Collection

    from tests.model_based.reference import Fields, Key, Value

_OPERATORS = {
    "=": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
    "=~": lambda value, pattern: re.search(pattern, value) is not None,
    "!~": lambda value, pattern: re.search(pattern, value) is None,
}


def _comparable_type(value: Value) -> str:
    return "float" if type_of(value) == "integer" else type_of(value)


class Comparison(NamedTuple):
    """``name`` is ``time`` (in seconds), a tag key or a field key; ``cast`` is ``tag``, ``field`` or empty."""

    name: str
    operator: str
    literal: Value
    cast: str = ""

    def __str__(self) -> str:
        if self.name == "time":
            literal = f"{self.literal}s"
        elif "~" in self.operator:
            literal = f"/{self.literal}/"
        else:
            literal = f"'{self.literal}'" if isinstance(self.literal, str) else str(self.literal).lower()
        return f"{self.name}{'::' if self.cast else ''}{self.cast} {self.operator} {literal}"

    def comparisons(self) -> list[Comparison]:
        return [self]

    def weeks(self) -> set[int]:
        """Return the shard groups that the condition's time range touches."""
        if self.name != "time":
            return set(range(WEEKS))
        if self.operator == "=":
            return {(self.literal - START) // WEEK}
        offset_ns = WEEK * 10**9 - 1 if ">" in self.operator else 0
        compare = _OPERATORS[self.operator]
        return {
            week for week in range(WEEKS) if compare((START + week * WEEK) * 10**9 + offset_ns, self.literal * 10**9)
        }

    def matches(self, key: Key, fields: Fields, field_names: Collection[str], required: Collection[str] = ()) -> bool:
        """A missing field or a value of another type never matches. A missing tag is empty, unless ``required``."""
        if self.name == "time":
            value = key.time
        elif self.cast == "field" or (not self.cast and self.name in field_names):
            value = fields.get(self.name)
        else:
            value = dict(key.tags).get(self.name, None if not self.cast and self.name in required else "")
        if value is None or _comparable_type(value) != _comparable_type(self.literal):
            return False
        return _OPERATORS[self.operator](value, self.literal)


class Junction(NamedTuple):
    """Conditions joined by ``AND`` or ``OR``."""

    operator: str
    parts: tuple[Condition, ...]

    def __str__(self) -> str:
        return f" {self.operator} ".join(
            f"({part})" if isinstance(part, Junction) else str(part) for part in self.parts
        )

    def comparisons(self) -> list[Comparison]:
        return [comparison for part in self.parts for comparison in part.comparisons()]

    def weeks(self) -> set[int]:
        weeks = [part.weeks() for part in self.parts]
        return set(range(WEEKS)).intersection(*weeks) if self.operator == "AND" else set().union(*weeks)

    def matches(self, key: Key, fields: Fields, field_names: Collection[str], required: Collection[str] = ()) -> bool:
        combine = all if self.operator == "AND" else any
        return combine(part.matches(key, fields, field_names, required) for part in self.parts)


Condition = Comparison | Junction
EVERYTHING = Junction("AND", ())


def where(condition: Condition) -> str:
    return "" if condition == EVERYTHING else f" WHERE {condition}"
