"""The cells of a sheet as strings, compressed in memory so that the workbook is parsed only once."""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Iterator
from itertools import chain, islice

import msgspec

TEXT, NUMBER, DATE, UNCALCULATED = "t", "n", "d", "f"
"""The kinds of cells. Empty cells are ``TEXT``, and ``UNCALCULATED`` is a formula without a stored result."""
SHRINK = "Remove any stray cells far from the table, or save the table as CSV."
_BATCH_CELLS = 200_000


class SheetRow(msgspec.Struct, array_like=True):
    """A non-empty row with its number in the sheet. ``kinds`` has one character for each cell."""

    number: int
    cells: list[str]
    kinds: str


class Sheet(msgspec.Struct):
    """A worksheet. All rows start in column A and have the same length. ``batches`` is None if it was not read.

    If the drift of any time was removed, ``unrounded`` has the batches with the times as they are in the file.
    """

    name: str
    batches: list[bytes] | None = None
    unrounded: list[bytes] | None = None

    def rows(self) -> Iterator[SheetRow]:
        """Yield the non-empty rows."""
        return chain.from_iterable(map(unpack, self.batches or ()))


def pack(rows: Iterable[SheetRow]) -> list[bytes]:
    """Compress rows in batches."""
    rest = iter(rows)
    batches = ([first, *islice(rest, _BATCH_CELLS // len(first.cells))] for first in rest)
    return [zlib.compress(msgspec.msgpack.encode(batch), 1) for batch in batches]


def unpack(batch: bytes) -> list[SheetRow]:
    """Return the rows of a compressed batch."""
    return msgspec.msgpack.decode(zlib.decompress(batch), type=list[SheetRow])


def column_letters(position: int) -> str:
    """Return the name of a column: A for position 0."""
    return (column_letters(position // 26 - 1) if position >= 26 else "") + chr(ord("A") + position % 26)


def is_listed(name: str, wanted: str) -> bool:
    """Return whether a comma-separated list may select a sheet, whose name can itself contain commas."""
    return f",{name},".casefold().replace(" ", "") in f",{wanted},".casefold().replace(" ", "")
