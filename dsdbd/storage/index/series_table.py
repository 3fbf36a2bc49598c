"""Columnar storage for series that have the same tag keys, and construction of their series keys."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Int32s, Int64s
from dsdbd.model.series import Series
from dsdbd.storage.index.hash_table import GrowingArray
from dsdbd.storage.index.tag_values import ValueDictionary, escaped, large_string_scalar

_ZONE_ROWS = 1 << 16
"""The number of series per zone in the zone map of a series index column.

The minimum and maximum dictionary code of each zone are stored, so that a search for a tag value can skip zones.
"""


class SeriesTable:
    """A table with one row for each series that has a given measurement and set of tag keys.

    Attributes:
        prefix: The escaped measurement name.
        names: The tag keys, ascending.
        codes: One column of dictionary codes per tag key.
        numbers: The column of series IDs.
    """

    __slots__ = ("_zones", "codes", "dictionaries", "literals", "names", "numbers", "places", "prefix")

    def __init__(self, prefix: str, names: tuple[str, ...], dictionaries: Sequence[ValueDictionary]) -> None:
        self.prefix = prefix
        self.names = names
        self.dictionaries = tuple(dictionaries)
        self.places = {name: place for place, name in enumerate(names)}
        self.literals = literals(prefix, names)
        self.codes = tuple(GrowingArray(np.int32) for _ in names)
        self.numbers = GrowingArray(np.int32)
        self._zones: dict[int, tuple[Int32s, Int32s]] = {}

    @property
    def size_bytes(self) -> int:
        """The memory used by the columns, in bytes."""
        return self.numbers.size_bytes + sum(column.size_bytes for column in self.codes)

    def key(self, row: int) -> bytes:
        """Build the series key of one row."""
        values = [
            dictionary.text(column.view().item(row))
            for dictionary, column in zip(self.dictionaries, self.codes, strict=True)
        ]
        if any(dictionary.has_escapes for dictionary in self.dictionaries):
            return self.prefix.encode() + Series("", tuple(zip(self.names, values, strict=True))).key()
        return "".join([part for pair in zip(self.literals, values, strict=True) for part in pair]).encode()

    def plain_keys(self, rows: Int64s) -> list[bytes] | None:
        """Build the series keys of the given rows, or return None if there are no tags or a value needs escaping."""
        parts: list[list[str]] = []
        for literal, dictionary, column in zip(self.literals, self.dictionaries, self.codes, strict=False):
            if dictionary.has_escapes:
                return None
            parts += [literal] * len(rows), dictionary.take(column.view()[rows].tolist())
        return list(map(str.encode, map("".join, zip(*parts, strict=True)))) if parts else None

    def keys(self, rows: Int64s) -> Any:
        """Build the series keys of the given rows as an Arrow ``large_string`` array."""
        columns = [
            (dictionary.texts().array, column.view()[rows], dictionary.has_escapes)
            for dictionary, column in zip(self.dictionaries, self.codes, strict=True)
        ]
        return join_keys(self.prefix, self.literals, columns, len(rows))

    def with_code(self, place: int, code: int, count: int) -> Int64s:
        """Return the ascending indexes of the series whose tag in column ``place`` has the dictionary code ``code``.

        Only the first ``count`` rows of the table are searched.
        """
        codes = self.codes[place].view()[:count]
        if count < _ZONE_ROWS:
            found_rows: Int64s = (codes == code).nonzero()[0]
            return found_rows
        low, high = self._zone_bounds(place, codes)
        found = [
            np.flatnonzero(codes[zone * _ZONE_ROWS : (zone + 1) * _ZONE_ROWS] == code) + zone * _ZONE_ROWS
            for zone in np.flatnonzero((low <= code) & (high >= code)).tolist()
        ]
        tail = len(low) * _ZONE_ROWS
        found.append(np.flatnonzero(codes[tail:] == code) + tail)
        return found[0] if len(found) == 1 else np.concatenate(found)

    def _zone_bounds(self, place: int, codes: Int32s) -> tuple[Int32s, Int32s]:
        """Return the zone map of a tag column: the minimum and maximum dictionary code of each full zone of rows."""
        whole = len(codes) // _ZONE_ROWS
        low, high = self._zones.get(place, (codes[:0], codes[:0]))
        if len(low) < whole:
            fresh = codes[len(low) * _ZONE_ROWS : whole * _ZONE_ROWS].reshape(-1, _ZONE_ROWS)
            low, high = np.append(low, fresh.min(axis=1)), np.append(high, fresh.max(axis=1))
            self._zones[place] = (low, high)
        return low[:whole], high[:whole]


def literals(prefix: str, names: Sequence[str]) -> tuple[str, ...]:
    """Return the literal that precedes each tag value in a series key, such as ``cpu,host=`` and ``,region=``."""
    texts = [f",{Series('', ((name, ''),)).key().decode()[1:]}" for name in names]
    return (prefix + texts[0], *texts[1:]) if texts else ()


def join_keys(prefix: str, before: Sequence[str], columns: Sequence[tuple[Any, Int32s, bool]], count: int) -> Any:
    """Build the keys of ``count`` series as an Arrow ``large_string`` array.

    ``before`` holds the literal that precedes each tag value. For each tag, ``columns`` holds its distinct values, one
    code per series, and whether the values may need escaping.
    """
    parts = []
    for literal, (values, codes, has_escapes) in zip(before, columns, strict=True):
        if len(values) <= count:
            texts = escaped(values) if has_escapes else values
            tokens = pc.binary_join_element_wise(large_string_scalar(literal), texts, large_string_scalar(""))
            parts.append(tokens.take(pa.array(codes)))
        else:
            texts = values.take(pa.array(codes))
            parts += [large_string_scalar(literal), escaped(texts) if has_escapes else texts]
    if not parts:
        return pc.if_else(np.ones(count, dtype=np.bool_), large_string_scalar(prefix), large_string_scalar(""))
    return pc.binary_join_element_wise(*parts, large_string_scalar(""))
