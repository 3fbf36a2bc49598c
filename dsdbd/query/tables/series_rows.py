"""Rows of an answer as columns, for one series or for a block of many."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import overload

import msgspec

from dsdbd.model.columns import Column, Int32s, Int64s
from dsdbd.query.tables.groups import GroupSet
from dsdbd.query.tables.sorting import run_lengths


class SeriesRows(msgspec.Struct, frozen=True):
    """Rows of one series of an answer, or of one table of a SHOW statement.

    ``columns`` are the titles, ``data`` has a Column of equal length for each. ``time_column``: position of the column
    with times (int64 nanoseconds since the epoch); None without one. ``tags``: None without GROUP BY tags. ``partial``:
    more rows of this series follow. ``timezone``: time zone for RFC3339, "" for UTC.
    """

    name: str
    tags: dict[str, str] | None
    columns: tuple[str, ...]
    data: tuple[Column, ...]
    time_column: int | None = 0
    partial: bool = False
    timezone: str = ""

    def __len__(self) -> int:
        return len(self.data[0]) if self.data else 0

    def slice(self, start: int, stop: int, *, partial: bool) -> SeriesRows:
        """Rows from ``start`` up to, not including, ``stop``, without copying."""
        data = slice_columns(self.data, start, stop)
        return SeriesRows(self.name, self.tags, self.columns, data, self.time_column, partial, self.timezone)


class SeriesBlock(msgspec.Struct, frozen=True):
    """Rows of many series with the same titles, one series after another; iteration gives each as SeriesRows.

    ``groups``: names and tags; ``group``: int32[s], the group of each series; ``starts``: int64[s], its first row.
    ``dimensions``: the tag keys. ``columns``, ``data`` and ``time_column`` are as in SeriesRows, for all rows.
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
        """Measurement and tags of one series; tags are None without GROUP BY tags."""
        key = self.groups.key(int(self.group[number]))
        return key.measurement, dict(zip(self.dimensions, key.tags, strict=True)) if self.dimensions else None

    def series(self, first: int, last: int) -> SeriesBlock:
        """Series from ``first`` up to, not including, ``last``, without copying their rows."""
        start = int(self.starts[first])
        stop = int(self.starts[last]) if last < len(self.starts) else len(self)
        data = slice_columns(self.data, start, stop)
        starts = self.starts[first:last] - start
        group = self.group[first:last]
        return SeriesBlock(
            self.groups, group, starts, self.dimensions, self.columns, data, self.timezone, self.time_column
        )


class InterleavedSeries(Sequence[SeriesBlock]):
    """The series of several blocks in alternation, as a sequence of blocks that are sliced on demand.

    Each run is a key of ``blocks`` and a range of that block's series, end excluded. The runs of a block cover it in
    order.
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
    """Iterate over single series."""
    for rows in series:
        if isinstance(rows, SeriesBlock):
            yield from rows
        else:
            yield rows


def slice_columns(columns: tuple[Column, ...], start: int, stop: int) -> tuple[Column, ...]:
    """Rows from ``start`` up to, not including, ``stop`` of every column, without copying."""
    return tuple(
        Column(column.type, column.values[start:stop], None if column.valid is None else column.valid[start:stop])
        for column in columns
    )
