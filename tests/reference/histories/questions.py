"""Generates typical dashboard and ad hoc queries over many small measurements."""

from __future__ import annotations

import random
from collections.abc import Sequence

WEEK_S = 7 * 24 * 3600
MONDAY_S = 4 * 24 * 3600
"""The offset of the first Monday: weekly shard groups start on Mondays, and the epoch was a Thursday."""
COPIES = "copies"
"""The name of a non-default retention policy."""
PATTERNS = ("/./", "/^Bath_/", "/_Temp_/", "/_(Temp|Power)_/", "/home/", "/^(cpu|mem)$/", "/_Door_|untagged/", "/1$/")
FIELDS = ("value", "value", "value", "value", "*", "quality", "state", "ok", "idle", "used", '"count"', "other")
OF_ALL_TYPES = ("count", "first", "last", "mode")
AGGREGATES = (*OF_ALL_TYPES, "sum", "mean", "min", "max", "median", "spread", "stddev")
EVERY = ("1d", "1w", "6h", "4w")
FILLS = ("", "", " fill(none)", " fill(null)", " fill(previous)", " fill(0)", " fill(linear)")
SHOWS = (
    "SHOW MEASUREMENTS",
    "SHOW MEASUREMENTS WITH MEASUREMENT =~ {pattern}",
    "SHOW MEASUREMENTS WHERE room = 'Bath'",
    "SHOW SERIES",
    "SHOW SERIES FROM {source}",
    "SHOW SERIES WHERE item =~ /Temp/",
    "SHOW FIELD KEYS",
    "SHOW FIELD KEYS FROM {source}",
    "SHOW TAG KEYS",
    "SHOW TAG KEYS FROM {source}",
    "SHOW TAG VALUES WITH KEY = item",
    "SHOW TAG VALUES WITH KEY IN (room, topic)",
    "SHOW TAG VALUES FROM {source} WITH KEY =~ /./",
    "SHOW TAG VALUES WITH KEY = topic WHERE room = 'Hall'",
    "SHOW MEASUREMENT EXACT CARDINALITY",
    "SHOW TAG VALUES EXACT CARDINALITY WITH KEY = item",
)


def week_start_s(week: int) -> int:
    """Return the first second of a week."""
    return week * WEEK_S + MONDAY_S


class Questions:
    """Generates queries over the given measurements and weeks."""

    def __init__(self, rng: random.Random, names: Sequence[str], weeks: Sequence[int]) -> None:
        self._rng = rng
        self._names = names
        self._weeks = weeks

    def some(self, count: int) -> list[str]:
        """Return ``count`` random statements."""
        kinds = (self._newest, self._raw, self._aggregate, self._aggregate, self._windows, self._windows, self._show)
        made = [self._rng.choice((*kinds, self._nested, self._cast))() for _ in range(count)]
        # For a non-default retention policy, InfluxDB also returns tags that exist only in other retention policies.
        return [text.replace(f"SELECT * FROM d.{COPIES}", f"SELECT value FROM d.{COPIES}") for text in made]

    def pattern(self) -> str:
        """A regular expression that matches some measurements."""
        return self._rng.choice(PATTERNS)

    def _source(self) -> str:
        roll = self._rng.random()
        if roll < 0.5:
            return f'"{self._rng.choice(self._names)}"'
        if roll < 0.65:
            return ", ".join(f'"{name}"' for name in self._rng.sample(self._names, self._rng.choice((2, 5))))
        if roll < 0.7:
            return f"d.{COPIES}././"
        return self.pattern()

    def _span(self) -> str:
        first = week_start_s(self._rng.choice(self._weeks)) + self._rng.choice((0, 0, 86_400, 123_456))
        last = first + self._rng.choice((1, 2, 4, 10)) * WEEK_S
        return f"time >= {first}s AND time < {last}s"

    def _where(self, *, always: bool = False) -> str:
        parts = [self._span()] if always or self._rng.random() < 0.5 else []
        if self._rng.random() < 0.25:
            choice = ("value > 2", "value = 'ON'", "ok = true", "item =~ /_1/", "room = 'Bath'", "host != 'a'")
            parts.append(self._rng.choice(choice))
        return " WHERE " + " AND ".join(parts) if parts else ""

    def _group(self) -> str:
        return self._rng.choice(("", "", " GROUP BY *", " GROUP BY item", " GROUP BY room, host"))

    def _field(self) -> str:
        return self._rng.choice(FIELDS)

    def _call(self) -> str:
        field = self._field()
        return f"{self._rng.choice(OF_ALL_TYPES if field in ('state', 'ok') else AGGREGATES)}({field})"

    def _newest(self) -> str:
        source, field = self._source(), self._field()
        if self._rng.random() < 0.5:
            return f"SELECT last({field}) FROM {source}{self._where()}{self._group()}"
        count = self._rng.choice((1, 1, 10))
        return f"SELECT {field} FROM {source}{self._where()}{self._group()} ORDER BY time DESC LIMIT {count}"

    def _raw(self) -> str:
        limit = self._rng.choice(("", "", " LIMIT 5", " LIMIT 3 OFFSET 2"))
        columns = self._rng.choice((self._field(), self._field(), "value, quality", "value, item, room", "*"))
        return f"SELECT {columns} FROM {self._source()}{self._where()}{self._group()}{limit}"

    def _aggregate(self) -> str:
        call = self._call()
        if self._rng.random() < 0.2:
            call = "first(value), last(value), count(value)"
        return f"SELECT {call} FROM {self._source()}{self._where()}{self._group()}"

    def _windows(self) -> str:
        call = self._call()
        group = self._group()
        group = f"{group}, time(" if group else " GROUP BY time("
        every, fill = self._rng.choice(EVERY), self._rng.choice(FILLS)
        return f"SELECT {call} FROM {self._source()}{self._where(always=True)}{group}{every}){fill}"

    def _nested(self) -> str:
        inner = f"SELECT last(value) AS x FROM {self._source()}{self._where()} GROUP BY item"
        return f"SELECT {self._rng.choice(('sum', 'max', 'count'))}(x) FROM ({inner})"

    def _cast(self) -> str:
        kind = self._rng.choice(("float", "integer", "string", "boolean"))
        call = self._rng.choice(("value::{}", "last(value::{})", "count(value::{})")).format(kind)
        return f"SELECT {call} FROM {self._source()}{self._where()}"

    def _show(self) -> str:
        return self._rng.choice(SHOWS).format(pattern=self.pattern(), source=self._source())
