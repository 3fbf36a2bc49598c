"""Repeats a date or a label that is written only in the first row of its group, for -fill-down."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import pyarrow.compute as pc

from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.arrays import NO_STRING
from dsdb_cli.importing.tables.cells.blocks import Block, CellReader
from dsdb_cli.importing.tables.cells.plan import plain_names, unique_names
from dsdb_cli.importing.tables.names import find_columns, require_columns
from dsdb_cli.importing.tables.sparse import dense


def filled_down(reader: CellReader, options: TableOptions) -> Iterator[Block]:
    """Yield the blocks of a reader, giving the empty cells of some columns the value above them.

    Raises SourceError if a column starts with an empty cell.
    """
    if options.columns is None:  # The other files of a folder can have the columns.
        require_columns(reader.name, "-fill-down", unique_names(plain_names(reader.layout.names)), options.fill_down)
    above: dict[tuple[tuple[str, ...], int], tuple[str, bool]] = {}
    for block in reader.blocks():
        names, columns, typed = unique_names(plain_names(block.names)), list(block.columns), dict(block.typed)
        for at in find_columns(names, options.fill_down)[0] if len(block.lines) else ():
            text, is_typed = above.get((block.names, at), ("", False))
            columns[at] = dense(columns[at])
            is_empty = pc.equal(columns[at], "")
            columns[at] = pc.fill_null_forward(pc.if_else(is_empty, NO_STRING, columns[at])).fill_null(text)
            if not str(columns[at][0]):
                raise nothing_above(f"{reader.prefix}{block.lines[0]}", names[at])
            mask = pc.fill_null_forward(pc.if_else(is_empty, None, dense(typed.pop(at, False)))).fill_null(is_typed)
            if mask.true_count:
                typed[at] = mask.to_numpy(zero_copy_only=False)
            above[block.names, at] = str(columns[at][-1]), mask[-1].as_py()
        yield replace(block, columns=columns, typed=typed)


def nothing_above(place: str, column: str) -> SourceError:
    """Return the error for a table that starts in the middle of a group."""
    return SourceError(f"{place}: {column} is empty in the first row, so -fill-down has no value to repeat. Enter one.")
