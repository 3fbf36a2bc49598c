"""Counts the contents of segment files from their lists of series, without a series index."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path

import numpy as np
import pyarrow as pa

from dsdbd.errors import CorruptData
from dsdbd.model.columns import Int64s
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.inventory.tags import TagTable, marks
from dsdbd.storage.manifest.listing import SHARED_DIR
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_format import ColumnTable
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.usage.amounts import SERIES_PER_STEP, Usage, UsageBuilder
from dsdbd.storage.usage.runs import Runs

Tombstones = Mapping[str, Sequence[Tombstone]]


class Interrupted(Exception):
    """The caller has stopped a count."""


def usage_of_files(shard: Shard, paths: Iterable[Path], deletes: Tombstones, is_stopped: Callable[[], bool]) -> Usage:
    """Count some files of a shard. Raises OSError or Interrupted, or CorruptData after quarantining a file."""
    counter = _FileCounter(deletes)
    for path in paths:
        if is_stopped():
            raise Interrupted
        try:
            (counter.add_shared if path.parent.name == SHARED_DIR else counter.add_dedicated)(path)
        except CorruptData as error:
            shard.disk_files.quarantine(path, error)
            raise
    counter.add_waiting()
    return counter.builder.finish()


class _FileCounter:
    def __init__(self, tombstones: Tombstones) -> None:
        self.builder = UsageBuilder()
        self._tombstones = tombstones
        self._waiting: list[tuple[str, int]] = []
        """The measurement and the number of series of each file in ``_tags``. Small files are sketched together."""
        self._tags = TagTable()
        self._last_keys: list[bytes] = []

    def add_dedicated(self, path: Path) -> None:
        with contextlib.closing(Segment(path, 0, 0)) as segment:
            table, name = segment.read_run_table(), segment.measurement
            newest = segment.newest_version() if name in self._tombstones else 0
        count = len(table.lengths)
        bounds = table.lengths, table.first_ns, table.last_ns, np.broadcast_to(newest, count)
        runs = Runs(np.broadcast_to(0, count), np.arange(count), *bounds)
        tags = TagTable().plus_columns(count, table.tags)
        remaining = self._remaining([name], runs, tags)
        self.builder.add_amounts([name], runs.of_file(remaining, segment.size_bytes, is_shared=False))
        tags = tags.where(remaining > 0)
        if self._tags.count + tags.count > SERIES_PER_STEP:
            self.add_waiting()
        self._tags = self._tags.plus_table(tags) if self._waiting else tags
        self._waiting.append((name, tags.count))

    def add_waiting(self) -> None:
        numbers: dict[str, int] = {}
        of_files = np.array([numbers.setdefault(name, len(numbers)) for name, _ in self._waiting], np.int64)
        self.builder.add_series(list(numbers), of_files.repeat([count for _, count in self._waiting]), self._tags)
        self._waiting, self._tags = [], TagTable()

    def add_shared(self, path: Path) -> None:
        file = SharedSegment(path, 0, 0)
        names = file.read_names(ColumnTable.names)
        runs = Runs(names.series_measurement[names.column_series], names.column_series, *file.bounds)
        remaining = runs.lengths
        if self._tombstones or names.series != self._last_keys:
            self._last_keys, tags = names.series, TagTable().plus_keys(pa.array(names.series, pa.large_binary()))
            remaining = self._remaining(names.measurements, runs, tags)
            is_live = marks(runs.series[remaining > 0], tags.count)
            self.builder.add_series(names.measurements, names.series_measurement[is_live], tags.where(is_live))
        self.builder.add_amounts(names.measurements, runs.of_file(remaining, file.size_bytes, is_shared=True))

    def _remaining(self, names: Sequence[str], runs: Runs, tags: TagTable) -> Int64s:
        tombstones = {at: self._tombstones[name] for at, name in enumerate(names) if name in self._tombstones}
        matches = functools.lru_cache(maxsize=8)(tags.matches)  # A delete often applies to all measurements.
        return runs.remaining(tombstones, lambda _, predicate, series: matches(predicate)[series])
