"""Counts the contents of segment files from their lists of series, without a series index."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path

import numpy as np

from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.inventory.parts import FileReader, FileSeries, SeriesTable
from dsdbd.storage.inventory.tags import TagTable, marks
from dsdbd.storage.inventory.times import Deletes
from dsdbd.storage.usage.amounts import SERIES_PER_STEP, Usage, UsageBuilder
from dsdbd.storage.usage.runs import file_amounts, remaining_lengths

Tombstones = Mapping[str, Sequence[Tombstone]]


class Interrupted(Exception):
    """The caller has stopped a count."""


def usage_of_files(paths: Iterable[Path], deletes: Tombstones, is_stopped: Callable[[], bool]) -> Usage:
    """Count some files of a shard. Raises OSError, CorruptFile or Interrupted."""
    counter, reader = _FileCounter(deletes), FileReader(versioned=deletes)
    for path in paths:
        if is_stopped():
            raise Interrupted
        counter.add(*reader.read(path))
    counter.add_waiting()
    return counter.builder.finish()


class _FileCounter:
    def __init__(self, tombstones: Tombstones) -> None:
        self.builder = UsageBuilder()
        self._tombstones = tombstones
        self._waiting: list[tuple[str, int]] = []
        """The measurement and the number of series of each file in ``_tags``. Small files are sketched together."""
        self._tags = TagTable()
        self._last_sketched: FileSeries | None = None

    def add(self, table: SeriesTable, series: FileSeries, size_bytes: int) -> None:
        names, is_shared = series.names, series.keys is not None
        deletes = Deletes((one for name in names for one in self._tombstones.get(name, ())), names)
        left = remaining_lengths(table, deletes, lambda predicate, at: series.tags.matches(predicate)[table.series[at]])
        self.builder.add_amounts(names, file_amounts(table, left, size_bytes, is_shared=is_shared))
        if not is_shared:
            self._add_later(names[0], series.tags.where(left > 0))
        elif deletes or series is not self._last_sketched:
            self._last_sketched, is_live = series, marks(table.series[left > 0], series.tags.count)
            self.builder.add_series(names, series.measurements[is_live], series.tags.where(is_live))

    def _add_later(self, name: str, tags: TagTable) -> None:
        if self._tags.count + tags.count > SERIES_PER_STEP:
            self.add_waiting()
        self._tags = self._tags.plus_table(tags)
        self._waiting.append((name, tags.count))

    def add_waiting(self) -> None:
        numbers: dict[str, int] = {}
        of_files = np.array([numbers.setdefault(name, len(numbers)) for name, _ in self._waiting], np.int64)
        self.builder.add_series(list(numbers), of_files.repeat([count for _, count in self._waiting]), self._tags)
        self._waiting, self._tags = [], TagTable()
