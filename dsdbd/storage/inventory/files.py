"""Combines the series tables of a shard's files."""

from __future__ import annotations

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Int64s
from dsdbd.storage.inventory.parts import FileSeries, SeriesTable
from dsdbd.storage.inventory.tags import TagTable
from dsdbd.storage.manifest.contents import Manifest
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS
from dsdbd.system.memory import query_memory

_ROW_BYTES = 32


class CombinedFiles:
    """A table with a row for each series of each dedicated segment, and for each series in any shared segment."""

    def __init__(self, manifest: Manifest) -> None:
        self._numbers = {name: at for at, name in enumerate(manifest.names)}
        self._newest: Int64s = np.full(len(manifest.file_sizes), MIN_NS)
        np.maximum.at(self._newest, manifest.parts.file, manifest.parts.newest)
        self._tags = TagTable()
        self._bounds: list[Int64s] = []
        self._shared_keys = pa.array([], pa.large_binary())
        self._shared_bounds: Int64s = np.empty((4, 0), np.int64)
        self._last: tuple[FileSeries | None, Int64s] = None, np.empty(0, np.int64)
        """The series of the last shared segment, and the index of each in ``_shared_keys``."""

    def add(self, table: SeriesTable, series: FileSeries, at: int) -> None:
        """Add the file with the given index in the manifest. Raises a query memory error."""
        if series.keys is not None:
            self._add_shared(table, series)
        else:
            count = len(table.series)
            number, newest = np.full(count, self._numbers[series.names[0]]), np.full(count, self._newest[at])
            self._bounds.append(np.stack([number, table.first_ns, table.last_ns, newest]))
            self._tags = self._tags.plus_table(series.tags)
        query_memory.reserve(_ROW_BYTES * self._tags.count + self._shared_keys.nbytes)

    def _add_shared(self, table: SeriesTable, series: FileSeries) -> None:
        if series is not self._last[0]:
            known, keys = len(self._shared_keys), pa.concat_arrays([self._shared_keys, series.keys]).dictionary_encode()
            self._shared_keys, rows = keys.dictionary, keys.indices.to_numpy()[known:].astype(np.int64)
            new = np.repeat(np.array([[0], [MAX_NS], [MIN_NS], [MIN_NS]]), len(self._shared_keys) - known, axis=1)
            self._shared_bounds = np.hstack([self._shared_bounds, new])
            numbers = np.array([self._numbers[name] for name in series.names], np.int64)
            self._shared_bounds[0, rows] = numbers[series.measurements]
            self._last = series, rows
        rows = self._last[1][table.series]
        np.minimum.at(self._shared_bounds[1], rows, table.first_ns)
        np.maximum.at(self._shared_bounds[2], rows, table.last_ns)
        np.maximum.at(self._shared_bounds[3], rows, table.newest)

    def finish(self) -> tuple[TagTable, Int64s]:
        """Return the tags, and arrays of the measurement indexes, first and last timestamps, and highest versions."""
        return self._tags.plus_keys(self._shared_keys), np.hstack([*self._bounds, self._shared_bounds])
