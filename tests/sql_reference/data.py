"""Random writes and deletes, applied to the daemons and to a model from which the reference tables are built."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, Any

import pyarrow as pa

if TYPE_CHECKING:
    import random
    from collections.abc import Iterator

Value = float | int | str | bool
Series = tuple[tuple[str, str], ...]
SECOND_NS = 10**9
HOUR_NS = 3_600 * SECOND_NS
TAG_VALUES = {
    "host": ("a", "b", "B", "web1", "web2", "it's", "ü"),
    "rack": ("1", "2", "10"),
    "Zone": ("east", "west"),
    "Host": ("a", "x"),
}
_TYPES = {float: pa.float64(), int: pa.int64(), str: pa.string(), bool: pa.bool_()}
_FIELDS: dict[str, type] = {"v": float, "n": int, "Rare": float, "big": int, "s": str, "ok": bool}
_PRESENCE = {"v": 0.7, "n": 0.6, "Rare": 0.05, "big": 0.1, "s": 0.3, "ok": 0.3, "V": 0.5}
_RECENT = (
    "2020-12-31T23:00Z",  # a new year
    "2021-03-28T01:00Z",  # daylight saving time starts in Europe
    "2021-04-03T15:00Z",  # Lord Howe Island sets its clocks back by half an hour
    "2021-10-31T01:00Z",
    "2021-11-07T06:00Z",
)
_HISTORICAL = (
    "1883-11-18T17:00Z",  # New York leaves local mean time
    "1937-06-30T22:40Z",  # Amsterdam's offset changes by 28 seconds
    "1970-01-01T00:00Z",
    "1972-01-07T00:44Z",  # Monrovia leaves -00:44:30
    "2006-10-29T02:31Z",  # St. John's sets its clocks back at 00:01
)


def _ns(text: str) -> int:
    return int(datetime.fromisoformat(text).timestamp()) * SECOND_NS


@dataclass
class Table:
    """A measurement. Its points are near the timestamps in ``centres``, which are in different shard groups.

    ``changes``: the type of a field near each centre. ``unique_times``: no two points share a microsecond, so ORDER BY
    time has one result. ``twins``: it also has the tag ``Host`` and the field ``V``.
    """

    name: str
    centres: list[int]
    changes: dict[str, tuple[type, ...]] = field(default_factory=dict)
    unique_times: bool = True
    twins: bool = False
    points: dict[tuple[Series, int], dict[str, Value]] = field(default_factory=dict)
    _microseconds: set[int] = field(default_factory=set)

    @property
    def tags(self) -> list[str]:
        return sorted(tag for tag in TAG_VALUES if self.twins or tag != "Host")

    @property
    def fields(self) -> dict[str, type]:
        return dict(sorted((_FIELDS | ({"V": float} if self.twins else {})).items()))

    def write(self, chance: random.Random, count: int) -> list[str]:
        """Add and overwrite random points, and return their lines."""
        known = list(self.points)
        keys = dict.fromkeys(
            chance.choice(known) if known and chance.random() < 0.3 else self._new_key(chance) for _ in range(count)
        )
        lines = []
        for series, time_ns in keys:
            names = [name for name in self.fields if chance.random() < _PRESENCE[name]]
            if ("host", "b") in series:  # a group without any value in the most used fields
                names = [name for name in names if name not in ("v", "n")]
            lines.append(self._put(chance, series, time_ns, names or ["ok"]))
        return lines

    def write_every_column(self, chance: random.Random) -> list[str]:
        """Add a point with every tag and field near each centre, so that deletes never remove a column or a type."""
        series = tuple((tag, TAG_VALUES[tag][0]) for tag in self.tags)
        return [self._put(chance, series, self._new_time(chance, centre), list(self.fields)) for centre in self.centres]

    def delete(self, chance: random.Random) -> str:
        """Delete random points, and return the InfluxQL statement."""
        tag = chance.choice(("host", "rack"))
        value = chance.choice([one for one in TAG_VALUES[tag] if "'" not in one])
        low = chance.choice(self.centres) + chance.randrange(-30, 5) * HOUR_NS
        high = low + chance.randrange(1, 40) * HOUR_NS
        by_tag, by_time = chance.choices(((True, True), (False, True), (True, False)), (3, 1, tag == "host"))[0]
        for series, time_ns in list(self.points):
            if (not by_tag or (tag, value) in series) and (not by_time or low <= time_ns < high):
                del self.points[series, time_ns]
        conditions = [f"{tag} = '{value}'"] * by_tag + [f"time >= {low} AND time < {high}"] * by_time
        return f'DELETE FROM "{self.name}" WHERE {" AND ".join(conditions)}'

    def _new_key(self, chance: random.Random) -> tuple[Series, int]:
        series = tuple((tag, chance.choice(TAG_VALUES[tag])) for tag in self.tags if chance.random() < 0.8)
        if chance.random() < 0.5:  # long series
            series = tuple(pair for pair in series if pair[0] == "host")
        return series, self._new_time(chance, chance.choice(self.centres))

    def _new_time(self, chance: random.Random, centre: int) -> int:
        while True:
            grid_s, spread_s = chance.choice(((1, 1_800), (60, 7_200), (900, 14_400), (3_600, 100_000), (1, 100_000)))
            time_ns = (centre // SECOND_NS + chance.randint(-spread_s, spread_s)) // grid_s * grid_s * SECOND_NS
            time_ns += chance.choice((0, 0, -1, 1, 999, 1_000, -1_001, -400_000, chance.randrange(SECOND_NS)))
            if not self.unique_times or time_ns // 1_000 not in self._microseconds:
                self._microseconds.add(time_ns // 1_000)
                return time_ns

    def _put(self, chance: random.Random, series: Series, time_ns: int, names: list[str]) -> str:
        nearest = min(range(len(self.centres)), key=lambda index: abs(self.centres[index] - time_ns))
        kinds = self.fields | {name: types[nearest] for name, types in self.changes.items()}
        values = {name: _value(chance, name, kinds[name]) for name in names}
        self.points.setdefault((series, time_ns), {}).update(values)
        tags = "".join(f",{tag}={value}" for tag, value in series)
        return f"{self.name}{tags} {','.join(f'{name}={_line_value(one)}' for name, one in values.items())} {time_ns}"

    def columns(self) -> Iterator[tuple[str, Any]]:
        """Yield the name and the Arrow array of each column that ``*`` selects."""
        yield "time", pa.array([time_ns // 1_000 for _, time_ns in self.points], pa.timestamp("us", "UTC"))
        for tag in self.tags:
            yield tag, pa.array([dict(series).get(tag) for series, _ in self.points], pa.string())
        for name, kind in self.fields.items():
            if name in self.changes:  # these have been floats at some time; integers are converted
                yield name, self._values(name, float, int)
            else:
                yield name, self._values(name, kind)
        if "s" in self.changes:
            yield "s::string", self._values("s", str)
            yield "s::boolean", self._values("s", bool)

    def hidden_columns(self) -> Iterator[tuple[str, Any]]:
        """Yield the columns that exist only if a statement references them explicitly."""
        yield "time_ns", pa.array([time_ns for _, time_ns in self.points], pa.int64())
        if "s" in self.changes:
            yield "s::integer", self._values("s", int, float)

    def _values(self, name: str, *kinds: type) -> Any:
        """Return a field's values of the given types, converted to the first type."""
        values = [point.get(name) for point in self.points.values()]
        return pa.array([kinds[0](value) if type(value) in kinds else None for value in values], _TYPES[kinds[0]])


def new_tables() -> list[Table]:
    recent = [_ns(text) for text in _RECENT]
    weeks = [_ns(f"2021-06-{day:02}T12:00Z") for day in (3, 10, 17, 24)]  # shard groups start on Mondays
    return [
        Table("cpu", recent),
        Table("history", [_ns(text) for text in _HISTORICAL], unique_times=False),
        Table("changed", weeks, changes={"v": (int, float, int, float), "s": (float, str, bool, int)}),
        Table("Twins", recent[:2], twins=True),
        Table("twins", recent[1:3]),
    ]


def _value(chance: random.Random, name: str, kind: type) -> Value:
    if kind is float:
        return chance.randrange(-100, 100) + chance.choice((0.25, 0.5, 0.75))  # exact sums, in any order
    if kind is int:
        return chance.choice((1, 1, -1)) * (2**62 + chance.randrange(9)) if name == "big" else chance.randrange(-20, 80)
    return chance.random() < 0.5 if kind is bool else chance.choice(("", "up", "down", "Up"))


def _line_value(value: Value) -> str:
    if isinstance(value, str):
        return f'"{value}"'
    return f"{value}i" if type(value) is int else str(value)
