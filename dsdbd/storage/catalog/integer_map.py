"""A growable array that maps dense integer IDs, such as measurement IDs, to int64 values."""

from __future__ import annotations

import threading

import numpy as np

from dsdbd.model.columns import Bools, Int64s

_MIN_SPARE_SLOTS = 64


class IntegerMap:
    """Thread-safe map from non-negative integer keys to int64 values. Unset keys map to 0."""

    __slots__ = ("_numbers", "_setting")

    def __init__(self) -> None:
        self._numbers: Int64s = np.zeros(0, np.int64)
        self._setting = threading.Lock()

    def __getitem__(self, place: int) -> int:
        return self._numbers.item(place) if place < len(self._numbers) else 0

    def __setitem__(self, places: int | Int64s, number: int) -> None:
        with self._setting:
            try:
                self._numbers[places] = number
            except IndexError:
                needed = int(np.max(places)) + 1
                larger = np.zeros(needed + needed // 2 + _MIN_SPARE_SLOTS, np.int64)
                larger[: len(self._numbers)] = self._numbers
                larger[places] = number
                # Concurrent readers continue to use the old array.
                self._numbers = larger

    def are_all_set(self, places: Int64s) -> bool:
        """Return True if every given key has a nonzero value."""
        try:
            return int(np.count_nonzero(self._numbers[places])) == len(places)
        except IndexError:
            return False

    def are_set(self, places: Int64s) -> Bools:
        """Return a boolean mask of the given keys that have a nonzero value."""
        numbers = self._numbers
        if not len(numbers):
            return np.zeros(len(places), np.bool_)
        # Unlike ``take``, indexing does not release the GIL, which can take milliseconds to reacquire.
        found: Bools = numbers[np.minimum(places, len(numbers) - 1)] != 0
        return found & (places < len(numbers))

    def places(self) -> Int64s:
        """Return the keys of the map that have a nonzero value."""
        return np.flatnonzero(self._numbers)

    def keys_above(self, number: int) -> Int64s:
        """Return the keys of the map whose value is greater than ``number``."""
        return (self._numbers > number).nonzero()[0]
