"""Finds columns that would complete a time that many rows share. This module performs no I/O.

The columns are recognized by how they count, so their names can be in any language. A column that counts from 1 to 12
can also number twelve sensors, so the result is only ever a suggestion.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence
from typing import Any

import numpy as np
import pyarrow.compute as pc

from dsdb_cli.importing.tables.arrays import integers, matches
from dsdb_cli.importing.tables.names import flag_value
from dsdb_cli.importing.tables.times import patterns
from dsdb_cli.importing.tables.times.column_names import (
    CLOCK_WORD,
    IDENTIFIER,
    MEASURED_TIME_WORD,
    PART_NAMES,
    is_time_name,
    name_word,
)
from dsdb_cli.importing.tables.times.columns import MIDNIGHT, ZONED_MIDNIGHT, TimeColumns
from dsdb_cli.importing.tables.times.format_search import format_choices
from dsdb_cli.importing.tables.times.strings import examined

_SAMPLE_ROWS = 5_000
_CYCLES = {
    "year": {"quarter": (4, 4), "month": (12, 12), "week": (52, 53), "day of the year": (54, 366)},
    "month": {"day": (3, 31)},
    "day": {"hour": (17, 24), "1h": (25, 25), "30m": (48, 50), "15m": (96, 100), "10m": (144, 150), "5m": (288, 300)},
    "hour": {"minute": (30, 59)},
    "minute": {"second": (30, 59)},
}
"""For each component of a time, the components that can follow it and the range of their largest value."""
_PAIRS = {
    "year": (("month", range(1, 13)), ("day", range(3, 32))),
    "day": (("hour", range(25)), ("minute", range(30, 60))),
}
_DIRECTIVES = {
    "quarter": "%q", "month": "%m", "week": "%V", "day of the year": "%j", "day": "%d", "hour": "%H", "minute": "%M",
    "second": "%S", "time of day": "%H%M",
}  # fmt: skip
_NEED_FORMAT = {"quarter", "week", "day of the year"}
_NAMED_PERIOD = rf"(?i)^(?:{'|'.join(patterns.MONTHS)})[a-zäéû.]{{0,7}}$|^M[01]?\d$|^Q[1-4]$"
_NAMED_PARTS = {
    **dict.fromkeys(PART_NAMES["quarter"], ("year", "quarter", r"^Q?[1-4]$")),
    "month": ("year", "month", _NAMED_PERIOD),
    **dict.fromkeys(("week", "weeknumber", "woche", "semaine", "semana"), ("year", "week", r"^[0-5]?\d$")),
    **dict.fromkeys(("settlementperiod", "tradingperiod"), ("day", "30m", r"^[1-4]?\d$|^50$")),
}
"""For the names that show a component even in a single row: the component before it, its role, and its cells."""


def is_named_part(name: str) -> bool:
    """Return whether ``Completion.named_advice`` can apply to a column."""
    return name_word(name) in _NAMED_PARTS


class Completion:
    """Examines the first rows of a table. ``fields`` are the positions of the columns that may be part of the time."""

    def __init__(self, names: Sequence[str], columns: Sequence[Any], time: TimeColumns, fields: Sequence[int]) -> None:
        self._names = names
        self._columns = [cells.slice(0, _SAMPLE_ROWS) for cells in columns]
        self._time = time
        self._cells = time.cells(self._columns)
        self._time_count = self._count(time.positions)
        self._fields = sorted(
            (one for one in fields if is_time_name(names[one]) or not IDENTIFIER.search(names[one])),
            key=lambda one: abs(one - time.positions[-1]),
        )

    def advice(self) -> str:
        """Return a sentence with the flags that give most rows a time of their own, or an empty string."""
        own, unit = self._time.positions, self._resolution()
        enough = 1.9 * self._time_count
        for one in self._fields:
            is_time = (
                patterns.are_dates(self._columns[one]) | matches(self._columns[one], patterns.UNIX_TIME)
            ).mean() > 0.9
            if is_time and self._count([one]) > (self._time_count if _are_regular(self._columns[one]) else enough):
                return f"If {self._names[one]} is the time of each row, use {self._flag([one])}."
        added = self._components(unit, {})
        if added and self._count([*own, *added]) > enough:
            return self._sentence(unit, added)
        for one in self._fields:
            if unit == "day" and CLOCK_WORD.fullmatch(name_word(self._names[one]).removeprefix("uhr")):
                return f"If {self._names[one]} is the time of day, use {self._flag([*own, one])}."
        for one in self._fields[:2] if unit else ():
            is_label = matches(self._columns[one], r"(?i)^(?:[qtk]|[kc]?w|week|quarter) ?\d\d?$|^\d\d? ?[h時时시]")
            if is_label.all() and (choices := format_choices(self._joined([*own, one]), f"{self._flag([*own, one])} ")):
                return f"Use {choices}."
        return ""

    def named_advice(self) -> str:
        """Return such a sentence if the name of a column shows that it is a part of the time, or an empty string."""
        for one in self._fields:
            unit, role, pattern = _NAMED_PARTS.get(name_word(self._names[one]), ("", "", ""))
            if role and unit == self._resolution() and matches(self._columns[one], pattern).mean() > 0.9:
                return self._sentence(unit, self._components(role, {one: role}))
        return ""

    def _sentence(self, unit: str, added: dict[int, str]) -> str:
        meanings = (
            f"{self._names[one]} is the {role if role in _DIRECTIVES else 'number of a period'}"
            for one, role in added.items()
        )
        flags = self._flag([*self._time.positions, *added]) + self._other_flags(unit, added)
        return f"If {' and '.join(meanings)}, use {flags}."

    def _resolution(self) -> str:
        """Return the smallest component that the times have, or an empty string if they have a time of day."""
        if (role := self._time.parts[-1][1]) in _CYCLES:
            return role
        cells = pc.replace_substring_regex(pc.replace_substring_regex(self._cells, ZONED_MIDNIGHT, r"\1"), MIDNIGHT, "")
        shapes = {"year": r"^\d{4}(?:\.0)?$", "month": r"^\d{4}\D{0,2}\d\d?$", "": r"\d:\d|^\d{9}"}
        return next((unit for unit, shape in shapes.items() if matches(cells, shape).mean() > 0.5), "day")

    def _components(self, unit: str, found: dict[int, str]) -> dict[int, str]:
        """Extend ``found``, whose smallest component is ``unit``, with the position and role of smaller components."""
        unit = "day" if unit == "day of the year" else unit
        free = [one for one in self._fields if one not in found] if unit in _CYCLES else []
        # Rows can skip values, or cover only a few months. Two neighbouring columns then show their roles together.
        for one in free[:4] if unit in _PAIRS else ():
            (role, largest), (next_role, next_largest) = _PAIRS[unit]
            if self._largest(one) not in largest or (unit != "year" and self._count([one]) <= 1):
                continue
            for other in (one + 1, one - 1):
                is_free = other in free and (unit != "year" or not matches(self._columns[other], "^0+$").any())
                if is_free and self._largest(other) in next_largest and self._are_sorted([*found, one, other]):
                    return self._components(next_role, found | {one: role, other: next_role})
        for one in free:
            if role := self._role(one, unit):
                return self._components(role, found | {one: role})
        return found

    def _largest(self, position: int) -> int:
        """Return the largest number of a column of small integers, or -1 for any other column."""
        cells = self._columns[position]
        return int(integers(cells).max()) if matches(cells, r"^\d\d?$").all() else -1

    def _are_sorted(self, positions: Sequence[int]) -> bool:
        """Return whether the last two of the columns mostly advance in one direction while the time is unchanged."""
        *larger, first, second = positions
        times = self._joined([*self._time.positions, *larger]).dictionary_encode().indices
        steps = np.sign(np.diff(100 * integers(self._columns[first]) + integers(self._columns[second])))
        steps = steps[(np.diff(times) == 0) & (steps != 0)]
        return len(steps) > 2 and bool(abs(steps.mean()) > 0.7)

    def _role(self, position: int, unit: str) -> str:
        cells = self._columns[position]
        if MEASURED_TIME_WORD.search(name_word(self._names[position])) and unit != "hour":
            return ""
        if unit == "year" and matches(cells, _NAMED_PERIOD).mean() > 0.9:
            return "quarter" if matches(cells, "^[Qq]").any() else "month"
        if unit == "day" and matches(cells, patterns.CLOCK_ONLY).mean() > 0.9:
            return "time of day"
        is_number = matches(cells, r"^\d{1,4}(?:\.0+)?$")
        own = self._time.positions
        is_row_number = self._time_count > 1 and self._count([*own, position]) == self._count([position])
        if is_number.mean() <= 0.9 or is_row_number:
            return ""
        numbers = integers(pc.replace_substring_regex(cells.filter(is_number), r"\..*", ""))
        if unit == "day" and 300 < numbers.max() <= 2400 and (numbers % 100 < 60).all():
            return "time of day" if _step(numbers // 100 * 60 + numbers % 100) else ""
        for role, (low, high) in _CYCLES[unit].items():
            is_clock = role in ("hour", "minute", "second")
            if low <= numbers.max() <= high and (step := _step(numbers)):
                return role if (numbers.min() <= step if is_clock else numbers.min() == step == 1) else ""
        return ""

    def _other_flags(self, unit: str, added: dict[int, str]) -> str:
        flags, roles = "", list(added.values())
        if roles[-1] not in _DIRECTIVES:
            flags = f" -period {roles.pop()}"
        own = self._time.positions
        is_named = not re.match(r"\d", str(self._columns[next(iter(added))][0]))
        has_parts = len(own) + len(roles) > 1
        if (_NEED_FORMAT & set(roles) and not is_named) or (unit, len(own)) == ("month", 1) or (flags and has_parts):
            cells = self._joined(own)
            start = {"year": "%Y", "month": re.sub(r"\d{4}(\D*)\d+", r"%Y\1%m", str(cells[0]))}.get(unit)
            parts = [start or patterns.date_format(str(cells[0]), examined(cells).order)]
            for one, role in zip(added, roles, strict=False):
                colons = str(self._columns[one][0]).count(":")
                parts.append("%H:%M:%S"[: 2 + 3 * colons] if colons else _DIRECTIVES[role])
            flags += f" -time-format {shlex.quote(' '.join(parts))}"
        return flags

    def _joined(self, positions: Sequence[int]) -> Any:
        return TimeColumns.as_text(positions).cells(self._columns)

    def _count(self, positions: Sequence[int]) -> int:
        return len(pc.unique(self._joined(positions)))

    def _flag(self, positions: Sequence[int]) -> str:
        return f"-time {flag_value(self._names[one] for one in positions)}"


def _are_regular(cells: Any) -> bool:
    steps = np.diff(np.unique(examined(cells).convert(cells).time_ns))
    return len(steps) > 2 and bool((steps == steps[0]).all())


def _step(numbers: Any) -> int:
    """Return the step by which the numbers count up or down before they start again, or 0 if they do not count."""
    steps = np.diff(numbers)
    steps = steps[steps != 0]
    if not len(steps):
        return 0
    size = int(np.abs(steps).min())
    counts = any(((own == size) | (-own >= 0.7 * np.ptp(numbers))).mean() > 0.9 for own in (steps, -steps))
    return size if counts else 0
