"""Tracks which series of a measurement exist in a shard."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.storage.catalog.series_catalog import CatalogEntry

_MAX_SERIES_IN_SET = 16
_MAX_SERIES_IN_LIST = 1 << 14


class ShardSeries:
    """The set of a measurement's series that exist in one shard, stored as IDs from the shared catalog.

    Methods that add series require the shard's lock. ``count`` is the number of series.
    """

    __slots__ = ("_id_set", "_marks", "_tags", "_untagged", "count", "entry")

    def __init__(self, entry: CatalogEntry) -> None:
        self.entry = entry
        self.count = 0
        self._tags: set[str] = set()
        self._untagged: list[int] = []
        # Start with a set: most measurements have one series, and a set is ten times cheaper to create than an array.
        self._id_set: set[int] = set()
        self._marks: Bools | None = None

    @property
    def tags(self) -> set[str]:
        """The tag keys that may occur in these series. Callers must not modify the set."""
        if self._untagged:
            self._tags.update(self.entry.tag_keys(np.array(self._untagged, dtype=np.int64)))
            self._untagged = []
        return self._tags

    def add_tags(self, tags: Iterable[str]) -> None:
        """Record the tag keys of series that have not been indexed yet."""
        self._tags.update(tags)

    def number(self, key: bytes) -> int:
        """Add a series to the shard and return its ID. Raises CorruptData if ``key`` is invalid."""
        number = self.entry.number(key)
        if number not in self._id_set and not (
            self._marks is not None and number < len(self._marks) and self._marks[number]
        ):
            self._add_new([number])
        return number

    def numbers(self, keys: Sequence[bytes]) -> Int64s:
        """Add several series to the shard and return their IDs in the same order."""
        if len(keys) <= _MAX_SERIES_IN_SET:  # for so few keys, individual lookups are cheaper than array operations
            return np.array([self.number(key) for key in keys], dtype=np.int64)
        numbers = self.entry.numbers(keys)
        self.add(numbers)
        return numbers

    def add(self, numbers: Int64s) -> None:
        """Record that the series with the given IDs exist in the shard."""
        marks = self._marks
        if len(numbers) > _MAX_SERIES_IN_LIST:
            self._add_many(numbers)
        elif marks is None:
            self._add_new(set(numbers.tolist()) - self._id_set)
        elif len(numbers) and (int(numbers.max()) >= len(marks) or not marks[numbers].all()):
            inside = numbers[numbers < len(marks)]
            new = np.concatenate([inside[~marks[inside]], numbers[numbers >= len(marks)]])
            self._add_new(np.unique(new).tolist())

    def _add_many(self, numbers: Int64s) -> None:
        """Add IDs without creating an object for each, which would hold the shard's lock and the GIL for long."""
        known = self.mask()
        if int(numbers.max()) < len(known) and known[numbers].all():
            return
        marks = np.zeros(max(int(numbers.max()) + 1, len(known)), dtype=np.bool_)
        marks[numbers] = True
        marks[: len(known)] |= known
        self._tags.update(self.entry.tag_keys(numbers))
        self.count = int(np.count_nonzero(marks))
        self._marks, self._id_set = marks, set()

    def _add_new(self, numbers: Collection[int]) -> None:
        self.count += len(numbers)
        self._untagged += numbers
        if self._marks is None and self.count <= _MAX_SERIES_IN_SET:
            self._id_set.update(numbers)
            return
        everything = [*self._id_set, *numbers]
        needed = max(everything, default=-1) + 1
        marks = np.zeros(0, dtype=np.bool_) if self._marks is None else self._marks
        if needed > len(marks):
            # Concurrent readers continue to use the old array.
            larger = np.zeros(max(needed, len(marks) * 3 // 2), dtype=np.bool_)
            larger[: len(marks)] = marks
            marks = larger
        marks[everything] = True
        self._marks = marks
        self._id_set = set()

    def mask(self) -> Bools:
        """Return a mask of the series IDs that exist in the shard. IDs beyond the mask's length are absent."""
        if self._marks is not None:
            return self._marks
        few = list(self._id_set)
        marks = np.zeros(max(few, default=-1) + 1, dtype=np.bool_)
        marks[few] = True
        return marks
