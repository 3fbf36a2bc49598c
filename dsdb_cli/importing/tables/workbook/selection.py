"""Decides which sheets of a workbook contain data, and presents them as one table."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from itertools import islice
from pathlib import Path

import numpy as np
import pyarrow as pa

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import EmptyTable, NoTimeSeries, SourceError
from dsdb_cli.importing.tables.cells.layout import EXAMINED_ROWS, is_value
from dsdb_cli.importing.tables.cells.plan import are_periods, unique_names
from dsdb_cli.importing.tables.chain import ChainedTable
from dsdb_cli.importing.tables.existing_fields import utc_times
from dsdb_cli.importing.tables.names import find_columns, flag_value, no_grid, require_tags
from dsdb_cli.importing.tables.rare_layouts import rare_layouts
from dsdb_cli.importing.tables.times.column_names import is_time_name
from dsdb_cli.importing.tables.workbook.extraction import read_sheets
from dsdb_cli.importing.tables.workbook.reader import SheetReader
from dsdb_cli.importing.tables.workbook.sheets import UNCALCULATED, Sheet
from dsdb_cli.importing.tables.workbook.table import SheetTable

_NOTES = re.compile(
    r"about|(?:table of )?contents?|cover(?: ?sheet)?|definitions?|index|info(?:rmation)?|inhalt|legende?"
    r"|meta ?dat(?:a|en)|notes?|read ?me|sources?",
    re.IGNORECASE,
)
_MAX_NOTE_VALUES = 10
_DRIFT = (
    "times such as 23:59:59.998 are not rounded, because an earlier import stored them like this, or because that "
    "cannot be checked without the READ privilege. To get rounded times, import into another -measurement."
)
_OpenGrid = Callable[[SourceOptions], SheetTable]


class WorkbookTable(ChainedTable):
    """The data sheets of a workbook. The constructor raises SourceError if one of them cannot be read."""

    def __init__(self, path: Path, sheets: Sequence[Sheet], options: SourceOptions, warning: str = "") -> None:
        self._path, self._warning = path, warning
        self._is_rounded = any(sheet.unrounded for sheet in sheets)
        self._skipped = {sheet.name: "is hidden" for sheet in sheets if sheet.batches is None}
        readers, errors = self._readers([sheet for sheet in sheets if sheet.batches], options)
        has_grid = any(map(callable, readers.values()))
        if options.table.unpivot and options.table.columns is None and not has_grid and not errors:
            raise no_grid(path)
        parts, empty = [], []
        columns: dict[str, None] = {}
        shared = replace(options, table=replace(options.table, columns=columns))
        detecting = replace(shared, table=replace(shared.table, time=""))
        untimed = [name for name, reader in readers.items() if _lacks_time(reader, options.table.time)]
        for name, reader in readers.items():
            own = detecting if name in untimed and len(untimed) < len(readers) else shared
            try:
                table = reader(shared) if callable(reader) else SheetTable(reader, own)
                parts.append((name, table))
            except EmptyTable:
                empty.append(name)
            except SourceError as error:
                errors.append(error)
        if errors:
            others = flag_value(name for name, _ in parts)
            advice = f"\nThe other sheets can be imported separately with -sheet {others}." if parts else ""
            if parts and len(errors) > 1:
                unread = [
                    one.name for one in sheets if one.batches and one.name not in {*dict(parts), *self._skipped, *empty}
                ]
                advice = f"\nThese sheets cannot be read with the given flags: {', '.join(unread)}.{advice}"
            has_series = parts or not all(isinstance(one, NoTimeSeries) for one in errors)
            raise (SourceError if has_series else NoTimeSeries)(f"{errors[0]}{advice}")
        if not parts:
            message = f"{path} has {'a header, but no rows' if empty else 'no cells to import'}."
            if hidden := [sheet.name for sheet in sheets if sheet.batches is None]:
                raise SourceError(f"{message} Select hidden sheets with -sheet {flag_value(hidden)}.")
            raise EmptyTable(message)
        require_tags(path, list(columns), options.tags, options.table)
        super().__init__(parts, options.table.sheet_tag, options.table)

    def _readers(
        self, sheets: Sequence[Sheet], options: SourceOptions
    ) -> tuple[dict[str, SheetReader | _OpenGrid], list[SourceError]]:
        """Return the readers of the data sheets, and the errors of those whose layout was not recognized."""
        readers, errors = {}, {}
        for sheet in sheets:
            try:
                grid = rare_layouts().sheet_grid(self._path, sheet, options.table)
                readers[sheet.name] = grid or SheetReader(self._path, sheet, options.table)
            except SourceError as error:
                errors[sheet.name] = error
        notes = [sheet.name for sheet in sheets if _is_notes(sheet, readers.get(sheet.name))]
        for name in notes if len(notes) < len(sheets) and not options.table.sheet else ():
            self._skipped[name] = "looks like notes rather than a time series"
            readers.pop(name, None)
            errors.pop(name, None)
        return readers, list(errors.values())

    def notes(self) -> Iterator[str]:
        """Yield the descriptions of the imported sheets, and the reason for skipping each other sheet."""
        yield from super().notes()
        if self._warning:
            yield f"{self._path}: warning: {self._warning}"
        if self._is_rounded:
            yield f"{self._path}: times are rounded as the sheet shows them. A format such as hh:mm:ss.000 keeps them."
        if len(self._parts) > 1 and not self._tag:
            yield f"{self._path}: the sheets are combined. If each is a series, such as a room, use -sheet-tag sheet."
        for name, reason in self._skipped.items():
            flag = f"-sheet {flag_value([name])}"
            yield f"{self._path}, sheet {name}: skipped, because it {reason} (select it with {flag})"


def open_workbook(path: Path, options: SourceOptions) -> WorkbookTable:
    """Return the table of a workbook. Its times keep their drift if the target may have them with it."""
    sheets, target = _selected(path, options.table.sheet), options.table.target
    table = WorkbookTable(path, sheets, options)
    if not target or not any(sheet.unrounded for sheet in sheets):
        return table
    try:
        former = WorkbookTable(path, [Sheet(one.name, one.unrounded or one.batches) for one in sheets], options, _DRIFT)
    except SourceError:
        return table
    rounded = utc_times(table, options)
    for measurement, times in utc_times(former, options).items():
        if len(drifted := np.setdiff1d(times, rounded.get(measurement, ()))):
            batches = target.points(measurement, int(drifted[0]), int(drifted[-1]))
            if batches is None or any(
                np.isin(np.asarray(one["time"]).view(np.int64), drifted).any() for one in batches
            ):
                return former
    return table


def _selected(path: Path, wanted: str) -> list[Sheet]:
    sheets = read_sheets(path, wanted)
    if not wanted:
        return sheets
    names = [sheet.name for sheet in sheets]
    positions, unknown = find_columns(names, wanted.split(","))
    if unknown:
        raise SourceError(f'{path} has no sheet "{unknown[0]}" for -sheet. Its sheets are: {", ".join(names)}.')
    return [sheets[position] for position in dict.fromkeys(positions)]


def _lacks_time(reader: SheetReader | _OpenGrid, time: str) -> bool:
    """Return whether a sheet lacks a column that -time lists."""
    return callable(reader) or bool(find_columns(unique_names(reader.layout.names), time.split(","))[1])


def _is_notes(sheet: Sheet, reader: SheetReader | _OpenGrid | None) -> bool:
    """Return whether a sheet consists mainly of text, and nothing suggests that it is a list of events."""
    rows = list(islice(sheet.rows(), EXAMINED_ROWS))
    cells = [cell for row in rows for cell in row.cells if cell]
    values = sum(map(is_value, cells)) + sum(row.kinds.count(UNCALCULATED) for row in rows)
    if 2 * values > len(cells) and values > _MAX_NOTE_VALUES:
        return False
    if _NOTES.fullmatch(sheet.name.strip()):
        return True
    if callable(reader):
        return False
    if values and reader and any(map(is_time_name, reader.layout.names[reader.layout.key :][:1])):
        return False
    table = [row.cells for row in rows if sum(map(bool, row.cells)) > 1]
    distinct = pa.array(set(cells), pa.string())
    times = set(distinct.filter(are_periods(distinct)).to_pylist())
    return not any(2 * sum(cell in times for cell in column) >= len(table) > 1 for column in zip(*table, strict=True))
