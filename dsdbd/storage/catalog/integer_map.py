"""IntegerMap: a number for each of many things that are numbered themselves, such as measurements."""

from __future__ import annotations

import threading

import numpy as np

from dsdbd.model.columns import Bools, Int64s

_SPARE = 64


class IntegerMap:
    """int64 by place, 0 where none was set. Any thread may call every method."""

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
                larger = np.zeros(needed + needed // 2 + _SPARE, np.int64)
                larger[: len(self._numbers)] = self._numbers
                larger[places] = number
                # Readers go on with the array that they have.
                self._numbers = larger

    def are_all_set(self, places: Int64s) -> bool:
        """Return whether every place has a number other than 0."""
        try:
            return int(np.count_nonzero(self._numbers[places])) == len(places)
        except IndexError:
            return False

    def are_set(self, places: Int64s) -> Bools:
        """For each place whether it has a number other than 0."""
        numbers = self._numbers
        if not len(numbers):
            return np.zeros(len(places), np.bool_)
        # An index, unlike ``take``, keeps the interpreter lock, which others may hold for milliseconds.
        found: Bools = numbers[np.minimum(places, len(numbers) - 1)] != 0
        return found & (places < len(numbers))

    def places(self) -> Int64s:
        """The places that have a number other than 0."""
        return np.flatnonzero(self._numbers)

    def places_above(self, number: int) -> Int64s:
        """Return the places whose number is greater than ``number``."""
        return (self._numbers > number).nonzero()[0]
