"""Remembers the series that shard owners already have, so that writing them again needs no series check.

A series always belongs to the same shard of a group, so entries are kept by shard group. All entries are discarded when
an owner may have lost a series:

- A delete arrives. Every data node receives it, even if it owns none of the shards.
- A shard is dropped, expires or changes its owners.
- An owner's heartbeat has a new series epoch. This covers restarts, released memory and deletes that this node missed.
"""

from __future__ import annotations

import itertools
import threading
import time
from typing import TYPE_CHECKING

import numpy as np

from dsdbd.meta.state import lookups
from dsdbd.meta.state.layout import same_layout
from dsdbd.storage.index.hash_table import HashTable

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from dsdbd.meta.state import MetaState
    from dsdbd.model.columns import Int64s

_MAX_ENTRY_BYTES = 22
"""The size of a hash and its share of the slots, just after the table has grown."""
_DELETE_S = 2.0
"""How long nothing is remembered after a delete has arrived, because owners may not have applied it yet."""


class SeriesSet:
    """A thread-safe set of series by shard group, stored as 64-bit hashes. A full set ignores further series."""

    def __init__(self, max_bytes: int) -> None:
        self._table = HashTable()
        self._lock = threading.Lock()
        self.free_entries = max_bytes // _MAX_ENTRY_BYTES

    @property
    def size_bytes(self) -> int:
        """The memory used by the set, in bytes."""
        return self._table.size_bytes

    @property
    def is_busy(self) -> bool:
        """Whether a lookup would have to wait for another thread."""
        return self._lock.locked()

    def has_all(self, group_id: int, keys: Iterable[bytes]) -> bool:
        """Return True if all series keys were added for a shard group."""
        hashes = _hashes(group_id, keys)
        with self._lock:
            return bool((self._table.find(hashes) >= 0).all())

    def add(self, group_id: int, keys: Iterable[bytes]) -> None:
        """Add series keys for a shard group. Call it in a thread, because the table may have to grow."""
        hashes = _hashes(group_id, keys)
        with self._lock:
            new = np.unique(hashes[self._table.find(hashes) < 0])[: self.free_entries]
            self._table.add(new)
            self.free_entries -= len(new)


def _hashes(group_id: int, keys: Iterable[bytes]) -> Int64s:
    return np.fromiter(map(hash, zip(itertools.repeat(group_id), keys)), np.int64)


class KnownSeries:
    """Holds the set of known series, and replaces it when it may be outdated. Must be used on the event loop.

    A series check adds to the set that was current when it began, so a late response cannot outlive a delete.
    """

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._series = SeriesSet(max_bytes)
        self._state: MetaState | None = None
        self._shards: set[tuple[int, tuple[int, ...]]] = set()
        self._epochs: Mapping[int, int | None] = {}
        self._suspended_until_s = float("-inf")

    def size_bytes(self) -> int:
        """Return the memory used by the known series, in bytes. Thread-safe."""
        return self._series.size_bytes

    def note_delete(self) -> None:
        """Forget all series, because owners are about to apply a delete."""
        self._series = SeriesSet(self._max_bytes)
        self._suspended_until_s = time.monotonic() + _DELETE_S

    def current(self, state: MetaState, epochs: Mapping[int, int | None]) -> SeriesSet | None:
        """Return the known series, or None if every write must be checked.

        ``epochs`` has the series epoch of each node that may reject series, or None if the node has not reported one.
        """
        is_outdated, self._epochs = epochs != self._epochs, epochs
        if self._state is None or not same_layout(self._state, state):
            shards = {(place.shard.id, place.shard.owners) for place in lookups.all_shards(state)}
            # A full set also makes room for a new shard group.
            is_outdated |= shards != self._shards and not (shards > self._shards and self._series.free_entries)
            self._shards = shards
        self._state = state
        if is_outdated:
            self._series = SeriesSet(self._max_bytes)
        return None if None in epochs.values() or time.monotonic() < self._suspended_until_s else self._series
