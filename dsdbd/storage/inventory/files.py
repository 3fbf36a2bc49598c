"""Collects the series in the files of a shard, without a series index."""

from __future__ import annotations

import contextlib
from pathlib import Path

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Int64s
from dsdbd.storage.inventory.tags import TagTable
from dsdbd.storage.manifest.contents import Manifest
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_format import ColumnTable
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.system.memory import query_memory

_ROW_BYTES = 32


class FileSeries:
    """A table with a row for each series of each dedicated segment, and for each series in any shared segment."""

    def __init__(self, manifest: Manifest) -> None:
        self._numbers = {name: at for at, name in enumerate(manifest.names)}
        self._newest: Int64s = np.full(len(manifest.file_sizes), MIN_NS)
        np.maximum.at(self._newest, manifest.parts.file, manifest.parts.newest)
        self._tags = TagTable()
        self._bounds: list[Int64s] = []
        self._shared_keys = pa.array([], pa.large_binary())
        self._shared_bounds: Int64s = np.empty((4, 0), np.int64)
        self._last_columns: tuple[bytes, Int64s] = b"", np.empty(0, np.int64)
        """The digest of the last shared segment's names, and the index of each column's series in ``_shared_keys``."""

    def add(self, path: Path, at: int, *, is_shared: bool) -> None:
        """Add the file with the given index in the manifest. Raises CorruptData, OSError or a query memory error."""
        if is_shared:
            self._add_shared(SharedSegment(path, 0, 0))
        else:
            with contextlib.closing(Segment(path, 0, 0)) as segment:
                table = segment.read_run_table()
            count = len(table.lengths)
            number, newest = np.full(count, self._numbers[segment.measurement]), np.full(count, self._newest[at])
            self._bounds.append(np.stack([number, table.first_ns, table.last_ns, newest]))
            self._tags = self._tags.plus_columns(count, table.tags)
        query_memory.reserve(_ROW_BYTES * self._tags.count + self._shared_keys.nbytes)

    def _add_shared(self, file: SharedSegment) -> None:
        digest = file.read_names(lambda table: table.digest)
        if digest != self._last_columns[0]:
            names, known = file.read_names(ColumnTable.names), len(self._shared_keys)
            keys = pa.concat_arrays([self._shared_keys, pa.array(names.series, pa.large_binary())]).dictionary_encode()
            self._shared_keys, rows = keys.dictionary, keys.indices.to_numpy()[known:].astype(np.int64)
            new = np.repeat(np.array([[0], [MAX_NS], [MIN_NS], [MIN_NS]]), len(self._shared_keys) - known, axis=1)
            self._shared_bounds = np.hstack([self._shared_bounds, new])
            numbers = np.array([self._numbers[name] for name in names.measurements], np.int64)
            self._shared_bounds[0, rows] = numbers[names.series_measurement]
            self._last_columns = digest, rows[names.column_series]
        rows = self._last_columns[1]
        np.minimum.at(self._shared_bounds[1], rows, file.bounds.first_ns)
        np.maximum.at(self._shared_bounds[2], rows, file.bounds.last_ns)
        np.maximum.at(self._shared_bounds[3], rows, file.bounds.newest)

    def finish(self) -> tuple[TagTable, Int64s]:
        """Return the tags, and arrays of the measurement indexes, first and last timestamps, and highest versions."""
        return self._tags.plus_keys(self._shared_keys), np.hstack([*self._bounds, self._shared_bounds])
