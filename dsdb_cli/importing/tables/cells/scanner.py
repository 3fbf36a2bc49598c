"""Separates data rows from further headers, and collects them in blocks. This module performs no I/O."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.tables.cells.blocks import Block
from dsdb_cli.importing.tables.cells.headings import is_units
from dsdb_cli.importing.tables.cells.layout import Layout, header_names, is_value
from dsdb_cli.importing.tables.times.column_names import is_time_name

_has_digit = re.compile(r"\d").search
_is_usual_time_name = re.compile(r"time|date|time ?stamp|date ?time", re.IGNORECASE).fullmatch
_denies_time = re.compile(r"\b(?:invalid|no|not|unknown|missing|bad|error)\b", re.IGNORECASE).search


class RowScanner:
    """The state of one pass over the rows below the first header. ``names`` and ``key`` follow the current header."""

    def __init__(self, layout: Layout) -> None:
        self.names, self.key = layout.names, layout.key
        self._delimiter = layout.delimiter
        self._header_lines = {layout.names: layout.header_line}
        self._layout = layout
        self._last_header_line = -1

    @property
    def header_line(self) -> int:
        """The line on which the current header first occurs."""
        return self._header_lines[self.names]

    def blocks(self, rows: Iterable[tuple[int, list[str]]], share: float) -> Iterator[Block]:
        """Yield the data among the next numbered rows, in one block for each header."""
        groups: dict[tuple[str, ...], list[tuple[int, list[str]]]] = defaultdict(list)
        for line, cells in rows:
            key = cells[self.key] if self.key < len(cells) else ""
            is_plain = _has_digit(key) and self.names[self.key : self.key + 1] != (key.strip(),)
            if is_plain or self._is_data(line, [cell.strip() for cell in cells]):
                groups[self.names].append((line, cells))
        for names, own in groups.items():
            yield self._block(names, own, share)

    def _is_data(self, line: int, cells: list[str]) -> bool:
        """Return whether a row is data, although it has no digit in the column where data rows have one.

        If the row is a new header, adopt its column names.
        """
        names = header_names(cells)
        names = self.names if names == header_names(self.names) and any(names) else names
        if names in self._layout.header_rows[:1]:
            names = self._layout.names
        elif not names or names in self._layout.header_rows or self._has_units(line, cells):
            return False
        times = [position for position, name in enumerate(names) if is_time_name(name) or name in self._key_name()]
        is_header = names in self._header_lines or (
            times and sum(map(bool, names)) > 1 and not names[0].isdecimal() and not any(map(is_time, names))
        )
        if not is_header or (names not in self._header_lines and self._has_values(names)):
            return True
        self._last_header_line = line
        self._header_lines.setdefault(names, line)
        if names != self.names:
            self.names, self.key = names, self.key if self.key in times or not times else times[0]
        return False

    def _has_values(self, names: Sequence[str]) -> bool:
        """Return whether a row that could be a new header is rather a data row with a time such as "Invalid Date"."""
        if all(map(is_value, filter(None, names[1:]))):
            return True
        if len(names) != len(self.names) or (time := names[self.key]) in self.names or _is_usual_time_name(time):
            return False
        pairs = zip(names, self.names, strict=True)
        return bool(_denies_time(time)) or any(is_value(new) and not is_value(old) for new, old in pairs if new)

    def _has_units(self, line: int, cells: Sequence[str]) -> bool:
        """Return whether a row has the units of a header on the previous line."""
        return line == self._last_header_line + 1 and is_units(cells, self.key) and not any(map(is_value, cells))

    def _key_name(self) -> Sequence[str]:
        return [name for name in self.names[self.key : self.key + 1] if name]

    def _block(self, names: tuple[str, ...], rows: list[tuple[int, list[str]]], share: float) -> Block:
        width, short_rows = len(names), 0
        kept, lines, unmatched_lines = [], [], []
        for line, cells in rows:
            # With a whitespace delimiter, empty cells are invisible, so a short row does not show which cell is
            # missing.
            is_unclear = self._delimiter == " " and len(cells) < width and is_value(cells[0])
            if is_unclear or (len(cells) > width and any(map(str.strip, cells[width:]))):
                unmatched_lines.append(line)
                continue
            if len(cells) != width:
                is_title = len(cells) == 1 and not _has_digit(cells[0])
                short_rows += len(cells) < width and not is_title
                cells = (cells + [""] * width)[:width]
            kept.append(cells)
            lines.append(line)
        strings = zip(*kept, strict=True) if kept else [()] * width
        columns = [pc.utf8_trim_whitespace(pa.array(cells, pa.string())) for cells in strings]
        numbers = np.array(lines, np.int64), np.array(unmatched_lines, np.int64)
        return Block(names, self._header_lines[names], columns, numbers[0], short_rows, numbers[1], share)


def is_time(cell: str) -> bool:
    """Return whether a cell is a value that is long enough to be a timestamp."""
    return is_value(cell.strip()) and len(cell.strip()) >= 8
