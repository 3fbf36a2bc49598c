"""Presents NEM12, the Australian format for interval meter data, as a grid. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.tables.rare.grids.header import GridRow

START = rb'(?i)\s*(?:"?100"?,"?NEM12|200,(?:[^,\n]*,){7}\d\d?\b.*\s+300,\d{8},)'
DESCRIPTION = "NEM12 (only the interval values and their quality)"
MARKET_TIME = "+10:00"
_LABELS = ("nmi", "suffix", "unit", "date")
_INTERVALS = ("1", "5", "05", "10", "15", "30", "60")


def grid_rows(records: Iterable[GridRow], prefix: str) -> Iterator[GridRow]:
    """Yield a header for each length of interval, and a row for each day. Raises SourceError for an invalid record."""
    channel, minutes, count = [""], "", 0
    day: GridRow | None = None
    for record in records:
        kind, first, last = map(record.cell, range(3))
        if kind == "400" and day and first.isdecimal() and last.isdecimal() and 0 < int(first) <= int(last) <= count:
            for interval in range(int(first), int(last) + 1):
                day.cells[len(_LABELS) + 2 * interval - 1] = record.cell(3)
            continue
        if day:
            yield day
            day = None
        values, quality = record.cells[2 : 2 + count], record.cell(2 + count)
        if kind == "200" and record.cell(8) in _INTERVALS:
            channel = [first, record.cell(4), record.cell(7).upper()]
            if minutes != (minutes := record.cell(8)):
                clocks = [f"{minute // 60:02}:{minute % 60:02}" for minute in range(0, 1_440, int(minutes))]
                count = len(clocks)
                yield record._replace(cells=[*_LABELS, *_with_quality(clocks, "quality")])
        elif kind == "300" and count and quality[:1].isalpha() and not any(cell[:1].isalpha() for cell in values):
            cells = [*channel, first, *_with_quality(values, quality)]
            # The decimal separator is always a point.
            day = record._replace(cells=cells, typed=[cell.replace(".", "", 1).isdecimal() for cell in cells])
        elif kind not in ("100", "500", "900"):
            expected = f": expected {count} values and their quality" if kind == "300" and count else ""
            raise SourceError(f"{prefix}{record.number}: invalid NEM12 record{expected}. Correct or remove this line.")
    if day:
        yield day


def _with_quality(cells: Iterable[str], quality: str) -> list[str]:
    return [one for cell in cells for one in (cell, quality)]
