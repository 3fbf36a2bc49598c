"""Reads the table in a sheet as blocks of string columns."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import islice
from pathlib import Path

import numpy as np
import pyarrow as pa

from dsdb_cli.importing.source import NoTimeSeries, SourceError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.cells.blocks import Block, default_measurement
from dsdb_cli.importing.tables.cells.layout import (
    EXAMINED_ROWS,
    Layout,
    Row,
    header_flag,
    is_value,
    layout_of,
    reject_stray_lines,
)
from dsdb_cli.importing.tables.cells.scanner import RowScanner
from dsdb_cli.importing.tables.rare_layouts import rare_layouts
from dsdb_cli.importing.tables.times.patterns import CLOCK_ONLY, are_dates
from dsdb_cli.importing.tables.workbook.sheets import NUMBER, UNCALCULATED, Sheet, SheetRow, unpack


class SheetReader:
    """Reads a sheet after detecting its layout. The sheet can be read several times."""

    def __init__(self, path: Path, sheet: Sheet, options: TableOptions) -> None:
        self.name, self.measurement = f"{path}, sheet {sheet.name}", default_measurement(path)
        head = list(islice(sheet.rows(), EXAMINED_ROWS))
        self.prefix = f"{self.name}, row "
        self._time_format = "" if "," in options.time else options.time_format
        self._margin = _margin(sheet)
        self.layout = self._find_layout(sheet.name, head, options)
        sheet = rare_layouts().with_true_dates(sheet, self.layout.skipped_lines, options.dates, self.prefix)
        self._batches = sheet.batches or []
        self.preamble = [" ".join(filter(None, row.cells)) for row in head if row.number <= self.layout.skipped_lines]

    def _find_layout(self, name: str, head: Sequence[SheetRow], options: TableOptions) -> Layout:
        rows = [Row(row.number, row.number, cells) for row in head if any(cells := row.cells[self._margin :])]
        layout = layout_of(rows, options)
        if layout is None:
            reject_formulas(self.prefix, head, None)
        if layout is None or (layout.header_line and not layout.key and not any(layout.names[:1])):
            clocks = [row for row in rows if re.match(CLOCK_ONLY, row.cells[0])]
            if 2 * len(clocks) > len(rows) and not are_dates(pa.array(clocks[-1].cells)).any() and not options.time:
                raise SourceError(
                    f"{self.prefix}{clocks[0].first_line}: the rows have times of day, such as {clocks[0].cells[0]}, "
                    "but no dates. Add a column with the date of each row."
                )
        if layout is None:
            raise NoTimeSeries(
                f"{self.name}: cannot find a header followed by rows with timestamps. Specify the row number of the "
                "header with -header (0 if there is none)."
            )
        reject_stray_lines(self.prefix, layout, options)
        reject_formulas(
            self.prefix, [row for row in head if layout.header_line <= row.number <= layout.skipped_lines], None
        )
        flags = {"sheet": name, "header": header_flag(layout, options, partial(layout_of, rows))}
        return replace(layout, flags=flags, names=layout.names + ("",) * (len(rows[0].cells) - len(layout.names)))

    def description(self) -> list[str]:
        """Return phrases that describe the position of the table."""
        if not self.layout.header_line:
            return ["no header" if any(self.layout.names) else "no header (name the columns with -header 'a,b,c')"]
        return [f"header in row {self.layout.header_line}"]

    def blocks(self) -> Iterator[Block]:
        """Yield all non-empty rows in blocks. Raise SourceError if a data row has a formula without a result."""
        scanner, margin = RowScanner(self.layout), self._margin
        for done, batch in enumerate(self._batches, 1):
            rows = [row for row in unpack(batch) if row.number > self.layout.skipped_lines]
            key = margin + scanner.key
            reject_formulas(self.prefix, rows, key)
            for row in rows if self._time_format else ():
                row.cells[key] = rare_layouts().in_format(row.cells[key], row.kinds[key], self._time_format)
            kinds = {row.number: row.kinds[margin:] for row in rows}
            for block in scanner.blocks(((row.number, row.cells[margin:]) for row in rows), done / len(self._batches)):
                own = "".join(map(kinds.__getitem__, block.lines.tolist())).encode()
                masks = (np.frombuffer(own, np.uint8) == ord(NUMBER)).reshape(-1, len(rows[0].kinds) - margin).T
                yield replace(block, typed={position: mask for position, mask in enumerate(masks) if mask.any()})


def reject_formulas(prefix: str, rows: Iterable[SheetRow], key: int | None) -> None:
    """Raise SourceError for a formula without a result, unless column ``key`` shows that its row is not data."""
    for row in rows:
        if UNCALCULATED in row.kinds and (key is None or row.kinds[key] == UNCALCULATED or is_value(row.cells[key])):
            raise SourceError(
                f"{prefix}{row.number}: a formula has no stored result. Open the workbook in a spreadsheet "
                "application, recalculate it and save it."
            )


def _margin(sheet: Sheet) -> int:
    """Return the number of columns to the left of the table. They contain at most titles and notes."""
    starts = set()
    for row in sheet.rows():
        filled = [position for position, cell in enumerate(row.cells) if cell or row.kinds[position] == UNCALCULATED]
        if len(filled) > 1:
            starts.add(filled[0])
        if 0 in starts:
            break
    return min(starts, default=0)
