"""Seeded random histories of writes, deletes, restarts and queries on many small measurements over many weeks.

Each series uses a distinct fraction of a second, so timestamps are unique within a measurement and the row order is
always defined.
"""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import dataclass

from tests.helpers.line_text import escape, field_text
from tests.reference.histories.questions import COPIES, WEEK_S, Questions, week_start_s

FIRST_WEEK = 2_600
"""A week in 2019, counted from the epoch."""
FAR_WEEKS = (-3_390, -1, 6_785)
"""Weeks in 1905, just before the epoch, and in 2100."""
STEP_S = 1_800
SERIES_NS = 1_000_000
TYPES = ("float", "integer", "string", "boolean")


@dataclass(frozen=True)
class Write:
    """A write request for which both servers must return the same response."""

    lines: tuple[str, ...]


@dataclass(frozen=True)
class Change:
    """A statement that changes data."""

    statement: str


@dataclass(frozen=True)
class DropShard:
    """``DROP SHARD`` for the shard that contains a timestamp, because shard IDs differ between the servers."""

    time_s: int


@dataclass(frozen=True)
class Restart:
    """A daemon restart, using SIGKILL if ``kill`` is true."""

    kill: bool


@dataclass(frozen=True)
class Ask:
    """Statements whose results must match. ``is_typed`` means that fields have mixed types, which InfluxDB omits."""

    statements: tuple[str, ...]
    is_typed: bool = False


Step = Write | Change | DropShard | Restart | Ask


@dataclass(frozen=True)
class Item:
    """A series. ``fields`` lists each field with its usual type."""

    measurement: str
    tags: tuple[tuple[str, str], ...]
    fields: tuple[tuple[str, str], ...]
    number: int

    @property
    def head(self) -> str:
        tags = "".join(f",{escape(key)}={escape(value)}" for key, value in self.tags)
        return escape(self.measurement, ", ") + tags


