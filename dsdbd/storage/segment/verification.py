"""Checks segment files for corruption, without using a cache or a series catalog."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

from dsdbd.model.field_type import TYPES
from dsdbd.storage.blocks.file_columns import FileColumns
from dsdbd.storage.blocks.value_table import column_numbers
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_format import ColumnTable
from dsdbd.storage.segment.shared_segment import SharedSegment


def verify_segment(path: Path) -> Iterator[int]:
    """Decode each row group of a segment, yielding its share of the file's bytes. Raises CorruptData or OSError."""
    with contextlib.closing(Segment(path, 0, 0)) as segment:
        segment.read_tags()
        segment.newest_version()  # pyarrow checks the parts of the footer that the compiled decoder skips.
        yield from (segment.size_bytes * len(rows) // segment.rows for rows in segment.read_groups())


def verify_shared(path: Path) -> Iterator[int]:
    """Do the same as ``verify_segment`` for a shared segment."""
    with contextlib.closing(SharedSegment(path, 0, 0)) as file:
        file.number_columns(_by_position)
        yield from (file.size_bytes * len(values) // max(1, file.values) for values in file.read_groups(keep=False))


def _by_position(table: ColumnTable) -> FileColumns:
    names = table.names()
    fields = names.column_field * len(TYPES) + names.field_type[names.column_field]
    return FileColumns(column_numbers(fields, names.column_series))
