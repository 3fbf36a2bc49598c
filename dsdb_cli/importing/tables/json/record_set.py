"""Collects the JSON records that have the same path."""

from __future__ import annotations

from collections.abc import Sequence

from dsdb_cli.importing.tables.json.columns import Record, ShapeError, cells_of, check_width, flatten, text_of
from dsdb_cli.importing.tables.json.points import is_point
from dsdb_cli.importing.tables.json.records import Part
from dsdb_cli.importing.tables.json.spool import Spool
from dsdb_cli.importing.tables.json.time_keys import is_time, stated_zone, time_keys
from dsdb_cli.importing.tables.times.stated_zone import is_zone_name

_BLOCK_ROWS = 20_000
_BLOCK_COLUMNS = 250
_MAX_TRACKED = 1_000


class RecordSet:
    """The records at one path, and what is known about them.

    Attributes:
        count: The number of records.
        line: The line of the first record.
        is_timed: Whether any record appears to have a timestamp.
        has_own_lines: Whether each record starts on a different line.
        names: The columns, in the order of their first occurrence.
        tags: The columns that hold the names of groups.
        outer_times: The columns with the timestamps of enclosing objects, if the records have their own.
        zones: The time zones that the records or their wrappers state.
        arrays: The columns that contain arrays, and whether these contain objects or arrays.
        omitted: The first value of each member of a wrapper that is not imported.
        unread: The number of numbers in each omitted array.
        numbers: The number of cells that are numbers.
        varying: The omitted members whose values differ between wrappers.
        time_keys: Each combination of columns that can contain a record's time, with a line on which it occurs.
        kinds: True if there are InfluxDB points, and False if there are other records with a time.
        problem: The line and the reason if the records cannot be represented as a table.
    """

    def __init__(self, line: int) -> None:
        self.spool = Spool()
        self._records: list[Record] = []
        self._lines: list[int] = []
        self._last_line = 0
        self.count, self.line, self.is_timed, self.has_own_lines = 0, line, False, True
        self.names: dict[str, None] = {}
        self.tags: set[str] = set()
        self.outer_times: set[str] = set()
        self.zones: set[str] = set()
        self.arrays: dict[str, bool] = {}
        self.omitted: dict[str, str] = {}
        self.unread: dict[str, int] = {}
        self.numbers = 0
        self.varying: dict[str, None] = {}
        self.time_keys: dict[tuple[str, ...], int] = {}
        self.kinds: set[bool] = set()
        self.problem = ""

    def add(self, part: Part, lines: Sequence[int]) -> None:
        """Add records, which remain in memory until ``flush`` is called."""
        self.count += len(lines)
        self.is_timed |= part.is_timed
        self.tags.update(part.tags)
        self.outer_times.update(part.outer_times)
        self.zones.update(filter(None, [part.zone]))
        for name, value in part.omitted.items() if len(self.omitted) < _MAX_TRACKED else ():
            if isinstance(value, list) and name not in self.unread:
                self.unread[name] = _count_numbers(value)
            text = "" if isinstance(value, list) else text_of(value)[:200]
            if self.omitted.setdefault(name, text) != text and not (is_time(name, value) or is_point(part.records[0])):
                self.varying[name] = None
        self._records += [record | part.shared for record in part.records] if part.shared else part.records
        self._lines += lines

    def flush(self) -> None:
        """Write the added records to the spool."""
        start = 0
        while start < len(self._lines) and not self.problem:
            end = start + _BLOCK_ROWS * self.block_scale
            try:
                self._write(self._records[start:end], self._lines[start:end])
            except ShapeError as error:
                self.problem = f"{self._lines[start]}: {error}"
            start = end
        self._records, self._lines = [], []

    @property
    def block_scale(self) -> int:
        """How many times larger than usual a block should be, because each of its columns has a fixed cost."""
        return 1 + len(self.names) // _BLOCK_COLUMNS

    def _write(self, records: list[Record], lines: list[int]) -> None:
        self.has_own_lines &= len({self._last_line, *lines}) > len(lines)
        self._last_line = lines[-1]
        columns = flatten(records)
        for name, column in columns.items():
            self.names[name] = None
            check_width(len(self.names), name)
            values = column.values()
            is_new = name not in self.arrays and list in set(map(type, values))
            if is_new and (first := next((value for value in values if isinstance(value, list) and value), None)):
                self.arrays[name] = isinstance(first[0], dict | list)
        zones = {name: values for name, values in columns.items() if is_zone_name(name) and name not in self.arrays}
        if len(self.zones) < _MAX_TRACKED:
            rows = set(
                zip(*([one.get(row) or None for row in range(len(lines))] for one in zones.values()), strict=True)
            )
            self.zones.update(filter(None, (stated_zone(dict(zip(zones, row, strict=True))) for row in rows)))
        # One record represents all records that have the same keys in the same order.
        for index in dict(zip(map(tuple, records), range(len(records)), strict=True)).values():
            found = time_keys(records[index]) if len(self.time_keys) < _MAX_TRACKED else []
            if keys := tuple(key for key in found if key not in self.outer_times):
                self.time_keys.setdefault(keys, lines[index])
                self.kinds.add(is_point(records[index]))
        cells = {name: cells_of(one, len(lines)) for name, one in columns.items()}
        self.numbers += sum(is_number.true_count for _, is_number, _ in cells.values())
        self.spool.write(cells, lines)


def _count_numbers(value: object) -> int:
    if isinstance(value, dict | list):
        return sum(map(_count_numbers, value.values() if isinstance(value, dict) else value))
    return type(value) in (int, bytes)
