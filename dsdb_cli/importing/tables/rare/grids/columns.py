"""Assigns a role to each column of a grid. This module performs no I/O."""

from __future__ import annotations

import re
from collections import Counter
from dataclasses import dataclass, field

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.tables.cells.layout import is_value
from dsdb_cli.importing.tables.names import find_columns, flag_value, unused_name, wanted_type
from dsdb_cli.importing.tables.rare.grids.header import ROMAN, Header, spread
from dsdb_cli.importing.tables.rare.grids.periods import has_year, is_total, period
from dsdb_cli.importing.tables.rare.grids.times import GridTimes, Parts
from dsdb_cli.importing.tables.times.column_names import PART_NAMES, name_word

GROUP, SECTION = "group", "section"
"""The names of the columns for a heading of several columns, and for a title of several rows."""
_TIME_WORDS = {"week", "woche", "period", "date", "time"}.union(
    *(PART_NAMES[part] for part in ("month", "quarter", "day", "day_of_year", "hour"))
)
_COORDINATE = re.compile(r"lat|latitude|lon|long_?|lng|longitude", re.IGNORECASE)


@dataclass(slots=True)
class ValueColumn:
    """A column whose cells become points. ``fields`` has the position of each field of such a point."""

    parts: Parts | None
    group: str = ""
    fields: dict[str, int] = field(default_factory=dict)


class Grid:
    """The roles of the columns under one header. The constructor raises SourceError if they are ambiguous.

    Attributes:
        values: The columns whose cells become points. A heading that is not a valid time has no parts.
        labels: The position of each column that applies to all points of its row.
        tags: The labels that are tags.
        summaries: The columns that are stored with the first point of their row.
        skipped: The columns that aggregate other columns and have no time of their own.
    """

    def __init__(self, header: Header, options: SourceOptions, prefix: str) -> None:
        self.header, self._options = header, options
        self.times = GridTimes(header, options.table, prefix)
        self.width = max(len(row.cells) for row in (header.row, header.below) if row)
        self.values = {position: ValueColumn(parts) for position, parts in self.times.columns.items()}
        self.labels: dict[str, int] = {}
        self.summaries: list[str] = []
        self.skipped: list[int] = []
        self._add_groups()
        self.tags = [GROUP] if any(column.group for column in self.values.values()) else []
        self._names = ["time", options.table.unpivot, *self.tags]
        others = [at for at in range(self.width) if at not in self.values and at not in self.times.labels.values()]
        counts = Counter(_stem(header.name(at)) for at in others if at > header.start)
        for position in others:
            self._assign(position, is_repeated=counts[_stem(header.name(position))] >= max(2, len(header.periods) - 1))
        for name, position in self.labels.items():
            if name in self.tags:
                self._reject_unused_time(name, position)
        self.values = dict(sorted(self.values.items()))
        for position, column in self.values.items():
            column.fields = {options.table.unpivot: position, **column.fields}

    def _add_groups(self) -> None:
        """Tell columns with the same time apart by the rows below and above the headings."""
        header = self.header
        if below := header.below:
            for at in range(header.start, self.width):
                if below.cell(at) and not header.row.cell(at) and at - 1 in self.values:
                    self.values[at] = ValueColumn(self.values[at - 1].parts)
            for at, column in self.values.items():
                column.group = below.cell(at)
        groups = spread(header.above, header.start, self.width) if header.above and not header.years else {}
        for at, column in self.values.items() if groups and self._repeated() else ():
            column.group = f"{groups[at]} {column.group}".strip()
        repeated = self._repeated()
        is_extra_hour = header.kind == "clock" and 24 * len(repeated) < len(self.values)
        if repeated and not is_extra_hour:
            raise self.times.error(
                f"the heading {header.row.cell(repeated[0])} occurs twice. Name each group of columns in the row above "
                "its first heading"
            )

    def _repeated(self) -> list[int]:
        first = {(column.parts, column.group): at for at, column in reversed(self.values.items())}
        return sorted(set(self.values) - set(first.values()))

    def _assign(self, position: int, *, is_repeated: bool) -> None:
        header, options = self.header, self._options
        name, heading, is_left = header.name(position), header.row.cell(position), position < header.start
        is_inner = header.start < position < max(header.periods)
        if is_inner and name and name in map(header.name, range(header.start)):
            raise self.times.error("tables are side by side. Move each to its own sheet or file")
        has_numbers = 2 * sum(is_value(row.cell(position)) for row in header.sample) > len(header.sample)
        if not is_left and not header.has_timed_rows and (period(heading).kind or (header.years and is_total(name))):
            self.skipped.append(position)
        elif not is_left and is_repeated:
            owner = self.values[max(at for at in header.periods if at < position)]
            owner.fields[unused_name(_stem(name) or "note", [*self._names, *owner.fields])] = position
        elif has_numbers and self._is_unreadable(position, is_inner=is_inner):
            self.values[position] = ValueColumn(None)
        else:
            self._names.append(name := unused_name(name or f"column{position + 1}", self._names))
            is_index = has_numbers and not position and not header.name(0) and header.start > 1
            is_field = not is_left or is_index or _COORDINATE.fullmatch(name) or (has_numbers and is_total(name))
            if find_columns([name], options.tags)[0] or not (is_field or wanted_type(options.table.types, name)):
                self.tags.append(name)
            if name not in self.tags and header.has_timed_rows:
                self.values[header.start].fields[name] = position
                self.summaries.append(name)
            else:
                self.labels[name] = position

    def _reject_unused_time(self, name: str, position: int) -> None:
        """Raise SourceError if a label seems to be a part of the time, although the rows provide none."""
        header, word, tags = self.header, name_word(name), self._options.tags
        is_part = header.kind == "year" and word in (*PART_NAMES["month"], *PART_NAMES["quarter"])
        is_part |= word in _TIME_WORDS and all(re.search(r"\d", row.cell(position)) for row in header.sample[:3])
        is_part |= header.kind == "year" and header.sample[0].cell(position) in ROMAN[:4]
        if is_part and not self.times.labels and not find_columns([name], tags)[0]:
            raise self.times.error(
                f'cannot combine "{header.sample[0].cell(position)}" in column {name} with the headings. Use -tags '
                f"{flag_value([*tags, name])} to store it as a tag, and each value at the time of its heading"
            )

    def _is_unreadable(self, position: int, *, is_inner: bool) -> bool:
        """Return whether a column of numbers seems to have a time that was not recognized."""
        heading = self.header.row.cell(position)
        if is_total(heading) or period(heading).kind == "quarter":
            return False
        return is_inner or (position > 0 and has_year(heading) and not self.header.has_timed_rows)


def _stem(name: str) -> str:
    """Return a name without the number or the time that ties it to one column, as in "Status 00:30"."""
    return re.sub(r"[ _.]*\d[\d:]*", "", name).strip()
