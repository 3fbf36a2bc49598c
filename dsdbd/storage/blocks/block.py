"""The ``Block`` interface, through which scans read sorted rows from memory and from segments."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from typing import Any, Protocol

import msgspec

from dsdbd.model.columns import Bools, Column, Int64s
from dsdbd.model.field_type import FieldType

Decoded = tuple[int, Any, Bools | None]
"""A decoded chunk of a column: the index of its first row, its values, and its validity mask."""


class Runs(msgspec.Struct, frozen=True):
    """The series runs of a block. A run contains all rows of one series, sorted by (time, version).

    Every attribute is an int64 array with one element per run.

    Attributes:
        series: The ID of the series in the measurement's index. IDs are distinct.
        starts: The first row of the run, ascending from 0.
        lengths: The number of rows in the run, at least 1.
        first_ns: The minimum timestamp of the run.
        last_ns: The maximum timestamp of the run.
    """

    series: Int64s
    starts: Int64s
    lengths: Int64s
    first_ns: Int64s
    last_ns: Int64s


class Block(Protocol):
    """Sorted, immutable rows of one measurement, in memory or in a file.

    Row ranges are passed as two int64 arrays, ``starts`` and ``stops``, and must be disjoint and ascending. Results
    concatenate the rows of all ranges. Reading from a file can raise CorruptFile or OSError.
    """

    lookup: Any
    """The ``RunLookup`` that scans share, or None before the first scan."""
    live: Any
    """The tombstones that the shard's schema last applied, with the ``LiveContent`` that they left, or None."""

    @property
    def rows(self) -> int:
        """Number of rows."""

    @property
    def fields(self) -> Mapping[str, FieldType]:
        """The types of the fields that rows of this block may contain, by field key."""

    @property
    def nullable_fields(self) -> AbstractSet[str]:
        """The fields that may be null in some rows. All other fields have a value in every row."""

    @property
    def unique(self) -> bool:
        """Whether every row has a distinct combination of series and timestamp."""

    @property
    def portions(self) -> Int64s:
        """The first row of each contiguous array that stores the block's rows. A read within one array is zero-copy."""

    @property
    def piece_rows(self) -> int:
        """The maximum number of rows to read at a time."""

    @property
    def is_in_memory(self) -> bool:
        """Whether the rows can be read without decoding a file."""

    def runs(self) -> Runs:
        """Return the row range of each series in the block. A segment's series must already have been assigned IDs."""

    def prepare(self, starts: Int64s, stops: Int64s, fields: Sequence[str]) -> None:
        """Prefetch timestamps and fields for the row ranges. This is optional, but faster than separate reads."""

    def times(self, starts: Int64s, stops: Int64s) -> Int64s:
        """Return the timestamps of the row ranges, in nanoseconds."""

    def narrow(self, start: int, stop: int, min_ns: int, max_ns: int) -> tuple[int, int]:
        """Narrow the row range of a series using only metadata, keeping all rows in the inclusive time range."""

    def decoded(self, field: str | None, row: int) -> Decoded | None:
        """Return the cached chunk of column ``field`` that contains ``row``, or None if the chunk is not cached.

        If ``field`` is None, the timestamp column is used.
        """

    def decode(self, start: int, stop: int, fields: Sequence[str]) -> None:
        """Decode the timestamps and fields of a row range into the column cache. Raises CorruptFile or OSError."""

    def versions(self, starts: Int64s, stops: Int64s) -> Int64s:
        """Return the version (write timestamp) of each row in the given ranges."""

    def newest_version(self) -> int:
        """Return an upper bound on the row versions."""

    def column(self, field: str, starts: Int64s, stops: Int64s) -> Column:
        """Return the values of ``field``, which must be in ``fields``, for the row ranges."""
