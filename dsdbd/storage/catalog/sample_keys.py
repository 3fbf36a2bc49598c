"""A two-way cache between the keys and the IDs of series that are written as samples."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import repeat

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.storage.blocks.value_table import series_of
from dsdbd.storage.index.key_numbers import new_key_numbers


class SampleKeys:
    """Gives a write the IDs of its series keys, and gives the keys back to the flush, which need not rebuild them.

    A packed ID combines a measurement ID and a series ID, as ``column_numbers`` does. Entries must be added through
    ``KeyCaches``. Lookups are thread-safe.

    Attributes:
        numbers: The series IDs by key.
    """

    def __init__(self) -> None:
        self.numbers = new_key_numbers()
        self._keys: dict[int, bytes] = {}

    def update(self, pairs: Iterable[tuple[bytes, int]], /) -> None:
        """Add several series, given as (key, packed ID) pairs."""
        new = {packed: key for key, packed in pairs}
        self._keys.update(new)
        self.numbers.update(zip(new.values(), series_of(np.array(list(new), np.int64)).tolist(), strict=True))

    def clear(self) -> None:
        """Remove all series."""
        self.numbers.clear()
        self._keys = {}

    def keys_of(self, packed: Int64s) -> list[bytes]:
        """Return the key for each packed ID, or an empty key if the series is not cached."""
        return list(map(self._keys.get, packed.tolist(), repeat(b"")))
