"""Finds a grid in a CSV file, and reads its rows."""

from __future__ import annotations

import csv
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import NoTimeSeries, SourceError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.cells.table import CellTable
from dsdb_cli.importing.tables.csv.delimiters import DELIMITER_NAMES, csv_reader
from dsdb_cli.importing.tables.csv.encodings import reject_other_script
from dsdb_cli.importing.tables.csv.reader import CsvText, open_quote
from dsdb_cli.importing.tables.names import no_grid
from dsdb_cli.importing.tables.rare import nem12
from dsdb_cli.importing.tables.rare.grids.header import GridRow
from dsdb_cli.importing.tables.rare.grids.scan import GridSource, first_header
from dsdb_cli.importing.tables.rare.grids.table import GridTable, unpivot_advice


def open_table(
    text: CsvText, options: SourceOptions, plain: Callable[[CsvText, SourceOptions], CellTable]
) -> CellTable:
    """Return the grid for -unpivot, or else the ``plain`` table. If that fails for a grid, the error names the flag."""
    if options.table.unpivot:
        if grid := _find_grid(text, options.table):
            reject_other_script(text, grid.header.row.number)
            return GridTable(grid, options)
        if options.table.columns is None:  # A folder can also have ordinary tables.
            raise no_grid(text.path)
    try:
        return plain(text, options)
    except SourceError as error:
        if not (grid := _find_grid(text, options.table)):
            raise
        is_relevant = grid.header.has_timed_rows and not isinstance(error, NoTimeSeries)
        raise SourceError(f"{error}\n" * is_relevant + unpivot_advice(grid)) from None


def advice(text: CsvText, options: TableOptions, delimiter: str) -> str:
    """Return the message that suggests -unpivot if a file is a grid, and otherwise an empty string."""
    grid = _find_grid(text, options, delimiter) if options.detects else None
    return unpivot_advice(grid) if grid else ""


def _find_grid(text: CsvText, options: TableOptions, delimiter: str = "") -> GridSource | None:
    """Return the grid at the start of a file, or None. Without a known ``delimiter``, all are tried."""
    if not delimiter and re.match(nem12.START, text.head()):
        return _nem12_grid(text)
    for one in delimiter or options.delimiter or DELIMITER_NAMES:
        rows = partial(_grid_rows, text, one)
        if header := first_header(_until_error(rows()), options):
            description = f"{DELIMITER_NAMES.get(one, repr(one))}-separated", *text.encoding_notes()
            return GridSource(
                text.name, text.prefix, text.measurement, rows, header, one, description, flags=text.flags
            )
    return None


def _nem12_grid(text: CsvText) -> GridSource | None:
    def rows() -> Iterator[GridRow]:
        return nem12.grid_rows(_rows(text, ","), text.prefix)

    if not (header := first_header(rows(), TableOptions())):
        return None
    return GridSource(
        text.name, text.prefix, text.measurement, rows, header, ",", (nem12.DESCRIPTION,), nem12.MARKET_TIME
    )


def _grid_rows(text: CsvText, delimiter: str) -> Iterator[GridRow]:
    """Yield the rows. In a Eurostat file, each label and the flag in a cell such as "1.5 p" get their own columns."""
    is_eurostat = False
    for row in _rows(text, delimiter):
        if (
            row.number == 1
            and delimiter == "\t"
            and (found := re.fullmatch(r"(?i)(.+)\\time(?:_period)?", row.cells[0]))
        ):
            is_eurostat = True
            row.cells[:] = [*found[1].split(","), *(one for cell in row.cells[1:] for one in (cell, "flag"))]
        elif is_eurostat:
            row.cells[:] = [
                *row.cells[0].split(","),
                *(one for cell in row.cells[1:] for one in cell.partition(" ")[::2]),
            ]
        yield row


def _until_error(rows: Iterator[GridRow]) -> Iterator[GridRow]:
    with suppress(SourceError):
        yield from rows


def _rows(text: CsvText, delimiter: str) -> Iterator[GridRow]:
    share, number = 0.0, 1

    def lines() -> Iterator[str]:
        nonlocal share
        for chunk, done in text.chunks():
            share = done
            yield from (line.decode(errors="replace") for line in chunk.splitlines(keepends=True))

    reader, width = csv_reader(lines(), delimiter), 2
    try:
        for row in reader:
            if reader.line_num > number and any(
                cell.partition("\n")[2].count(delimiter) >= width - 1 > 1 for cell in row
            ):
                raise open_quote(text.path, number)
            if any(cells := [cell.strip() for cell in row]):
                yield GridRow(number, cells, (), share)
            number, width = reader.line_num + 1, max(width, len(row))
    except csv.Error:
        raise open_quote(text.path, number) from None
