"""Prepares the tag columns of many series, such as a segment's, for bulk insertion into an index."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Bools, Int32s
from dsdbd.model.scan import TagColumn
from dsdbd.model.string_dictionary import StringDictionary
from dsdbd.storage.index.hash_table import INDEX_BATCH_SIZE
from dsdbd.storage.index.series_table import join_keys, literals
from dsdbd.storage.index.tag_values import ValueDictionary, string_buffers


class BulkTags:
    """Tag columns whose series are indexed in batches. Each distinct tag value is processed only once.

    Attributes:
        prefix: The measurement name, escaped as in a series key.
        names: The tag keys, ascending.
        count: The number of series.
        has_backslashes: Whether any name or value contains a backslash. Such a value may parse differently from a
            series key, in which case the key is authoritative.
    """

    def __init__(self, measurement: str, prefix: str, tags: Mapping[str, TagColumn]) -> None:
        self.prefix = prefix
        self.names = tuple(tags)
        self.count = max((len(column.codes) for column in tags.values()), default=1)
        self._tags = tags
        self._values: dict[str, Any] = {name: StringDictionary.of(column.values).array for name, column in tags.items()}
        self._escapes = {name for name, array in self._values.items() if _has_any(array, (",", "=", " "))}
        self.has_backslashes = any("\\" in text for text in (measurement, *self.names)) or any(
            _has_any(array, ("\\",)) for array in self._values.values()
        )
        self._codes: dict[str, Int32s] = {}

    def codes(self, start: int) -> dict[str, Int32s]:
        """Return the dictionary codes of each tag's values for the batch of series that starts at index ``start``."""
        return {name: column.codes[start : start + INDEX_BATCH_SIZE] for name, column in self._tags.items()}

    def keys(self, columns: Mapping[str, Int32s], count: int) -> list[bytes]:
        """Build the series keys of ``count`` series from their dictionary-encoded tag values."""
        parts = [(self._values[name], codes, name in self._escapes) for name, codes in columns.items()]
        built = join_keys(self.prefix, literals(self.prefix, list(columns)), parts, count)
        keys: list[bytes] = built.cast(pa.large_binary()).to_pylist()
        return keys

    def add_values(self, name: str, codes: Int32s, dictionary: ValueDictionary) -> Int32s:
        """Re-encode a tag's values with the series index's ``dictionary``, adding each value on first use."""
        mapping = self._codes.get(name)
        if mapping is None:
            mapping = self._codes[name] = np.full(len(self._values[name]), -1, dtype=np.int32)
            dictionary.reserve(self._values[name])
        found = mapping[codes]
        if found.min(initial=0) < 0:
            used: Bools = np.zeros(len(mapping), dtype=np.bool_)
            used[codes[found < 0]] = True
            places = np.flatnonzero(used)
            mapping[places] = dictionary.add_all(self._values[name].take(pa.array(places)))
            found = mapping[codes]
        return found


def _has_any(values: Any, specials: Sequence[str]) -> bool:
    data = string_buffers(values)[1]
    return any(bool((data == ord(special)).any()) for special in specials)
