"""The import source for a CSV file."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import NoTimeSeries, SourceError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.cells.plan import unique_names
from dsdb_cli.importing.tables.cells.table import CellTable
from dsdb_cli.importing.tables.csv.delimiters import find_layout
from dsdb_cli.importing.tables.csv.encodings import reject_other_script
from dsdb_cli.importing.tables.csv.grid import find_grid
from dsdb_cli.importing.tables.csv.reader import CsvReader, CsvText
from dsdb_cli.importing.tables.grids.table import GridTable, no_grid, unpivot_advice
from dsdb_cli.importing.tables.table_source import TableSource

_SUFFIXES = (".csv", ".tsv", ".txt", ".tab", ".dat")


def recognise(found: Input) -> bool:
    """Return True if the file has a table suffix such as ``.csv``, or if its first lines look like a table."""
    if found.path is None or found.path.is_dir() or b"\0" in found.head.rstrip(b"\0"):
        return False
    if any(suffix.lower() in _SUFFIXES for suffix in found.path.suffixes):
        return True
    return find_layout(found.head.decode(errors="replace"), TableOptions()) is not None


def open_source(found: Input, options: SourceOptions) -> TableSource:
    """Return the source for a CSV file."""
    path = found.path
    assert path is not None
    return TableSource(path, options, lambda: _open_table(path, options))


class _PlainTable(CellTable):
    """A CSV file with one point for each row. Unlike a sheet, it can be a grid, because earlier releases allow that."""

    def __init__(self, text: CsvText, options: SourceOptions) -> None:
        reader = CsvReader(text, options.table)
        # An import that began with garbled names or tags must continue them.
        target, measurement = options.table.target, options.measurement or text.measurement
        if not (target and any(target.types(measurement, name) for name in unique_names(reader.layout.names))):
            reject_other_script(text, reader.layout.header_line or reader.layout.skipped_lines + 1)
        super().__init__(reader, options)
        self._grid = find_grid(text, options.table, reader.layout.delimiter)

    def notes(self) -> Iterator[str]:
        yield from super().notes()
        if self._grid:
            yield f"{unpivot_advice(self._grid)} Without it, each column is a field."
        elif self._options.table.unpivot:
            yield f"{self._name}: warning: this table is not unpivoted, because its headings are not recognized."


def _open_table(path: Path, options: SourceOptions) -> CellTable:
    text = CsvText(path, options.table)
    if options.table.unpivot:
        if grid := find_grid(text, options.table):
            reject_other_script(text, grid.header.row.number)
            return GridTable(grid, options)
        if options.table.columns is None:  # A folder can also have ordinary tables.
            raise no_grid(path)
    try:
        return _PlainTable(text, options)
    except SourceError as error:
        if not (grid := find_grid(text, options.table)):
            raise
        is_relevant = grid.header.has_timed_rows and not isinstance(error, NoTimeSeries)
        raise SourceError(f"{error}\n" * is_relevant + unpivot_advice(grid)) from None
