"""Generates batches of points and delete conditions."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.model_based.conditions import Comparison, Junction
from tests.model_based.reference import START, TYPES, WEEK, WEEKS, Key, group_types, type_of

if TYPE_CHECKING:
    import random

    from tests.model_based.conditions import Condition
    from tests.model_based.reference import Fields, GroupField, Points, Tags, Value

MEASUREMENTS = ("pump", "room", "tank")
WORDS = ("ok", "fault", "idle")
"""The values of string fields, and of the tag ``state``. ``state`` is also a field."""
_USUAL_TYPES = {"value": "float", "n": "integer", "status": "string", "alarm": "boolean", "state": "string"}
_SIZES = (3, 5, 7, 9, 15, 17, 31, 33, 65, 130)
_REAL_SIZES = (9, 17, 33, 65, 255, 257, 1000, 1025, 2049, 4000, 4097, 16_385, 66_000)
_MAX_COLUMNS = 1025
_MAX_MEASUREMENTS = 33

Batch = list[tuple[Key, "Fields"]]


def line_of(key: Key, fields: Fields) -> str:
    formats = {"float": "{}", "integer": "{}i", "string": '"{}"', "boolean": "{}"}
    values = ",".join(f"{name}={formats[type_of(value)].format(value)}" for name, value in fields.items())
    return f"{key.series} {values} {key.time}"


class Workload:
    """Each seed has its own mix of measurements, weeks, series and fields, so that seeds reach different states."""

    def __init__(self, source: random.Random, *, real_sizes: bool) -> None:
        self._random = source
        self._sizes = _REAL_SIZES if real_sizes else _SIZES
        self._max_columns = _MAX_COLUMNS if real_sizes else 17
        self.measurements = MEASUREMENTS[: source.choice((1, 2, 2, 3))]
        self._weeks = source.choice((1, 2, 4, WEEKS, WEEKS))
        self._hosts = source.choice((["a"], ["a", "b"], ["a", "b", "c", ""]))
        self._type_changes = source.choice((0.05, 0.3, 0.5))
        self._shares = {
            "value": source.choice((0.7, 1.0)),
            "n": source.choice((0.0, 0.5, 1.0)),
            "status": source.choice((0.2, 0.6)),
            "alarm": source.choice((0.02, 0.2)),
            "state": source.choice((0.05, 0.1, 0.3)),
        }
        self._state_tags = source.choice((0.05, 0.2, 0.5))
        self._types: dict[GroupField, str] = {}

    # --- points

    def small_batch(self, policy: str, points: Points) -> Batch:
        """A few points of one measurement, in one week or several."""
        self._types = group_types(points)
        name, week = self._random.choice(self.measurements), self._week()
        weeks = self._random.choice(([week], [week], range(self._weeks)))
        shares = self._field_shares()
        keys = [
            Key(policy, name, self._tags(), self._time(week))
            for week in weeks
            for _ in range(self._random.choice((1, 1, 1, 2, 5)))
        ]
        return [(key, self._fields(key, shares)) for key in keys]

    def large_batch(self, policy: str, points: Points) -> Batch:
        """Many rows, series, measurements, fields or tag keys; the number is next to a threshold."""
        self._types = group_types(points)
        shape = self._random.choice(("rows", "rows", "series", "series", "grid", "measurements", "fields", "tags"))
        size, shares = self._random.choice(self._sizes), self._field_shares()
        first = Key(policy, self._random.choice(self.measurements), self._tags(), START + self._week() * WEEK)
        columns = range(min(size, self._max_columns))
        if shape == "fields":
            width = self._random.choice((1, len(columns)))
            return [
                (key, self._fields(key, {f"f{column + offset}": 1.0 for offset in range(width)}))
                for column in columns[::width]
                for key in [first._replace(time=first.time + column)]
            ]
        if shape == "tags":
            keys = [first._replace(tags=tuple(sorted((f"t{column}", "x") for column in columns)))]
        elif shape == "measurements":
            keys = [first._replace(measurement=f"m{number}") for number in range(min(size, _MAX_MEASUREMENTS))]
        else:
            series = {"rows": 1, "series": size, "grid": 5}[shape]
            keys = [
                first._replace(
                    tags=tuple(sorted((*first.tags, ("id", str(row % series))))) if series > 1 else first.tags,
                    time=first.time + row // series * 30,
                )
                for row in range(size)
            ]
        if self._random.random() < 0.3:
            self._random.shuffle(keys)
        return [(key, self._fields(key, shares)) for key in keys]

    def fleet(self, policy: str, points: Points) -> Batch:
        """One point from each of several senders, in any week. One sender may have most of the series."""
        self._types = group_types(points)
        name, time = self._random.choice(self.measurements), self._time(self._random.randrange(WEEKS))
        tag, busy = self._random.choice(("host", "host", "t0")), self._random.choice("abe")
        senders = [*"abefgh", *busy * self._random.choice((0, 12))]
        series = [tuple(sorted({tag: sender, "id": str(number)}.items())) for number, sender in enumerate(senders)]
        keys = [Key(policy, name, tags, time) for tags in series]
        return [(key, self._fields(key, self._shares)) for key in keys]

    def stream(self, policy: str, points: Points) -> list[Batch]:
        """Consecutive points of one series, one per batch; one batch also carries a point that was delayed."""
        self._types = group_types(points)
        tags = (("id", f"s{self._random.randrange(100)}"),)
        first = Key(policy, self._random.choice(self.measurements), tags, START + self._week() * WEEK + 7200)
        batches = [[first._replace(time=first.time + 60 * row)] for row in range(self._random.choice((3, 5, 10, 12)))]
        self._random.choice(batches[1:]).append(first._replace(time=first.time + 30))
        return [[(key, self._fields(key, {})) for key in keys] for keys in batches]

    def overwrites(self, policy: str, points: Points) -> Batch:
        """Existing points: repeated exactly, or with new values for some fields. A point may occur twice."""
        self._types = group_types(points)
        keys = self._random.choices(
            [key for key in points if key.policy == policy], k=self._random.choice((1, 1, 3, 20))
        )
        if self._random.random() < 0.5:
            return [(key, points[key]) for key in keys]
        shares = self._field_shares()
        return [(key, self._fields(key, shares)) for key in keys]

    def points_sharing_a_name(self, policy: str, other_policy: str, points: Points) -> tuple[Batch, Batch]:
        """A point in ``other_policy`` that may have the tag ``state``, and a point in ``policy`` with that field."""
        self._types = group_types(points)
        key = Key(policy, self._random.choice(self.measurements), (("host", "a"),), self._time(self._week()))
        tags = self._random.choice((key.tags, (*key.tags, ("state", self._random.choice(WORDS)))))
        other = key._replace(policy=other_policy, tags=tags, time=self._time(key.week))
        return [(other, self._fields(other, {}))], [(key, self._fields(key, {"state": 1.0}))]

    def other_type(self, key: Key, name: str, value: Value) -> Batch:
        """A point in the same shard group in which a field has a different type."""
        kind = self._random.choice([kind for kind in TYPES if kind != type_of(value)])
        return [(key._replace(time=self._time(key.week)), {name: self._value(kind)})]

    def _week(self) -> int:
        return self._random.randrange(self._weeks)

    def _time(self, week: int) -> int:
        """Few distinct times, so that points collide; they include the first and last second of the shard group."""
        return START + week * WEEK + self._random.choice((*range(0, 1200, 60), 3600, 86_400, WEEK - 1))

    def _tags(self) -> Tags:
        state = self._random.choice(WORDS) if self._random.random() < self._state_tags else ""
        return tuple(tag for tag in (("host", self._random.choice(self._hosts)), ("state", state)) if tag[1])

    def _field_shares(self) -> dict[str, float]:
        """Omit some fields from a whole batch, so that blocks, shards and retention policies have different fields."""
        return {name: share for name, share in self._shares.items() if self._random.random() < 0.4 + share / 2}

    def _fields(self, key: Key, shares: dict[str, float]) -> Fields:
        names = [name for name, share in shares.items() if self._random.random() < share] or ["value"]
        return {name: self._value(self._type((key.policy, key.week, key.measurement, name))) for name in names}

    def _type(self, scope: GroupField) -> str:
        if scope not in self._types:
            changes = scope[-1] == "value" and self._random.random() < self._type_changes
            self._types[scope] = self._random.choice(TYPES) if changes else _USUAL_TYPES.get(scope[-1], "float")
        return self._types[scope]

    def _value(self, kind: str) -> Value:
        """Floats are multiples of a quarter, so their sums are exact in any order."""
        number = self._random.randrange(-8, 40)
        return {"float": number / 4, "integer": number, "string": WORDS[number % 3], "boolean": number % 2 == 0}[kind]

    # --- conditions, built from an existing point so that they match something

    def time_condition(self, key: Key) -> Condition:
        start, point = START + key.week * WEEK, Comparison("time", "=", key.time)
        low, high = self._random.choice(((start, start + WEEK), (key.time, key.time + 90), (start - 60, key.time)))
        span = Junction("AND", (Comparison("time", ">=", low), Comparison("time", "<", high)))
        bound = Comparison("time", self._random.choice(("<", "<=", ">", ">=")), key.time)
        either = Junction("OR", (point, Comparison("time", "=", self._time(max(0, key.week - 1)))))
        return self._random.choice((point, point, point, span, span, bound, either))

    def tag_condition(self, key: Key) -> Condition:
        name, value = self._random.choice((*key.tags[:3], ("host", self._random.choice(("a", "b", "")))))
        operator = self._random.choice(("=", "=", "=", "!=", "=~", "!~"))
        literal = f"^({value}|b|1.)$" if "~" in operator else value
        return Comparison(name, operator, literal, self._random.choice(("", "tag")) if name == "state" else "")

    def value_condition(self, fields: Fields) -> Condition:
        names = list(fields)
        (name,) = self._random.choices(names, [3 if name in ("status", "state") else 1 for name in names])
        value = fields[name] if self._random.random() < 0.8 else self._value(self._random.choice(TYPES))
        operators = {"string": ("=", "=", "!=", "!=", "!=", "=~", "!~", "!~"), "boolean": ("=", "!=")}
        operator = self._random.choice(operators.get(type_of(value), ("=", "=", "!=", "<", "<=", ">", ">=")))
        return Comparison(name, operator, value, self._random.choice(("", "", "field")) if name == "state" else "")
