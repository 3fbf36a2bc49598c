"""The import source for a CSV file."""

from __future__ import annotations

from collections.abc import Iterator

from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.cells.plan import unique_names
from dsdb_cli.importing.tables.cells.table import CellTable
from dsdb_cli.importing.tables.csv.delimiters import find_layout
from dsdb_cli.importing.tables.csv.encodings import reject_other_script
from dsdb_cli.importing.tables.csv.reader import CsvReader, CsvText
from dsdb_cli.importing.tables.rare_layouts import rare_layouts
from dsdb_cli.importing.tables.table_source import TableSource

_SUFFIXES = (".csv", ".tsv", ".txt", ".tab", ".dat")


def recognise(found: Input) -> bool:
    """Return True if the file has a table suffix such as ``.csv``, or if its first lines look like a table."""
    if found.path.is_dir() or b"\0" in found.head.rstrip(b"\0"):
        return False
    if any(suffix.lower() in _SUFFIXES for suffix in found.path.suffixes):
        return True
    return find_layout(found.head.decode(errors="replace"), TableOptions()) is not None


def open_source(found: Input, options: SourceOptions) -> TableSource:
    """Return the source for a CSV file."""
    path = found.path
    return TableSource(
        path, options, lambda: rare_layouts().csv_table(CsvText(path, options.table), options, _PlainTable)
    )


class _PlainTable(CellTable):
    """A CSV file with one point for each row. Unlike a sheet, it can be a grid, because earlier releases allow that."""

    def __init__(self, text: CsvText, options: SourceOptions) -> None:
        reader = CsvReader(text, options.table)
        # An import that began with garbled names or tags must continue them.
        target, measurement = options.table.target, options.measurement or text.measurement
        if not (target and any(target.types(measurement, name) for name in unique_names(reader.layout.names))):
            reject_other_script(text, reader.layout.header_line or reader.layout.skipped_lines + 1)
        super().__init__(reader, options)
        self._grid_advice = rare_layouts().csv_grid_advice(text, options.table, reader.layout.delimiter)

    def notes(self) -> Iterator[str]:
        yield from super().notes()
        if self._grid_advice:
            yield f"{self._grid_advice} Without it, each column is a field."
        elif self._options.table.unpivot:
            yield f"{self._name}: warning: this table is not unpivoted, because its headings are not recognized."
