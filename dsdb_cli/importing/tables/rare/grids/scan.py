"""Separates the data rows of a file's grids from their headers and titles."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import islice, pairwise
from typing import NamedTuple

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.cells.fill_down import nothing_above
from dsdb_cli.importing.tables.cells.layout import is_value
from dsdb_cli.importing.tables.cells.values import PLACEHOLDERS
from dsdb_cli.importing.tables.names import find_columns
from dsdb_cli.importing.tables.rare.grids.columns import Grid
from dsdb_cli.importing.tables.rare.grids.header import GridRow, Header, divides_years, header_of, headings
from dsdb_cli.importing.tables.rare.grids.periods import period
from dsdb_cli.importing.tables.rare.grids.times import Parts
from dsdb_cli.importing.tables.times.column_names import PART_NAMES, name_word

_EXAMINED_ROWS = 50
_CLOSE_YEARS = 60


@dataclass(frozen=True, slots=True)
class GridSource:
    """A CSV file or a sheet that starts with a grid. The first three attributes are those of a ``CellReader``."""

    name: str
    prefix: str
    measurement: str
    rows: Callable[[], Iterator[GridRow]]
    header: Header
    delimiter: str = ""
    description: tuple[str, ...] = ()
    zone: str = ""
    flags: Mapping[str, str] = field(default_factory=dict)


class DataRow(NamedTuple):
    """A row with values. ``titles`` are the title of its table, and the last row without values in that table."""

    grid: Grid
    row: GridRow
    parts: Parts | None
    titles: tuple[str, str]


def first_header(rows: Iterable[GridRow], options: TableOptions) -> Header | None:
    """Return the header of the grid at the start of a table, or None if it is an ordinary table."""
    head = list(islice(rows, (options.header or 0) + 2 * _EXAMINED_ROWS))
    for index, row in enumerate(head[: (options.header or 0) + _EXAMINED_ROWS]):
        if options.header is not None and not options.header <= row.number <= (
            options.header_end or options.header + 1
        ):
            continue
        if header := header_of(head[index - 1] if index else None, row, head[index + 1 :][:_EXAMINED_ROWS], options):
            return header
        # A date and a number, or any three values, are a row of an ordinary table.
        if sum(map(is_value, row.cells)) > 2 - (period(row.cells[0]).kind == "date") and headings(row)[0] != "year":
            break
    return None


def data_rows(source: GridSource, options: SourceOptions) -> Iterator[DataRow]:
    """Yield the rows that have values. Raises SourceError if the times of a grid are ambiguous."""
    grid, rows = Grid(source.header, options, source.prefix), _filled_rows(source, options.table)
    ahead = deque(islice(rows, _EXAMINED_ROWS))
    previous: GridRow | None = None
    title, text, year, last_data = "", "", 0, 0
    while ahead:
        above, row = previous, (previous := ahead.popleft())
        ahead.extend(islice(rows, 1))
        header, parts = grid.header, grid.times.row_parts(row, year)
        is_timed = bool(parts and grid.times.labels)
        is_apart = last_data + 1 < row.number and last_data > header.row.number
        if row.number == header.row.number:
            title, text = text, ""
        elif _is_title(row, header):
            words = " ".join(filter(None, row.cells))
            if period(words).kind == "year":
                year = period(words).number
            elif parts and is_timed:
                year = parts.year
            else:
                text = words
        elif row.number <= (header.below or header.row).number or (not is_timed and _is_above_header(grid, row, ahead)):
            continue
        elif is_timed or not _is_heading(header, row, is_apart=is_apart):
            if not is_timed and options.table.header is None and _may_be_years(header, row, is_apart=is_apart):
                raise SourceError(
                    f"{source.prefix}{row.number}: this row may have values or the years of another table. Use -header "
                    f'{source.header.row.number} if they are values, and otherwise label the row "Year".'
                )
            year, last_data = parts.year if parts else year, row.number
            yield DataRow(grid, row, parts, (title, text))
        elif row.cells != header.row.cells or text or header.years or header.above or header.below:
            above = above if above and above.number > last_data else None
            if found := header_of(above, row, list(ahead), replace(options.table, header=row.number)):
                grid, title, text, year = Grid(found, options, source.prefix), text or title, "", 0
            elif any(one.has_values(header.start) for one in ahead):
                raise SourceError(
                    f"{source.prefix}{row.number}: a different kind of table starts here. Move it to its own sheet or "
                    "file."
                )


def _filled_rows(source: GridSource, options: TableOptions) -> Iterator[GridRow]:
    """Yield the rows with -fill-down applied to those that have a later label, unlike headers and totals."""
    header = source.header
    names = [header.name(at) or f"column{at + 1}" for at in range(header.start)]
    above = dict.fromkeys(find_columns(names, options.fill_down)[0], "")
    for row in source.rows():
        for at in above if row.number > (header.below or header.row).number else ():
            above[at] = row.cell(at) or above[at]
            if any(row.cells[at + 1 : header.start]):
                if not above[at]:
                    raise nothing_above(f"{source.prefix}{row.number}", names[at])
                row = row._replace(cells=[*row.cells[:at], above[at], *row.cells[at + 1 :]])
        yield row


def _is_title(row: GridRow, header: Header) -> bool:
    if not any(row.cells[header.start :]) or (row.cells[0].startswith("# ")):
        return True
    return len(row.cells) - row.cells.count("") == 1 and not row.has_values(0)


def _is_above_header(grid: Grid, row: GridRow, ahead: deque[GridRow]) -> bool:
    """Return whether a row has the years, the groups or a remark for the headings in the next row."""
    if not ahead:
        return False
    if not row.has_values(grid.header.start):
        return not any(row.cells[: grid.header.start]) and _is_heading(grid.header, ahead[0], is_apart=True)
    return bool(grid.header.years) and headings(row)[0] == "year" and divides_years(row, ahead[0])


def _is_heading(header: Header, row: GridRow, *, is_apart: bool) -> bool:
    """Return whether a row starts another table. Values can look like years, unless a gap sets the row apart."""
    start = header.start
    first = list(islice(filter(None, row.cells[start:]), 4))
    is_same = row.cells[:start] == header.row.cells[:start]
    has_names = is_apart and len({cell.lower() for cell in first if cell[1:]} - set(PLACEHOLDERS)) == len(first)
    if len(first) > 1 and (has_names or (is_same and any(row.cells[:start]))) and not row.has_values(start):
        return True
    if not is_same and all(period(cell).kind in ("", "number") for cell in first):
        return False
    kind, periods = headings(row)
    numbers = [one.number for one in periods.values()]
    steps = {later - one for one, later in pairwise(numbers)}
    if kind == "number":
        return row.cells == header.row.cells or (steps == {1} and period(header.row.cells[start]).kind == "number")
    if kind != "year":
        return bool(kind) and (is_same or (len(periods) > 1 and not all(map(str.isdecimal, first))))
    is_labelled = any(name_word(cell) in PART_NAMES["year"] for cell in row.cells[:start])
    if periods == header.periods or is_labelled or (any(row.cells[:start]) and is_same):
        return True
    return steps in ({1}, {-1}) and (is_apart or is_same)


def _may_be_years(header: Header, row: GridRow, *, is_apart: bool) -> bool:
    """Return whether a row has years in order that are evenly spaced, set apart, or close to the headings."""
    cells = row.cells[header.start :]
    if not all(period(cell).kind == "year" for cell in cells if cell):
        return False
    years = [period(cell).number for cell in cells if cell]
    steps = {later - one for one, later in pairwise(years)}
    is_sorted = bool(steps) and min(steps) * max(steps) > 0
    is_close = all(abs(year - header.periods[header.start].number) < _CLOSE_YEARS for year in years)
    return is_sorted and (is_apart or (len(years) > 2 and (len(steps) == 1 or is_close)))
