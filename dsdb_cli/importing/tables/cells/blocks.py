"""The interface between the reader of a file format and the detection of columns, types and times."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Protocol

import numpy as np

from dsdb_cli.importing.tables.cells.layout import Layout
from dsdb_cli.importing.tables.sparse import stored
from dsdbd.model.columns import Bools, Int64s


@dataclass(frozen=True, slots=True)
class Block:
    """A block of rows that share the same header.

    Attributes:
        names: The column names in the header.
        header_line: The line on which this header first occurs.
        columns: One array of trimmed strings for each column. A rare column can be ``Sparse``, and its mask too.
        lines: The line on which each row starts.
        short_rows: The number of rows that had fewer cells than the header.
        unmatched_lines: The lines of rows that are omitted because their cells do not match the header.
        share: The fraction of the file that has been read.
        typed: For each column position, a mask of the cells that the file stores as numbers. Their text has a decimal
            point and no thousands separator, whatever the other cells use. CSV has no such cells.
        tags: The tag columns, if the format defines roles. The first two columns are then the measurement and the time.
        inherited: The positions of columns that describe a group of rows, and are the time only if -time says so.
    """

    names: tuple[str, ...]
    header_line: int
    columns: list[Any]
    lines: Int64s
    short_rows: int
    unmatched_lines: Int64s
    share: float
    typed: Mapping[int, Any] = field(default_factory=dict)
    tags: tuple[str, ...] | None = None
    inherited: tuple[int, ...] = ()

    def take(self, rows: Int64s | None) -> Block:
        """Return the given rows, which must be ascending. None selects all rows."""
        if rows is None or len(rows) == len(self.lines):
            return self
        typed = {position: mask.take(rows) for position, mask in self.typed.items()}
        return replace(self, columns=[one.take(rows) for one in self.columns], lines=self.lines[rows], typed=typed)

    def stored(self, position: int) -> tuple[Any, Bools | None, Int64s]:
        """Return the cells that a column stores, their mask of typed numbers, and their lines."""
        rows, cells = stored(self.columns[position])
        typed = np.asarray(stored(self.typed[position])[1]) if position in self.typed else None
        return cells, typed, self.lines[rows]


class CellReader(Protocol):
    """Reads the cells of one table as strings. The table can be read several times."""

    name: str
    """The name of the table in messages, such as ``house.csv`` or ``house.xlsx, sheet May``."""
    prefix: str
    """The text that precedes a line or row number in messages, such as ``house.csv:``."""
    measurement: str
    """The default measurement."""
    layout: Layout
    preamble: list[str]
    """The lines before the first data row."""

    def description(self) -> list[str]:
        """Return phrases that describe the format and the layout."""
        ...

    def blocks(self) -> Iterator[Block]:
        """Yield all non-empty rows in blocks. Raise SourceError if the file cannot be parsed."""
        ...


def default_measurement(path: Path) -> str:
    """Return the measurement that is named after a file."""
    return path.name.partition(".")[0] or path.name
