"""Block: rows sorted by series and time, as memory and segments offer them to a scan."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from typing import Any, Protocol

import msgspec

from dsdbd.errors import CorruptData
from dsdbd.model.columns import Bools, Column, Int64s
from dsdbd.model.field_type import FieldType

Decoded = tuple[int, Any, Bools | None]
"""The first row of a decoded part of a column, its values, and its validity mask."""


class Runs(msgspec.Struct, frozen=True):
    """The r runs of a block. A run is all its rows of one series, sorted by (time, version). All int64[r].

    ``series``: number of the series in the shard's index of the measurement, each at most once.
    ``starts``: first row of each run, ascending from 0. ``lengths``: rows of each run, at least 1.
    ``first_ns``, ``last_ns``: least and greatest time of each run.
    """

    series: Int64s
    starts: Int64s
    lengths: Int64s
    first_ns: Int64s
    last_ns: Int64s


class Block(Protocol):
    """Sorted, unchanging rows of one measurement, in memory or in a file.

    Row ranges are given as two int64 arrays, ``starts`` and ``stops``, disjoint and ascending; results have the rows of
    all ranges one after another. Reading a file raises CorruptData or OSError.
    """

    @property
    def rows(self) -> int:
        """Number of rows."""

    @property
    def fields(self) -> Mapping[str, FieldType]:
        """Fields that some row may have, with their types."""

    @property
    def nullable_fields(self) -> AbstractSet[str]:
        """Fields that some row may lack; every row has a value of each other field."""

    @property
    def unique(self) -> bool:
        """Whether no two rows have the same series and time."""

    @property
    def portions(self) -> Int64s:
        """First rows of the portions that are one array in memory, from 0: reading a range inside one makes no copy."""

    @property
    def piece_rows(self) -> int:
        """The maximum number of rows to read at a time."""

    @property
    def is_in_memory(self) -> bool:
        """Whether the rows can be read without decoding a file."""

    def runs(self) -> Runs:
        """The runs; the series of a segment must have been numbered."""

    def prepare(self, starts: Int64s, stops: Int64s, fields: Sequence[str]) -> None:
        """Read times and fields of these ranges at once. Not needed, but quicker than one by one."""

    def times(self, starts: Int64s, stops: Int64s) -> Int64s:
        """Times in nanoseconds."""

    def narrow(self, start: int, stop: int, min_ns: int, max_ns: int) -> tuple[int, int]:
        """Cut the row range of one series to a range that includes its rows within inclusive times, without reading."""

    def decoded(self, field: str | None, row: int) -> Decoded | None:
        """Return the array of a field, or of the timestamps for None, that includes a row; None if it is not cached."""

    def decode(self, start: int, stop: int, fields: Sequence[str]) -> None:
        """Add the timestamps and fields of a row range to the cache. Raises DamagedBlock, OSError."""

    def versions(self, starts: Int64s, stops: Int64s) -> Int64s:
        """Row versions."""

    def column(self, field: str, starts: Int64s, stops: Int64s) -> Column:
        """Values of a field of ``fields``."""


class DamagedBlock(CorruptData):
    """CorruptData that knows the block it was found in."""

    def __init__(self, message: str, block: Block) -> None:
        super().__init__(message)
        self.block = block
