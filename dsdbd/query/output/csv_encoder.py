"""Encoding of query results as CSV, as InfluxDB 1.x does for ``Accept: application/csv``."""

from __future__ import annotations

import csv
import io
from collections.abc import Iterable, Iterator

import numpy as np

from dsdbd.limits import ENCODE_ROWS
from dsdbd.model.columns import Int64s
from dsdbd.model.timestamps import PRECISION_NS
from dsdbd.query.output.cells import CSV, SPREADSHEET_CSV, CellFormatter, time_parts
from dsdbd.query.output.json_encoder import rows_per_chunk
from dsdbd.query.output.text_matrix import ZERO_BYTE, Part, join_rows
from dsdbd.query.tables.series_rows import SeriesBlock, SeriesRows
from dsdbd.text.spreadsheet_cells import escape_text

_ESCAPES = str.maketrans({",": r"\,", " ": r"\ ", "=": r"\="})


class CsvWriter:
    """Writes series as CSV, with a blank line and a new header whenever the statement or the columns change.

    Timestamps are integers in the unit ``epoch`` (nanoseconds by default). ``escape_formulas`` escapes strings that a
    spreadsheet would evaluate.
    """

    def __init__(self, epoch: str | None, *, escape_formulas: bool = False) -> None:
        self._escaped = escape_formulas
        self._unit_ns = PRECISION_NS.get(epoch or "", 1)
        self._statement: int | None = None
        self._titles: tuple[str, ...] = ()

    def series(self, statement_id: int, series: Iterable[SeriesRows | SeriesBlock]) -> Iterator[bytes]:
        """Yield the CSV for the given series in chunks. A series may continue the previously written series."""
        for rows in series:
            if statement_id != self._statement or rows.columns != self._titles:
                yield b"" if self._statement is None else b"\n"
                self._statement, self._titles = statement_id, rows.columns
                yield _line(("name", "tags", *rows.columns), self._escaped)
            yield from _rows(rows, self._unit_ns, self._escaped)


def _line(cells: Iterable[str], escaped: bool) -> bytes:
    out = io.StringIO()
    csv.writer(out, lineterminator="\n").writerow(list(map(escape_text, cells) if escaped else cells))
    return out.getvalue().encode()


def _row_prefixes(rows: SeriesRows | SeriesBlock, first: int, last: int, escaped: bool) -> list[bytes]:
    """Return the leading name and tags cells for series ``first`` to ``last``."""
    prefixes = []
    for series in [rows] if isinstance(rows, SeriesRows) else rows.series(first, last):
        tags = series.tags or {}
        pairs = [f"{key.translate(_ESCAPES)}={tags[key].translate(_ESCAPES)}" for key in sorted(tags) if tags[key]]
        prefixes.append(_line((series.name, ",".join(pairs)), escaped)[:-1].replace(b"\0", ZERO_BYTE))
    return prefixes


def _rows(rows: SeriesRows | SeriesBlock, unit_ns: int, escaped: bool) -> Iterator[bytes]:
    cells = [CellFormatter(column, SPREADSHEET_CSV if escaped else CSV) for column in rows.data]
    starts: Int64s = rows.starts if isinstance(rows, SeriesBlock) else np.zeros(1, dtype=np.int64)
    start = 0
    while start < len(rows):
        stop = start + rows_per_chunk(cells, start, min(start + ENCODE_ROWS, len(rows)))
        first, last = int(np.searchsorted(starts, start, side="right")) - 1, int(np.searchsorted(starts, stop))
        series = np.searchsorted(starts, np.arange(start, stop), side="right") - 1 - first
        parts: list[Part] = [np.array(_row_prefixes(rows, first, last, escaped))[series]]
        for position, cell in enumerate(cells):
            parts.append(b",")
            if position == rows.time_column:
                parts += time_parts(rows.data[position].values[start:stop], unit_ns)
            else:
                parts += cell.parts(start, stop)
        yield join_rows([*parts, b"\n"], stop - start)
        start = stop
