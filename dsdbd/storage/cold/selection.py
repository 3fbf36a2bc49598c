"""Indexes the series of a cold shard that match a predicate, and locates their rows."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import numpy as np
from msgspec.structs import replace

from dsdbd.model.columns import Int64s
from dsdbd.model.predicate import EVERY_SERIES, TagPredicate
from dsdbd.model.scan import TagColumn
from dsdbd.model.series import Series
from dsdbd.model.sized_cache import SizedCache
from dsdbd.model.string_dictionary import StringDictionary
from dsdbd.storage.blocks.block import Runs
from dsdbd.storage.blocks.rows import Rows, column_bytes, join_fields
from dsdbd.storage.blocks.tag_filter import digest_of_tags, keys_of, matching, take_series
from dsdbd.storage.cold.shared_parts import SharedParts
from dsdbd.storage.cold.snapshot import Snapshot, Unflushed
from dsdbd.storage.index.accounting import KeyCaches, Meter
from dsdbd.storage.index.series_index import SeriesIndex
from dsdbd.storage.manifest.contents import Part
from dsdbd.storage.measurement.head_table import in_portions
from dsdbd.storage.measurement.memory_block import MemoryBlock
from dsdbd.storage.scan.block_reader import ScanSource
from dsdbd.storage.scan.run_selection import RunLookup
from dsdbd.storage.segment.format import RunTable
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.shard.directory import ShardDirectory
from dsdbd.system.memory import query_memory

_MAX_COPIED_ROWS = 2_048
"""Up to this many rows are copied from a file, so that the column cache does not keep whole row groups for them."""
_SAMPLE_SERIES = 256
_MAX_SERIES_FOR_ALL_TAGS = 32_768
"""In a larger file, the other tags are decoded only if the tags of the predicate match a series."""
_MIN_SERIES_PER_MATCH = 32
"""If so few series of such a file match, indexing them again is faster than recognizing the previous file's series."""
_MAX_SERIES_BY_KEY = 8
"""Up to this many series are indexed one at a time, which avoids the fixed cost of Arrow's kernels."""
_TABLE_SETS_PER_CACHE = 8
"""The series of a measurement's files are cached only if the cache has room for those of this many shards."""
_SOURCE_BYTES, _RUN_BYTES, _ROW_GROUP_BYTES, _CHUNK_BYTES = 4_000, 56, 150, 24
"""The memory used per file, per selected series in a file, per row group of an open file, and per field of a group."""


class Wanted(NamedTuple):
    """The rows to select.

    Attributes:
        fields: The fields whose values will be read.
        every_row: Whether rows without a value in any of these fields are needed.
        is_sample: Whether some of the matching series of each file are enough.
    """

    predicate: TagPredicate
    fields: frozenset[str]
    every_row: bool
    is_sample: bool = False


class Selection:
    """The rows of the series that match a predicate. Other series and deleted rows may be included.

    Attributes:
        index: The series.
        sources: The blocks that hold the rows. The lookup of a segment lists only the selected series.
        segments: The segments among the sources, whose files must exist while they are read.
        meter: The memory used by the selection.
    """

    def __init__(self) -> None:
        self.meter = Meter()
        self.index = SeriesIndex(meter=self.meter, key_caches=KeyCaches(0))
        self.sources: list[ScanSource] = []
        self.segments: list[Segment] = []


