"""The process that parses a workbook: ``worker FILE SHEETS``. It writes the sheets, or an error, as MessagePack.

calamine allocates the whole rectangle between the first and the last cell of a sheet, and aborts the process if it
cannot. A separate process with a memory limit turns that into a prompt error for every file format.
"""

from __future__ import annotations

import resource
import sys
from collections.abc import Iterator, Sequence
from contextlib import nullcontext, suppress
from datetime import time
from itertools import chain, islice, repeat
from pathlib import Path
from typing import Any
from zipfile import ZipFile

import msgspec
import python_calamine as calamine

from dsdb_cli.importing.tables.workbook.cell_text import corrected, text_rows
from dsdb_cli.importing.tables.workbook.drift import rounded_times
from dsdb_cli.importing.tables.workbook.formulas import (
    almost_whole_days,
    shown_precision,
    uncalculated_cells,
    without_empty_rows,
)
from dsdb_cli.importing.tables.workbook.sheets import SHRINK, Sheet, column_letters, is_listed, pack

_MAX_EXPANDED_BYTES = 1 << 30
_MAX_CELLS = 20_000_000
"""The maximum number of cells between A1 and the last cell of a sheet, including the empty ones."""
_MAX_EMPTY_COLUMNS = 1_000
_MAX_MEMORY_BYTES = 3 << 30
_BASE_MEMORY_BYTES, _MEMORY_RATIO = 128 << 20, 200
"""A smaller workbook may use this base, and this multiple of its uncompressed size."""
_SAMPLE_ROWS = 200
_ENCRYPTED = "the workbook is encrypted. Save a copy without a password."


class _Refused(Exception):
    """The workbook is intact, but cannot be imported."""


def _sheets(path: Path, wanted: str) -> Iterator[Sheet]:
    """Yield all worksheets. Only those that ``wanted`` lists, or else the visible ones, are read."""
    with path.open("rb") as file, ZipFile(path) if file.peek(2).startswith(b"PK") else nullcontext() as archive:
        size_bytes = sum(member.file_size for member in archive.infolist()) if archive else path.stat().st_size
        with suppress(ValueError):  # The limit is already lower.
            limit = min(_BASE_MEMORY_BYTES + _MEMORY_RATIO * size_bytes, _MAX_MEMORY_BYTES)
            resource.setrlimit(resource.RLIMIT_DATA, (limit, limit))  # Unlike RLIMIT_AS, this omits mapped libraries.
            resource.setrlimit(resource.RLIMIT_AS, (_MAX_MEMORY_BYTES, _MAX_MEMORY_BYTES))
        if archive and size_bytes > _MAX_EXPANDED_BYTES:
            raise _Refused(f"the workbook expands beyond the limit of {_MAX_EXPANDED_BYTES >> 30} GiB. {SHRINK}")
        try:
            book = calamine.load_workbook(file)
        except calamine.CalamineError:
            if "EncryptedPackage".encode("utf-16-le") in path.read_bytes():
                raise _Refused(_ENCRYPTED) from None
            book = calamine.load_workbook(path)  # With a suffix to go by, calamine reports the specific cause.
        for entry in book.sheets_metadata:
            if entry.typ == calamine.SheetTypeEnum.WorkSheet:
                is_read = (
                    is_listed(entry.name, wanted) if wanted else entry.visible == calamine.SheetVisibleEnum.Visible
                )
                yield _sheet(path, book, entry.name, archive) if is_read else Sheet(entry.name)


def _sheet(path: Path, book: calamine.CalamineWorkbook, name: str, archive: ZipFile | None) -> Sheet:
    sys.stderr.write(f"sheet {name}\n")
    numbers: Sequence[int] = range(1, sys.maxsize)
    if archive and (compact := without_empty_rows(archive, name)):
        file, numbers = compact
        book, archive = calamine.load_workbook(file), ZipFile(file)
    uncalculated = uncalculated_cells(archive, name) if archive else {}
    try:
        sheet = book.get_sheet_by_name(name, load_merged_cells=True)
        merges = sheet.merged_cell_ranges
    except calamine.MergedCellsNotSupported:
        sheet, merges = book.get_sheet_by_name(name, load_merged_cells=False), []
    if sheet.end is None:
        return Sheet(name, [])
    bottom, right = sheet.end
    height, width = max([bottom, *uncalculated]) + 1, max([right, *map(max, uncalculated.values())]) + 1
    if height * width > _MAX_CELLS:
        corner = f"{column_letters(width - 1)}{numbers[height - 1]}"
        raise _Refused(f"the range A1:{corner} exceeds the limit of {_MAX_CELLS:,} cells. {SHRINK}")

    def values() -> Iterator[list[Any]]:
        # calamine yields the empty rows above the first cell, but not the empty columns to its left.
        rows: Iterator[list[Any]] = sheet.iter_rows(preserve_errors=True)
        for row in islice(chain(rows, repeat([])), height):
            yield [*[""] * (right + 1 - len(row)), *row, *[""] * (width - right - 1)]

    sample = list(zip(*islice(filter(any, values()), _SAMPLE_ROWS), strict=True))
    if sum(cells.count("") == len(cells) for cells in sample) > _MAX_EMPTY_COLUMNS:
        last = column_letters(width - 1)
        raise _Refused(f"the columns up to {last} exceed the limit of {_MAX_EMPTY_COLUMNS:,} empty columns. {SHRINK}")
    clocks = [column for column, cells in enumerate(sample) if time in map(type, cells)]
    rounded = almost_whole_days(archive, name) if archive and clocks else set()

    def batches(times: dict[int, dict[int, Any]]) -> list[bytes]:
        return pack(text_rows(corrected(values(), times, clocks, rounded), numbers, merges, uncalculated))

    if times := rounded_times(values(), shown_precision(path, archive)):
        return Sheet(name, batches(times), batches({}))
    return Sheet(name, batches({}))


def main(path: str, wanted: str) -> None:
    """Write the result to standard output. Standard error gets the name of each sheet before it is read."""
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    result: list[Sheet] | str
    try:
        result = list(_sheets(Path(path), wanted))
    except _Refused as error:
        result = str(error)
    except calamine.PasswordError:
        result = _ENCRYPTED
    sys.stdout.buffer.write(msgspec.msgpack.encode(result))


if __name__ == "__main__":
    main(*sys.argv[1:])
