"""Reads grids as blocks that have one row for each cell: its time, the labels of its row, and its value."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby, islice, takewhile
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.tables.arrays import to_numpy
from dsdb_cli.importing.tables.cells.blocks import Block
from dsdb_cli.importing.tables.cells.layout import Layout
from dsdb_cli.importing.tables.cells.values import PLACEHOLDERS
from dsdb_cli.importing.tables.names import find_columns, flag_value, unused_name, wanted_type
from dsdb_cli.importing.tables.rare.grids.columns import GROUP, SECTION, Grid
from dsdb_cli.importing.tables.rare.grids.periods import is_total, period
from dsdb_cli.importing.tables.rare.grids.scan import DataRow, GridSource, data_rows
from dsdb_cli.importing.tables.times.strings import TimeStrings
from dsdbd.model.columns import Bools

_BLOCK_CELLS = 50_000
_MAX_COMPARED_ROWS = 20_000
_MAX_LISTED = 10
_KIND_NAMES = {"clock": "times of day", "slot": "intervals of a day"}


def heading_name(kind: str) -> str:
    """Return the plural noun for a kind of heading."""
    return _KIND_NAMES.get(kind, f"{kind}s")


class GridReader:
    """A ``CellReader`` for grids. The constructor reads all rows, and raises SourceError if they are ambiguous.

    Attributes:
        tags: The columns that are tags.
        summaries: The fields that are stored with the first point of each row.
        incomplete_labels: The tags that are empty in a row that has a later label.
        skipped: The number of cells in the rows and columns of totals, by their label.
        days: The format of the dates to which times of day are added, if there are any.
    """

    def __init__(self, source: GridSource, options: SourceOptions) -> None:
        self._source, self._options = source, options
        self.name, self.prefix, self.measurement = source.name, source.prefix, source.measurement
        line = source.header.row.number
        flags = {**source.flags, "unpivot": options.table.unpivot}
        self.layout = Layout(source.delimiter, line, line - (source.header.kind == "date"), (), flags=flags)
        self.preamble = [" ".join(row.cells) for row in takewhile(lambda row: row.number <= line, source.rows())]
        self.tags: dict[str, None] = {}
        self.summaries: dict[str, None] = {}
        self.incomplete_labels: dict[str, None] = {}
        self.skipped: Counter[str] = Counter()
        self.days: TimeStrings | None = None
        self._missing = {"", *PLACEHOLDERS, *map(str.lower, options.table.missing)}
        self._lines: dict[int, None] = {}
        self._filled: set[int] = set()
        self._section = unused_name(SECTION, [options.table.unpivot, *source.header.row.cells])
        for grid, rows in self._batches():
            self._examine(grid, rows)
        if not (find_columns([self._section], options.tags)[0] or wanted_type(options.table.types, self._section)):
            self._reject_sections()
            self._section = ""

    def _batches(self) -> Iterator[tuple[Grid, list[DataRow]]]:
        for grid, rows in groupby(data_rows(self._source, self._options), lambda one: one.grid):
            while batch := list(islice(rows, _BLOCK_CELLS // grid.width + 1)):
                yield grid, batch

    def _examine(self, grid: Grid, rows: Sequence[DataRow]) -> None:
        if len(self._lines) <= _MAX_LISTED:
            self._lines[grid.header.row.number] = None
        unseen = set(range(grid.width)) - self._filled
        self._filled.update(at for at in unseen if grid.header.name(at) or any(one.row.cell(at) for one in rows))
        self.tags |= dict.fromkeys(grid.tags)
        for name, at in grid.labels.items():
            has_gaps = any(not one.row.cell(at) and any(one.row.cells[at : grid.header.start]) for one in rows)
            if has_gaps and name in grid.tags and rows[0].row.cell(at):
                self.incomplete_labels[name] = None
        first = grid.values[grid.header.start].fields
        self.summaries |= {name: None for name in grid.summaries if first[name] in self._filled}
        for one in rows:
            if label := _total_label(one):
                self.skipped[label] += sum(map(bool, one.row.cells[grid.header.start :]))
            else:
                self.skipped.update(
                    grid.header.row.cell(at) or grid.header.name(at) for at in grid.skipped if one.row.cell(at)
                )
        if grid.times.has_clocks:
            self.days = self.days or TimeStrings(self._options.table)
            self.days.add(pc.unique(_dates(grid, rows)))

    def _reject_sections(self) -> None:
        """Raise SourceError if tables have different titles, or if only a title tells two rows apart."""
        seen: dict[object, tuple[str, str]] = {}
        for grid, row, parts, titles in islice(data_rows(self._source, self._options), _MAX_COMPARED_ROWS):
            key = grid.header.row.number, parts, *map(row.cell, grid.labels.values())
            if seen.setdefault(None, titles)[0] != titles[0] or (parts and seen.setdefault(key, titles) != titles):
                raise SourceError(
                    f'{self.prefix}{row.number}: the rows have different titles, such as "{titles[1] or titles[0]}". '
                    f"Use -tags {flag_value([*self._options.tags, self._section])} if each title is a series, and "
                    f"otherwise -types {self._section}=string."
                )

    def description(self) -> list[str]:
        """Return phrases that describe the format and the headings."""
        header = self._source.header
        first, last = (header.row.cells[end(header.periods)] for end in (min, max))
        lines = ", ".join(str(line) if index < _MAX_LISTED else "..." for index, line in enumerate(self._lines))
        across = f"{heading_name(header.kind)} ({first} to {last}) across row{'s' * (len(self._lines) > 1)} {lines}"
        return [*self._source.description, across, "each cell counted as a row"]

    def blocks(self) -> Iterator[Block]:
        """Yield the non-empty cells in blocks."""
        for grid, rows in self._batches():
            yield self._block(grid, [one for one in rows if not _total_label(one)], rows[-1].row.share)

    def _fits(self, one: DataRow) -> bool:
        is_unclear = self._source.delimiter == " " and len(one.row.cells) < one.grid.width
        return not is_unclear and not any(one.row.cells[one.grid.width :])

    def _block(self, grid: Grid, rows: Sequence[DataRow], share: float) -> Block:
        unmatched = np.array([one.row.number for one in rows if not self._fits(one)], np.int64)
        rows, columns = list(filter(self._fits, rows)), list(grid.values.values())
        # Each row gets an empty last cell, which stands for the fields that a point does not have.
        width = grid.width + 1
        cells = pa.array([cell for one in rows for cell in (one.row.cells + [""] * width)[:width]], pa.string())
        typed = np.zeros((len(rows), width), np.bool_)
        for index, one in enumerate(rows):
            typed[index, : len(one.row.typed)] = one.row.typed[:width]
        row_of, column_of = np.divmod(np.arange(len(rows) * len(columns)), len(columns))
        fields = {
            name: row_of * width + np.array([column.fields.get(name, grid.width) for column in columns])[column_of]
            for name in dict.fromkeys(name for one in columns for name, at in one.fields.items() if at in self._filled)
        }
        is_filled = to_numpy(pc.not_equal(cells, ""))
        has_value = ~to_numpy(pc.is_in(pc.utf8_lower(cells), pa.array(self._missing)))
        times = _dates(grid, rows)
        has_date = to_numpy(pc.not_equal(times, ""))
        if grid.times.has_clocks:
            times = self._with_clocks(grid, rows, times, has_value.reshape(-1, width))
        # A placeholder for February 30 is not an error.
        kept = np.flatnonzero(sum(np.where(has_date, is_filled[at], has_value[at]) for at in fields.values()))
        positions = list(grid.values)
        invalid = {at: _invalid_time(rows[row_of[at]], positions[column_of[at]]) for at in kept[~has_date[kept]]}
        sources = {name: row_of * width + at for name, at in grid.labels.items() if at in self._filled} | fields
        result = {"time": _replaced(times, invalid).take(kept)}
        result |= {name: cells.take(at[kept]) for name, at in sources.items()}
        if any(column.group for column in columns):
            result[GROUP] = pa.array([column.group for column in columns]).take(column_of[kept])
        if self._section:
            titles = [": ".join(filter(None, one.titles)) for one in rows]
            result[self._section] = pa.array(titles, pa.string()).take(row_of[kept])
        masks = {index: mask for index, at in enumerate(sources.values(), 1) if (mask := typed.take(at[kept])).any()}
        lines = np.array([one.row.number for one in rows], np.int64)[row_of[kept]]
        return Block(tuple(result), grid.header.row.number, list(result.values()), lines, 0, unmatched, share, masks)

    def _with_clocks(self, grid: Grid, rows: Sequence[DataRow], dates: Any, has_value: Bools) -> Any:
        """Return the date and the time of day of each cell in ISO 8601 format."""
        assert self.days is not None
        day_ns, is_valid, is_local = self.days.convert(dates)
        clocks = np.add.outer(
            *([one.parts.clock if one.parts else 0 for one in side] for side in (rows, grid.values.values()))
        )
        days = (day_ns // 10**9).astype("M8[s]")
        times = pa.array(days + clocks.ravel().astype("m8[s]")).cast(pa.string())
        times = pc.binary_join_element_wise(
            pc.if_else(is_valid, times, dates), pc.if_else(is_valid, pc.if_else(is_local, "", "Z"), "?"), ""
        )
        changed: dict[int, str] = {}
        index_of = {at: index for index, at in enumerate(grid.values)}
        positions = np.array(list(grid.times.columns))
        for index, one in enumerate(rows if grid.header.kind in ("clock", "slot") else ()):
            first = index * len(index_of)
            if is_valid[first] and is_local[first] and (filled := positions[has_value[index, positions]].tolist()):
                own = grid.times.on_clock_change(one.row, days[first].item(), filled)
                changed |= {first + index_of[at]: time for at, time in own.items()}
        return _replaced(times, changed)


def _dates(grid: Grid, rows: Sequence[DataRow]) -> Any:
    """Return the date of each cell, row by row. It is empty if the labels and the heading do not form a date."""
    columns = [column.parts for column in grid.values.values()]
    dates = {
        row: [grid.times.date(row, column) if row and column else "" for column in columns]
        for row in {one.parts for one in rows}
    }
    return pa.array([date for one in rows for date in dates[one.parts]], pa.string())


def _replaced(cells: Any, changes: Mapping[int, str]) -> Any:
    """Replace the cells at some positions, which must be in ascending order."""
    mask = np.isin(np.arange(len(cells)), list(changes))
    return pc.replace_with_mask(cells, mask, pa.array(changes.values(), pa.string())) if changes else cells


def _invalid_time(one: DataRow, position: int) -> str:
    """Return the labels and the heading of a cell in a form that is rejected as a time."""
    labels = [*map(one.row.cell, one.grid.times.labels.values()), one.grid.header.row.cell(position)]
    return f"[{', '.join(labels)}]"


def _total_label(one: DataRow) -> str:
    """Return the label of a row that has an aggregate instead of a time, or an empty string."""
    labels = () if one.parts else one.row.cells[: one.grid.header.start]
    return next((cell for cell in labels if is_total(cell) or period(cell).kind == "quarter"), "")