class Selector:
    """Builds one ``Selection``, and charges its memory to the running query."""

    def __init__(self, directory: ShardDirectory, snapshot: Snapshot, wanted: Wanted, cache: SizedCache) -> None:
        self._directory, self._snapshot, self._wanted, self._cache = directory, snapshot, wanted, cache
        self._found = Selection()
        self._last: tuple[bytes, Int64s, Int64s] | None = None
        """The digest of the previous file's tags, and the positions and IDs of its selected series."""

    def select(self, parts: Sequence[Part], shared: SharedParts) -> Selection:
        """Select from the parts and the unflushed rows. Raises CorruptFile, OSError, RequestError or Overloaded."""
        for part in sorted(parts, key=lambda part: not part.file.is_shared):
            if part.file.is_shared:
                self._add_shared(part, shared)
            else:
                self._add_segment(part)
        if self._snapshot.unflushed is not None:
            self._add_unflushed(self._snapshot.unflushed)
        return self._found

    def _reserve(self, more_bytes: int = 0) -> None:
        # A reservation covers four copies of a result, whereas building a selection needs about two.
        query_memory.reserve((self._found.meter.size_bytes + more_bytes) // 2)

    def _add_shared(self, part: Part, shared: SharedParts) -> None:
        wanted, found, size_bytes = self._wanted, [], 0
        fields = None if wanted.every_row else wanted.fields
        if fields is None or any(key in fields for key, _ in part.schema.fields):
            for rows in shared.read(self._directory.path, part, wanted.predicate, fields, self._found.index):
                found.append(rows)
                size_bytes += 3 * rows.time_ns.nbytes + sum(map(column_bytes, rows.fields.values()))
                self._reserve(size_bytes)
            self._add_rows(join_fields(map(self._with_wanted_fields, found)) if len(found) > 1 else found)

    def _add_unflushed(self, unflushed: Unflushed) -> None:
        index = unflushed.series_index
        chosen = np.concatenate([rows.series for rows in unflushed.rows])
        chosen = np.intersect1d(chosen, index.select(self._wanted.predicate))
        numbers = np.full(len(index), -1, np.int64)
        numbers[chosen] = self._found.index.numbers(index.keys.take(chosen))
        renumbered = [replace(rows, series=numbers[rows.series]) for rows in unflushed.rows]
        self._add_rows([rows.take(np.flatnonzero(rows.series >= 0)) for rows in renumbered])

    def _with_wanted_fields(self, rows: Rows) -> Rows:
        keys, types = self._wanted.fields, self._snapshot.types
        return replace(
            rows, fields={key: one for key, one in rows.fields.items() if key in keys and one.type is types[key]}
        )

    def _add_rows(self, batches: Sequence[Rows]) -> None:
        for rows in in_portions([self._with_wanted_fields(rows) for rows in batches if len(rows)]):
            block = MemoryBlock.from_unsorted(rows)
            self._found.sources.append(ScanSource.of(block))
            self._found.meter.add(_SOURCE_BYTES + block.size_bytes)

    def _add_segment(self, part: Part) -> None:
        # Reusing the segment object lets queries with different predicates share its cached columns.
        key = self._snapshot.version, part.file
        segment = self._cache.get(key) or self._directory.open(self._directory.path / part.file.path, 0, 0)
        try:
            group_bytes = _ROW_GROUP_BYTES + _CHUNK_BYTES * len(segment.fields)
            self._cache.put(key, segment, _SOURCE_BYTES + group_bytes * segment.row_groups)
            self._reserve(_RUN_BYTES * part.series)
            runs = self._matching_runs(segment, part)
            if runs is None:
                return
            fields = [key for key in segment.fields if key in self._wanted.fields]
            if fields and not self._wanted.is_sample and int(runs.lengths.sum()) <= _MAX_COPIED_ROWS:
                self._add_rows(list(segment.read_runs(runs, fields)))
            else:
                self._found.sources.append(ScanSource(segment, RunLookup(runs)))
                self._found.segments.append(segment)
                self._found.meter.add(_SOURCE_BYTES + _RUN_BYTES * len(runs.series))
        finally:
            segment.close_file()

    def _run_table(self, segment: Segment, part: Part) -> tuple[RunTable, bytes]:
        """Return a file's series and the digest of their tags, which each batch of a large query needs again."""
        key, parts = (self._snapshot.version, part.file, RunTable), self._snapshot.parts
        if len(parts) == 1:
            return segment.read_run_table(), b""
        found: tuple[RunTable, bytes] | None = self._cache.get(key)
        if found is None:
            table = segment.read_run_table()
            found = table, digest_of_tags(table.tags)
            tags = sum(one.codes.nbytes + StringDictionary.of(one.values).array.nbytes for one in table.tags.values())
            size_bytes = _SOURCE_BYTES + 3 * table.lengths.nbytes + tags
            if size_bytes * len(parts) * _TABLE_SETS_PER_CACHE <= self._cache.max_bytes:
                self._cache.put(key, found, size_bytes)
        return found

    def _matching_runs(self, segment: Segment, part: Part) -> Runs | None:
        predicate, count, chosen = self._wanted.predicate, part.series, None
        if count > _MAX_SERIES_FOR_ALL_TAGS and predicate != EVERY_SERIES:
            _, tested = segment.read_some_tags(keys_of(predicate))
            if not len(chosen := np.flatnonzero(matching(predicate, tested, count))):
                return None
        if chosen is not None and len(chosen) * _MIN_SERIES_PER_MATCH <= count:
            table = segment.read_run_table(segment.tags.keys() - tested.keys())
            table, digest, self._last = replace(table, tags={**table.tags, **tested}), b"", None
        else:
            table, digest = self._run_table(segment, part)
        if self._last is None or self._last[0] != digest:
            chosen = np.flatnonzero(matching(predicate, table.tags, count)) if chosen is None else chosen
            if self._wanted.is_sample:
                with_each_tag = np.array([column.codes.argmax() for column in table.tags.values()], np.int64)
                chosen = np.union1d(chosen[:: 1 + len(chosen) // _SAMPLE_SERIES], with_each_tag)
            self._last = digest, chosen, self._numbers(segment.measurement, table.tags, chosen, count)
        _, chosen, numbers = self._last
        if not len(chosen):
            return None
        lengths = table.lengths[chosen]
        starts = np.cumsum(table.lengths)[chosen] - lengths
        return Runs(numbers, starts, lengths, table.first_ns[chosen], table.last_ns[chosen])

    def _numbers(self, measurement: str, tags: Mapping[str, TagColumn], chosen: Int64s, count: int) -> Int64s:
        """Add some of a file's ``count`` series to the index, and return their IDs."""
        if len(chosen) <= _MAX_SERIES_BY_KEY:
            return self._found.index.numbers([_key_of(measurement, tags, row) for row in chosen.tolist()])
        if len(chosen) < count:
            tags = {key: take_series(column, chosen) for key, column in tags.items()}
        numbers = []
        for step in self._found.index.steps_of_columns(measurement, tags):
            numbers.append(step())
            self._reserve(_RUN_BYTES * count)
        return np.concatenate(numbers)


def _key_of(measurement: str, tags: Mapping[str, TagColumn], row: int) -> bytes:
    codes = {key: int(tags[key].codes[row]) for key in sorted(tags)}
    arrays = {key: StringDictionary.of(tags[key].values).array for key, code in codes.items() if code >= 0}
    return Series(measurement, tuple((key, array[codes[key]].as_py()) for key, array in arrays.items())).key()
