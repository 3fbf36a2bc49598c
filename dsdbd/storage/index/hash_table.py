"""A growable array and a hash table built on NumPy, with no per-entry Python objects and no long pauses."""

from __future__ import annotations

from typing import Any

import numpy as np
import numpy.typing as npt

from dsdbd.model.columns import Bools, Int32s, Int64s

INDEX_BATCH_SIZE = 1 << 14
"""Hash table entries processed per step, so that the GIL is never held for more than a few milliseconds."""
_INITIAL_SLOTS = 16
_MAX_LOAD_FACTOR = 0.6
"""Load factor at which the table doubles. With linear probing, a lookup then takes about two probes."""


class GrowingArray:
    """An append-only array with one writer and any number of readers. An existing ``view`` never changes."""

    __slots__ = ("_buffer", "count")

    def __init__(self, dtype: npt.DTypeLike) -> None:
        self._buffer: npt.NDArray[Any] = np.empty(8, dtype=dtype)
        self.count = 0

    def view(self) -> npt.NDArray[Any]:
        """Return a zero-copy view of the current entries."""
        count = self.count  # read before the buffer: any newer buffer also holds these entries
        return self._buffer[:count]

    def extend(self, values: npt.NDArray[Any]) -> None:
        """Append an array of entries, growing the buffer if necessary."""
        end = self.count + len(values)
        self.reserve(end)
        self._buffer[self.count : end] = values
        self.count = end

    def append(self, value: int) -> None:
        """Append one entry."""
        self.reserve(self.count + 1)
        self._buffer[self.count] = value
        self.count += 1

    def reserve(self, needed: int) -> None:
        """Make room for a total of ``needed`` entries."""
        if needed > len(self._buffer):
            # Spare capacity uses no physical memory, because the OS maps pages on first write.
            larger = np.empty(max(needed, len(self._buffer) * 3 // 2), dtype=self._buffer.dtype)
            larger[: self.count] = self._buffer[: self.count]
            self._buffer = larger

    @property
    def size_bytes(self) -> int:
        """The memory used by the entries, in bytes, excluding spare capacity."""
        return self.count * self._buffer.itemsize


class HashTable:
    """Maps 64-bit hashes to sequential IDs, using open addressing with linear probing.

    The table stores only hashes, so the caller must verify that a returned ID has the expected key. If two IDs have the
    same hash, only the first is inserted, and the caller must track the collision separately.
    """

    def __init__(self) -> None:
        self._hashes = GrowingArray(np.int64)
        self._slots: Int32s = np.full(_INITIAL_SLOTS, -1, dtype=np.int32)
        self._unplaced: set[int] = set()

    def __len__(self) -> int:
        return self._hashes.count

    @property
    def size_bytes(self) -> int:
        """The memory used by the hashes and slots, in bytes."""
        return self._hashes.size_bytes + self._slots.nbytes

    def find(self, hashes: Int64s) -> Int32s:
        """Return the ID of each hash, or -1 for a hash that is not in the table."""
        slots = self._slots
        mask = len(slots) - 1
        at = hashes & mask
        ids: Int32s = slots[at]
        if not len(self):
            return ids
        stored = self._hashes.view()
        stepping = np.flatnonzero((ids >= 0) & (stored[ids] != hashes))
        at = at[stepping]
        while len(stepping):
            at = at + 1 & mask
            found = slots[at]
            ids[stepping] = found
            further = (found >= 0) & (stored[found] != hashes[stepping])
            stepping, at = stepping[further], at[further]
        return ids

    def find_one(self, value: int) -> int:
        """Return the ID of a hash, or -1 if the hash is not in the table."""
        slots = self._slots
        stored = self._hashes.view()
        mask = len(slots) - 1
        at = value & mask
        while (found := int(slots[at])) >= 0:
            if stored[found] == value:
                break
            at = at + 1 & mask
        return found

    def add(self, hashes: Int64s, taken: Bools | None = None) -> Int64s:
        """Assign the next IDs to ``hashes`` and return the positions of those that collided with another hash.

        A caller that has already called ``find`` can pass ``taken``, a mask of the hashes already in the table.
        """
        first = len(self)
        taken = self.find(hashes) >= 0 if taken is None else taken.copy()
        in_order = np.sort(hashes)
        if bool((in_order[1:] == in_order[:-1]).any()):
            again = np.ones(len(hashes), dtype=np.bool_)
            again[np.unique(hashes, return_index=True)[1]] = False
            taken |= again
        self._hashes.extend(hashes)
        positions = np.flatnonzero(taken)
        self._unplaced.update((positions + first).tolist())
        if len(self) > len(self._slots) * _MAX_LOAD_FACTOR:
            self.reserve(len(self))
        else:
            _insert_ids(self._slots, self._hashes.view(), _all_but(first, len(self), self._unplaced))
        return positions

    def add_one(self, value: int) -> bool:
        """Assign the next ID to a hash. Return False if the hash collided and was not inserted."""
        if len(self) + 1 > len(self._slots) * _MAX_LOAD_FACTOR:
            return not len(self.add(np.array([value], dtype=np.int64)))
        slots = self._slots
        placed = self.find_one(value) < 0
        number = len(self)
        self._hashes.append(value)
        if placed:
            mask = len(slots) - 1
            at = value & mask
            while slots[at] >= 0:
                at = at + 1 & mask
            slots[at] = number
        else:
            self._unplaced.add(number)
        return placed

    def reserve(self, count: int) -> None:
        """Make room for a total of ``count`` hashes at once, because each doubling inserts all hashes again."""
        size = len(self._slots)
        while count > size * _MAX_LOAD_FACTOR:
            size *= 2
        if size == len(self._slots):
            return
        self._hashes.reserve(count)
        slots: Int32s = np.full(size, -1, dtype=np.int32)
        hashes = self._hashes.view()
        for start in range(0, len(hashes), INDEX_BATCH_SIZE):
            _insert_ids(slots, hashes, _all_but(start, min(start + INDEX_BATCH_SIZE, len(hashes)), self._unplaced))
        self._slots = slots  # atomic swap: readers see either the old table or the new table


def _all_but(start: int, stop: int, excluded: set[int]) -> Int32s:
    ids = np.arange(start, stop, dtype=np.int32)
    return ids[~np.isin(ids, np.fromiter(excluded, np.int32, len(excluded)))] if excluded else ids


def _insert_ids(slots: Int32s, hashes: Int64s, ids: Int32s) -> None:
    mask = len(slots) - 1
    at = hashes[ids] & mask
    while len(ids):
        free = slots[at] < 0
        slots[at[free]] = ids[free]  # if several IDs compete for a slot, the last one wins
        lost: Bools = slots[at] != ids
        ids, at = ids[lost], at[lost] + 1 & mask
