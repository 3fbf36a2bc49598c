"""Compact storage of many distinct strings, such as tag values, in one Arrow array."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, overload

import pyarrow as pa

_ITERATION_BATCH_SIZE = 1 << 14
_MAX_CACHED_STRINGS = 1 << 12
"""The maximum number of strings in a ``StringDictionary`` that is cached as a Python list on first access."""


class StringDictionary(Sequence[str]):
    """An immutable sequence of strings backed by an Arrow ``large_string`` array without nulls."""

    __slots__ = ("_list", "array")

    def __init__(self, array: Any) -> None:
        self.array = array
        self._list: list[str] | None = None

    @staticmethod
    def of(values: Sequence[str]) -> StringDictionary:
        """Convert a sequence of strings to a ``StringDictionary``, unless it already is one."""
        return values if isinstance(values, StringDictionary) else StringDictionary(pa.array(values, pa.large_string()))

    def __len__(self) -> int:
        return len(self.array)

    @overload
    def __getitem__(self, index: int) -> str: ...
    @overload
    def __getitem__(self, index: slice) -> list[str]: ...
    def __getitem__(self, index: int | slice) -> str | list[str]:
        if self._list is None and len(self.array) <= _MAX_CACHED_STRINGS:
            self._list = self.array.to_pylist()
        if self._list is not None:
            return self._list[index]
        found: Any = self.array[index]
        text: str | list[str] = found.to_pylist() if isinstance(index, slice) else found.as_py()
        return text

    def __iter__(self) -> Iterator[str]:
        for start in range(0, len(self.array), _ITERATION_BATCH_SIZE):
            yield from self.array[start : start + _ITERATION_BATCH_SIZE].to_pylist()

    def take(self, positions: Any) -> Any:
        """Return the strings at the given non-negative NumPy indices as an Arrow ``large_string`` array."""
        return self.array.take(pa.array(positions))
