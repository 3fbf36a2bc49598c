"""Finds a grid in a sheet, and reads it as a table."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.cells.blocks import default_measurement
from dsdb_cli.importing.tables.rare.grids.header import GridRow
from dsdb_cli.importing.tables.rare.grids.scan import GridSource, first_header
from dsdb_cli.importing.tables.rare.grids.table import GridTable, unpivot_advice
from dsdb_cli.importing.tables.workbook.reader import reject_formulas
from dsdb_cli.importing.tables.workbook.sheets import NUMBER, Sheet, unpack
from dsdb_cli.importing.tables.workbook.table import SheetTable


class SheetGridTable(GridTable, SheetTable):
    """A grid with the checks of percentages that every sheet needs."""


def find_grid(path: Path, sheet: Sheet, options: TableOptions) -> Callable[[SourceOptions], SheetTable] | None:
    """Return a function that unpivots the sheet, or None. Raises SourceError if it could also be imported as it is."""

    def rows() -> Iterator[GridRow]:
        for done, batch in enumerate(batches, 1):
            for row in unpack(batch):
                if any(row.cells):
                    yield GridRow(row.number, row.cells, [kind == NUMBER for kind in row.kinds], done / len(batches))

    batches, name = sheet.batches or [], f"{path}, sheet {sheet.name}"
    if not (options.detects or options.unpivot) or not (header := first_header(rows(), options)):
        return None
    source = GridSource(name, f"{name}, row ", default_measurement(path), rows, header, flags={"sheet": sheet.name})
    if header.has_timed_rows and not options.unpivot:
        if options.header is not None:
            return None
        raise SourceError(f"{unpivot_advice(source)} Use -header {header.row.number} to make each column a field.")
    reject_formulas(source.prefix, sheet.rows(), None)
    return partial(SheetGridTable, source)