def household(rng: random.Random, items: int, *, is_typed: bool) -> list[Item]:
    """Return series named as in home automation, MQTT and Telegraf. If ``is_typed``, the type of ``value`` varies."""
    rooms, things = ("Bath", "Cellar", "Hall", "Attic"), ("Temp", "Light", "Door", "Power")
    made: list[Item] = []
    for number in range(items):
        room, thing = rooms[number % 4], things[number // 4 % 4]
        name = f"{room}_{thing}_{number}"
        kind = {"Temp": "float", "Power": "integer", "Light": "string", "Door": "boolean"}[thing]
        made.append(Item(name, (("item", name),), (("value", kind if is_typed else "float"),), 0))
    for number in range(items // 4):
        fields = (("value", "float"), ("quality", "integer"), ("state", "string"), ("ok", "boolean"))
        chosen = tuple(field for field in fields if rng.random() < 0.7) or fields[:1]
        for series in range(3):
            tags = (("room", rooms[series]), ("topic", f"home/{number}/{series}"))
            made.append(Item(f"home/{number}", tags, chosen, series))
    for measurement in ("cpu", "mem"):
        for series, host in enumerate(("a", "b", "c")):
            fields = (("idle", "float"), ("used", "float"), ("count", "integer"))
            made.append(Item(measurement, (("host", host),), fields, series))
    made.append(Item("untagged", (), (("value", "float"), ("other", "integer")), 0))
    return made


class History:
    """Generates the steps of a history from a seed.

    If ``is_typed`` is true, field types differ between measurements and weeks, and points are deleted only by dropping
    a measurement or shard. After other kinds of delete, InfluxDB remembers the type of the deleted points and omits
    points of other types.
    """

    def __init__(self, seed: int, *, is_typed: bool, items: int = 40, weeks: int = 30) -> None:
        self._rng = rng = random.Random(seed)
        self._is_typed = is_typed
        self.items = household(rng, items, is_typed=is_typed)
        self._weeks = [*FAR_WEEKS, *range(FIRST_WEEK, FIRST_WEEK + weeks)]
        names = sorted({item.measurement for item in self.items})
        self._questions = Questions(rng, names, self._weeks)
        self._types: dict[tuple[str, str, int], str] = {}

    def steps(self, count: int) -> Iterator[Step]:
        """Yield changes with queries before and after each change, repeating some of the queries."""
        yield self._write(self.items, self._weeks, 2)
        asked: tuple[str, ...] = ()
        for _ in range(count):
            again = self._rng.sample(asked, min(len(asked), 12))
            asked = (*again, *self._questions.some(14))
            yield Ask(asked, self._is_typed)
            yield from self._change()
            yield Ask(tuple(self._rng.sample(asked, 14)), self._is_typed)

    def _change(self) -> Iterator[Step]:
        rng = self._rng
        roll = rng.random()
        if roll < 0.5:
            some = rng.sample(self.items, rng.choice((1, 3, 20, len(self.items))))
            yield self._write(
                some, rng.sample(self._weeks, rng.choice((1, 1, 4, len(self._weeks)))), rng.choice((1, 4))
            )
            if rng.random() < 0.3:
                yield Restart(kill=rng.random() < 0.5)
        elif roll < 0.6:
            yield Restart(kill=rng.random() < 0.5)
        elif roll < 0.7:
            yield Change(self._copy())
        elif roll < 0.95:
            yield Change(self._deletion())
            if rng.random() < 0.5:
                yield self._write(rng.sample(self.items, 10), rng.sample(self._weeks, 3), 2)
        else:
            yield DropShard(week_start_s(rng.choice(self._weeks)) + WEEK_S // 2)

    # --- writes

    def _write(self, items: list[Item], weeks: list[int], points: int) -> Write:
        lines = [
            self._line(item, week_start_s(week) + self._rng.randrange(WEEK_S // STEP_S) * STEP_S, week)
            for item in items
            for week in weeks
            for _ in range(points)
        ]
        order = self._rng.random()
        if order < 0.4:
            self._rng.shuffle(lines)
        elif order < 0.7:
            lines.sort(key=lambda line: int(line.rpartition(" ")[2]))
        return Write(tuple(lines))

    def _line(self, item: Item, time_s: int, week: int) -> str:
        fields = [field for field in item.fields if self._rng.random() < 0.8] or item.fields[:1]
        values = ",".join(f"{name}={self._value(item.measurement, name, usual, week)}" for name, usual in fields)
        return f"{item.head} {values} {time_s * 10**9 + item.number * SERIES_NS}"

    def _value(self, measurement: str, field: str, usual: str, week: int) -> str:
        """Return a value of the type that the field has in this week."""
        key = measurement, field, week
        if key not in self._types:
            self._types[key] = self._rng.choice(TYPES) if self._is_typed and self._rng.random() < 0.04 else usual
        kind = self._types[key]
        number = self._rng.choice((0, 1, 2, 3, 21, 100, -7, self._rng.randrange(-1000, 1000)))
        if kind == "float":
            return field_text(number + self._rng.choice((0.0, 0.5, 0.25)))
        if kind == "integer":
            return field_text(number)
        return field_text(number > 1 if kind == "boolean" else self._rng.choice(("ON", "OFF", "", "half open", "ü")))

    # --- SELECT INTO and deletes

    def _copy(self) -> str:
        """Return a SELECT INTO that downsamples one week by day. A field has a single type within a week."""
        name, week = self._rng.choice(self.items).measurement, self._rng.choice(self._weeks)
        span = f"time >= {week_start_s(week)}s AND time < {week_start_s(week + 1)}s"
        return (
            f'SELECT last(value) AS value INTO d.{COPIES}.:MEASUREMENT FROM "{name}" WHERE {span} GROUP BY time(1d), *'
        )

    def _deletion(self) -> str:
        rng, questions = self._rng, self._questions
        item = rng.choice(self.items)
        if self._is_typed:
            return f'DROP MEASUREMENT "{item.measurement}"'
        tag = ""
        if item.tags:
            key, value = rng.choice(item.tags)
            tag = f"\"{key}\" = '{value}'"
        week = rng.choice(self._weeks)
        span = f"time >= {week_start_s(week)}s AND time < {week_start_s(week + rng.choice((1, 1, 5)))}s"
        sources = (f' FROM "{item.measurement}"', f" FROM {questions.pattern()}", "")
        source = rng.choices(sources, (6, 3, 1))[0]
        kinds = [f"DELETE{source} WHERE {span}", f"DELETE{source} WHERE {span}"]
        kinds += [
            f"DROP SERIES{source}" if source else f"DELETE WHERE {span}",
            f'DROP MEASUREMENT "{item.measurement}"',
        ]
        if tag:
            kinds += [f"DELETE{source} WHERE {tag} AND {span}", f"DROP SERIES{source} WHERE {tag}"]
            kinds += [f"DELETE{source} WHERE {tag}"]
        return rng.choice(kinds)
