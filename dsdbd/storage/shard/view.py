"""Immutable views of a shard, and the token that identifies the shard's rows."""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from typing import NamedTuple

import numpy as np

from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.blocks.value_table import ValueTable
from dsdbd.storage.manifest.contents import Manifest
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.shard.state import ShardState


def rows_token(shard: Shard) -> Hashable:
    """Return a value that is unique to a shard, and changes with any write, delete or file. Raises WouldBlock."""
    return shard.changes, shard.disk_files.version()


class ShardView(NamedTuple):
    """The parts and tombstones of a shard at one moment. Later writes and flushes do not change them.

    Attributes:
        token: The shard's ``rows_token``.
        state: The state whose catalog defines the IDs in the parts.
        removals: A counter of the changes that may have removed rows.
        files: The open files. A shard that is not loaded has none, and is described by its manifest instead.
        dense: The unflushed rows of the measurements that have their own table.
        values: The unflushed values of all other measurements.
    """

    token: Hashable
    state: ShardState
    removals: int
    files: Sequence[Segment | SharedSegment]
    dense: list[tuple[str, list[Rows]]]
    values: list[ValueTable]
    tombstones: tuple[Tombstone, ...]

    @staticmethod
    def of(shard: Shard, *, with_files: bool = True) -> ShardView:
        """Return the current view, without waiting for a flush."""
        token, state = rows_token(shard), shard.state
        with state.lock:
            heads, files = state.heads(), state.files() if with_files and state.loaded else ()
            dense = [(name, rows) for head in heads for name, table in head.dense.items() if (rows := table.all_rows())]
            values = [part for head in heads for part in head.values.parts()]
            return ShardView(token, state, state.other_changes, files, dense, values, state.tombstones.all)

    @staticmethod
    def with_manifest(shard: Shard) -> tuple[ShardView, Manifest]:
        """Return a view without open files, and the manifest that has all other rows. Raises OSError or WouldBlock."""
        with shard.state.files_lock:
            shard.state.load_tombstones()
            manifest = shard.manifest.current()
            return ShardView.of(shard, with_files=False), manifest

    def unflushed_measurements(self) -> frozenset[str]:
        """Return the measurements that have rows in memory."""
        fields, names = self.state.catalog.fields, {name for name, _ in self.dense}
        for part in self.values:
            names.update(map(fields.measurement_name, np.unique(fields.measurements_of(part.fields)).tolist()))
        return frozenset(names)
