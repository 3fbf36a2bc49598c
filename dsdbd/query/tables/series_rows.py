"""The columnar representation of final result rows, for a single series or a block of many series."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import overload

import msgspec

from dsdbd.model.columns import Column, Int32s, Int64s
from dsdbd.query.tables.groups import GroupSet
from dsdbd.query.tables.sorting import run_lengths


class SeriesRows(msgspec.Struct, frozen=True):
    """The rows of one result series, or of one table returned by a SHOW statement.

    Attributes:
        tags: The GROUP BY tag values, or None if there are no GROUP BY tags.
        columns: The column names.
        data: One ``Column`` per name, all of equal length.
        time_column: The index of the timestamp column (int64 nanoseconds since the epoch), or None.
        partial: True if more rows of this series follow.
        timezone: The time zone for RFC 3339 output, or "" for UTC.
        omits_empty_values: Whether the JSON has no ``values`` key if there are no rows, as in InfluxDB.
    """

    name: str
    tags: dict[str, str] | None
    columns: tuple[str, ...]
    data: tuple[Column, ...]
    time_column: int | None = 0
    partial: bool = False
    timezone: str = ""
    omits_empty_values: bool = True

    def __len__(self) -> int:
        return len(self.data[0]) if self.data else 0

    def slice(self, start: int, stop: int, *, partial: bool) -> SeriesRows:
        """Return a view of the rows from ``start`` up to, but not including, ``stop``."""
        data = slice_columns(self.data, start, stop)
        return msgspec.structs.replace(self, data=data, partial=partial)


class SeriesBlock(msgspec.Struct, frozen=True):
    """The concatenated rows of many series with the same columns. Iterating yields each as a ``SeriesRows``.

    ``groups`` holds the measurement names and tag values, and ``dimensions`` the tag keys. For each series, ``group``
    holds its index in ``groups`` and ``starts`` its first row. ``columns``, ``data`` and ``time_column`` are as in
    ``SeriesRows``.
    """

    groups: GroupSet
    group: Int32s
    starts: Int64s
    dimensions: tuple[str, ...]
    columns: tuple[str, ...]
    data: tuple[Column, ...]
    timezone: str = ""
    time_column: int | None = 0

    def __len__(self) -> int:
        return len(self.data[0].values)

    def __iter__(self) -> Iterator[SeriesRows]:
        lengths = run_lengths(self.starts, len(self))
        for number, (start, length) in enumerate(zip(self.starts.tolist(), lengths.tolist(), strict=True)):
            name, tags = self.name_and_tags(number)
            data = self.data if length == len(self) else slice_columns(self.data, start, start + length)
            yield SeriesRows(name, tags, self.columns, data, self.time_column, timezone=self.timezone)

    def name_and_tags(self, number: int) -> tuple[str, dict[str, str] | None]:
        """Return the measurement and tags of one series. The tags are None if there are no GROUP BY tags."""
        key = self.groups.key(int(self.group[number]))
        return key.measurement, dict(zip(self.dimensions, key.tags, strict=True)) if self.dimensions else None

    def series(self, first: int, last: int) -> SeriesBlock:
        """Return a view of the series from ``first`` up to, but not including, ``last``."""
        start = int(self.starts[first])
        stop = int(self.starts[last]) if last < len(self.starts) else len(self)
        data = slice_columns(self.data, start, stop)
        starts = self.starts[first:last] - start
        group = self.group[first:last]
        return SeriesBlock(
            self.groups, group, starts, self.dimensions, self.columns, data, self.timezone, self.time_column
        )


class InterleavedSeries(Sequence[SeriesBlock]):
    """The interleaved series of several blocks, presented as a sequence of blocks that are sliced on demand.

    Each entry of ``runs`` is a key of ``blocks`` and a half-open range of that block's series. The runs of a block
    cover all its series in order.
    """

    def __init__(self, blocks: Mapping[int, SeriesBlock], runs: Sequence[tuple[int, int, int]]) -> None:
        self.blocks = blocks
        self.runs = runs

    def __len__(self) -> int:
        return len(self.runs)

    @overload
    def __getitem__(self, index: int) -> SeriesBlock: ...
    @overload
    def __getitem__(self, index: slice) -> list[SeriesBlock]: ...
    def __getitem__(self, index: int | slice) -> SeriesBlock | list[SeriesBlock]:
        if isinstance(index, slice):
            return [self[position] for position in range(len(self))[index]]
        key, first, last = self.runs[index]
        return self.blocks[key].series(first, last)


def in_any_order(series: Iterable[SeriesRows | SeriesBlock]) -> Iterable[SeriesRows | SeriesBlock]:
    """Return the same series in as few blocks as possible, for a caller that does not need their order."""
    return series.blocks.values() if type(series) is InterleavedSeries else series


def iterate_series(series: Iterable[SeriesRows | SeriesBlock]) -> Iterator[SeriesRows]:
    """Yield each series individually, splitting blocks into their series."""
    for rows in series:
        if isinstance(rows, SeriesBlock):
            yield from rows
        else:
            yield rows


def slice_columns(columns: tuple[Column, ...], start: int, stop: int) -> tuple[Column, ...]:
    """Return a view of each column from row ``start`` up to, but not including, ``stop``."""
    return tuple(column.slice(start, stop) for column in columns)
