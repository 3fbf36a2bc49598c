"""Joins the columns that contain the components of a timestamp into one string per row."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

import pyarrow.compute as pc

from dsdb_cli.importing.tables.arrays import matches, to_ascii
from dsdb_cli.importing.tables.sparse import dense
from dsdb_cli.importing.tables.times.column_names import PART_NAMES
from dsdb_cli.importing.tables.times.patterns import HOUR_RANGE

MIDNIGHT = r"[T ]0?0:00(?::00(?:\.0+)?)?$"
ZONED_MIDNIGHT = r"^(\d{4}-\d\d-\d\d)[T ]00:00(?::00(?:\.0+)?)?(Z|[+-]\d\d:?\d\d)$"
_DIGITS = {"hhmm": 4, "hhmmss": 6, "day_of_year": 3, "hour": 2, "minute": 2, "second": 2, "millisecond": 3}
_SEPARATORS = {
    "month": "-",
    "day": "-",
    "day_of_year": "-",
    "quarter": "Q",
    "minute": ":",
    "second": ":",
    "millisecond": ".",
}


@dataclass(frozen=True, slots=True)
class TimeColumns:
    """The columns that are joined into one string per row: each column's position and its role.

    The roles are ``date`` (with or without a time of day), ``clock``, ``hhmm`` and ``hhmmss`` (a time of day as a
    number), ``millisecond``, ``half`` (AM or PM), ``zone``, the keys of ``PART_NAMES``, ``zoned_date`` (midnight
    with a UTC offset), and ``text`` for a column that -time-format describes.
    """

    parts: tuple[tuple[int, str], ...]

    @classmethod
    def as_text(cls, positions: Iterable[int]) -> TimeColumns:
        """Return columns that are joined with spaces, as for -time-format."""
        return cls(tuple((position, "text") for position in positions))

    @property
    def positions(self) -> list[int]:
        """The positions of the time columns in the table."""
        return [position for position, _ in self.parts]

    def cells(self, columns: Sequence[Any]) -> Any:
        """Return the time of each row as one string."""
        if len(self.parts) == 1 and self.parts[0][1] in ("date", "text"):
            return dense(columns[self.parts[0][0]])
        roles = {role for _, role in self.parts}
        joined = None
        for position, role in self.parts:
            cells = to_ascii(dense(columns[position]))
            if role in PART_NAMES:
                cells = pc.replace_substring_regex(cells, r"\.0+$", "")
            if role == "hour":  # A letter marks the hour that repeats when the clocks go back.
                cells = pc.replace_substring_regex(cells, r"^(0?2)[AaBb]$", r"\1")
            if role == "year":
                cells = pc.replace_substring_regex(cells, r"^([5-9]\d)$", r"19\1")
                cells = pc.replace_substring_regex(cells, r"^(\d\d)$", r"20\1")
            elif role == "date" and roles - {"date", "zone", "half", "millisecond"}:
                cells = pc.replace_substring_regex(cells, MIDNIGHT, "")
            elif role == "zoned_date":
                cells = pc.replace_substring_regex(cells, ZONED_MIDNIGHT, r"\1<\2>")
            elif role == "clock":
                if (is_range := matches(cells, HOUR_RANGE)).any():
                    cells = pc.if_else(is_range, pc.replace_substring_regex(cells, r"\D.*", ":00"), cells)
                cells = pc.replace_substring_regex(cells, r"^(\d+:\d+(?::\d+)?)(?: +[-–] +\d.*|–\d.*)$", r"\1")
                cells = pc.replace_substring_regex(cells, r"^(\d+:\d\d)-\d+:\d\d$", r"\1")
                cells = pc.replace_substring_regex(cells, r"^(\d:)", r"0\1")
            elif role in _DIGITS:
                cells = pc.if_else(pc.equal(cells, ""), "?", pc.utf8_lpad(cells, _DIGITS[role], "0"))
                if role.startswith("hhmm"):
                    cells = pc.replace_substring_regex(cells, r"^(\d\d)(\d\d)(\d\d)(\.\d+)?$", r"\1:\2:\3\4")
                    cells = pc.replace_substring_regex(cells, r"^(\d\d)(\d\d)$", r"\1:\2")
            joined = cells if joined is None else pc.binary_join_element_wise(joined, cells, _SEPARATORS.get(role, " "))
        if "zoned_date" in roles:
            joined = pc.replace_substring_regex(joined, r"(> \d\d)$", r"\1:00")
            joined = pc.replace_substring_regex(joined, r"<(.*)>(.*)", r"\2\1")  # The offset follows the time of day.
        return pc.utf8_trim_whitespace(joined)
