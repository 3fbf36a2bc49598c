"""Finds the flags with which no row of a table overwrites another, by trying them on the whole table."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import Any

import pyarrow as pa

from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.collisions.missed_times import is_in_repeated_hour, likely_zone, time_role, with_time
from dsdb_cli.importing.tables.collisions.overwrites import Groups, Overwrites, Row, conflict
from dsdb_cli.importing.tables.collisions.tag_choice import ORIGINS, origin, separating_tags, split
from dsdb_cli.importing.tables.names import flag_value, unused_name
from dsdb_cli.importing.tables.rows import Rows, Table
from dsdb_cli.importing.tables.sparse import dense, present
from dsdb_cli.importing.tables.times.zones import LocalTimes
from dsdb_cli.output.table import counted
from dsdbd.model.timestamps import format_rfc3339nano

_MAX_TRIALS = 4
_LONG_RUN = 10
_MANY_GROUPS = 100
_FIRST_CELLS = 300_000


@dataclass(frozen=True, slots=True)
class _Remedy:
    """Additions to the command line. ``time`` is a field that becomes part of the timestamp."""

    tags: tuple[str, ...] = ()
    time: str = ""
    zone: str = ""
    keeps_all: bool = False


class _LosesRowsError(Exception):
    """A remedy leaves rows without a time or without a field."""


class Advice:
    """Explains the collisions in a table. ``in_range`` removes the rows that are not to be imported."""

    def __init__(self, table: Table, options: TableOptions, in_range: Callable[[Rows], Rows]) -> None:
        self._table = table
        self._options = options
        self._in_range = in_range
        self._gaps: dict[tuple[str, ...], int] = {}
        self._first = next(self._rows(_Remedy()))
        self._columns: dict[str, list[Any]] = defaultdict(list)
        count = 0
        for rows in self._rows(_Remedy()):
            count += len(rows)
            for name in filter(table.can_be_tag, rows.fields):
                self._columns[name] += present(rows.fields[name])[1].to_pylist()
            if sum(map(len, self._columns.values())) > _FIRST_CELLS:
                break
        # A column that is nearly always empty has remarks, such as a logger's events.
        self._names = [*self._columns, *self._first.tags]
        self._columns = {
            name: own for name, own in self._columns.items() if 10 * len(own) > count or len(own) > _LONG_RUN
        }

    def message(self, overwrites: Overwrites) -> str:
        """Return the error message: the first collision, the flags that keep all rows, and the cost of -keep-last."""
        groups = overwrites.groups()
        earlier, later, field = next(filter(None, map(conflict, groups)))
        remedy = self._search(groups)
        flags, remarks = self._flags(remedy), []
        if remedy.zone:
            remarks.append(f"An hour repeats when the clocks go back; replace {remedy.zone} with the file's time zone.")
        if remedy.keeps_all:
            remarks.append("Rows that share a time are then numbered in a tag.")
        if gaps := self._gaps.get(remedy.tags):
            remarks.append(f"This excludes {counted(gaps, 'row')} without a reading; -keep-all alone stores those too.")
        suggested = self._local_times(remedy)
        if suggested.problem:
            flags.append("-repeated-hour first")
            remarks.append(suggested.problem)
        remarks += (f"Note that {warning}" for warning in suggested.warnings)
        doubt = "" if remedy.time else self._first.time_advice() or self._incomplete_time(remedy, groups)
        use = f"The time may be incomplete. {doubt} Otherwise, use" if doubt else "Use"
        same = "the same time and tags" if self._table.tags else "the same time"
        return (
            f"{later.prefix}{later.number}: this row has {same} ({format_rfc3339nano(later.time_ns)}) as "
            f"{earlier.prefix}{earlier.number}, but a different value for {field}, so one would overwrite the other. "
            f"Nothing was written. {use} {' '.join(flags)} to store every row. {''.join(f'{one} ' for one in remarks)}"
            f"By itself, -keep-last would discard {counted(overwrites.discarded, 'row')}."
        )

    def _incomplete_time(self, remedy: _Remedy, groups: Groups) -> str:
        """Return a sentence if the colliding rows look like a run of readings rather than events, or else ""."""
        size = sum(map(len, groups)) // len(groups)
        texts = ({pair for row in group for pair in row.values.items() if isinstance(pair[1], str)} for group in groups)
        if not remedy.keeps_all or remedy.tags or size < _LONG_RUN or any(len(own) > len(dict(own)) for own in texts):
            return ""
        return (
            f"About {size:,} rows share each time, and they differ only in numbers. If they were recorded one after "
            "another, list all parts of the time in -time, or add a column with the full time."
        )

    def _flags(self, remedy: _Remedy) -> list[str]:
        flags = []
        if remedy.time:
            dates = () if time_role(self._first, remedy.time) == "date" else self._first.time_columns
            flags.append(f"-time {flag_value([*dates, remedy.time])}")
        if columns := [name for name in remedy.tags if name not in ORIGINS]:
            flags.append(f"-tags {flag_value([*self._table.tags, *columns])}")
        flags += (
            f"-{kind}-tag {unused_name(kind, self._names)}" for key, kind in ORIGINS.items() if key in remedy.tags
        )
        if remedy.zone:
            flags.append(f"-timezone {remedy.zone}")
        return flags + ["-keep-all"] * remedy.keeps_all

    def _search(self, groups: Groups) -> _Remedy:
        """Add flags until no rows collide. If that fails, -keep-all separates the remaining rows."""
        remedy = _Remedy()
        for _ in range(_MAX_TRIALS):
            for extended in self._extensions(remedy, groups):
                try:
                    remedy, groups = extended, self._collisions(extended)
                    break
                except _LosesRowsError:
                    continue
            else:
                break
            if not groups:
                return remedy
        return replace(remedy, keeps_all=True)

    def _extensions(self, remedy: _Remedy, groups: Groups) -> Iterator[_Remedy]:
        """Yield remedies that may separate the remaining groups, the most likely first."""
        known_zone = remedy.zone or self._table.zone
        zone = known_zone or likely_zone(groups)

        def is_clock_change(rows: list[Row]) -> bool:
            is_pair = len(rows) == 2 and rows[0].prefix == rows[1].prefix
            return is_pair and is_in_repeated_hour(rows[0], zone, is_converted=bool(known_zone))

        if not remedy.time and not self._options.time_format:
            for name in filter(self._table.can_be_tag, self._first.fields):
                varying = sum(len({row.values.get(name) for row in group}) > 1 for group in groups)
                if 2 * varying > len(groups) and time_role(self._first, name):
                    yield replace(remedy, time=name)
        # After the first tags, a few remaining collisions are too little evidence for more columns.
        columns = {} if remedy.tags and len(groups) < _MANY_GROUPS else self._columns
        if tags := separating_tags(groups, columns, is_clock_change):
            needs_zone = not known_zone and any(map(is_clock_change, split(groups, tags)))
            yield replace(remedy, tags=(*remedy.tags, *tags), zone=zone if needs_zone else remedy.zone)
        if not known_zone and 2 * sum(map(is_clock_change, groups)) >= len(groups):
            yield replace(remedy, zone=zone)

    def _local_times(self, remedy: _Remedy) -> LocalTimes:
        options = replace(self._options, keeps_all=remedy.keeps_all)
        return LocalTimes(remedy.zone or self._table.zone, lambda: self._rows(remedy), options)

    def _collisions(self, remedy: _Remedy) -> Groups:
        local_times = self._local_times(remedy)

        def read() -> Iterator[Rows]:
            return (self._in_range(local_times.to_utc(rows)) for rows in self._rows(remedy))

        return Overwrites(read(), read).groups()

    def _rows(self, remedy: _Remedy) -> Iterator[Rows]:
        """Read the table as it would be read with a remedy's columns. Raises _LosesRowsError."""
        total = emptied = 0
        has_numbers = False
        for item in self._table.rows(with_fields=True):
            if not isinstance(item, Rows) or not len(item):
                continue
            rows = with_time(item, remedy.time, self._options) if remedy.time else item
            if rows is None:
                raise _LosesRowsError
            tags, fields = dict(rows.tags), dict(rows.fields)
            for name in remedy.tags:
                if name in ORIGINS:
                    tags[name] = pa.repeat(origin(rows.prefix, name), len(rows))
                # The text cells of a numeric column are in a field of their own.
                for key in (name, f"{name}_text"):
                    if key in fields and (key == name or not self._table.can_be_tag(key)):
                        tags[key] = dense(fields.pop(key)).cast(pa.string())
            rows = replace(rows, tags=tags, fields=fields)
            total += len(rows)
            emptied += int((item.have_values() & ~rows.have_values()).sum())
            has_numbers |= any(len(one) and one.type != pa.string() for _, one in map(present, fields.values()))
            yield rows
        # A few such rows are gaps in a series of readings. Otherwise the columns are the data, as in a list of events.
        if emptied and (4 * emptied > total or not has_numbers):
            raise _LosesRowsError
        self._gaps[remedy.tags] = emptied
