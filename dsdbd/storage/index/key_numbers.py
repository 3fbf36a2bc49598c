"""A table that maps series keys to series IDs, and looks up all keys of a write in one call."""

from __future__ import annotations

from itertools import repeat
from typing import TYPE_CHECKING, Protocol

import numpy as np

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from dsdbd.model.columns import Int64s


class KeyCache(Protocol):
    """The operations with which ``KeyCaches`` fills and empties a cache of series IDs, such as a dictionary."""

    def update(self, pairs: Iterable[tuple[bytes, int]], /) -> None:
        """Set the IDs of several keys, given as (key, ID) pairs."""

    def clear(self) -> None:
        """Remove all keys."""


class KeyNumbers(KeyCache, Protocol):
    """A thread-safe map from series keys to series IDs."""

    def find(self, keys: Sequence[bytes]) -> tuple[Int64s, int]:
        """Return a new array with the ID of each key, and the number of unknown keys, whose ID is -1."""


class PlainKeyNumbers(dict[bytes, int]):
    """The implementation of ``KeyNumbers`` that is used if the compiled extension is not built."""

    def find(self, keys: Sequence[bytes]) -> tuple[Int64s, int]:
        """Return a new array with the ID of each key, and the number of unknown keys, whose ID is -1."""
        numbers = np.fromiter(map(self.get, keys, repeat(-1)), np.int64, len(keys))
        return numbers, int(np.count_nonzero(numbers < 0))


new_key_numbers: Callable[[], KeyNumbers]
try:
    from dsdbd.model.compiled_samples import CompiledKeyNumbers

    new_key_numbers = CompiledKeyNumbers
except ImportError:
    new_key_numbers = PlainKeyNumbers
