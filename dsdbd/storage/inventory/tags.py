"""The tags of the series of many measurements, stored by tag key."""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Bools, Int32s
from dsdbd.model.predicate import TagPredicate
from dsdbd.model.scan import TagColumn
from dsdbd.model.series import parse_key
from dsdbd.model.string_dictionary import StringDictionary
from dsdbd.storage.blocks.tag_filter import keys_of, matching
from dsdbd.storage.nonblocking import check_may_scan

Codes = npt.NDArray[np.integer[Any]]
_KEYS_PER_STEP = 16_384
_MAX_KEYS_WITHOUT_ARROW = 32
_MAX_PIECES = 64
"""The number of appended pieces at which a tag is combined, even if nobody reads it."""
_PIECE_BYTES = 600
_PLACEHOLDERS = ((b",", b"\xfd"), (b"=", b"\xfe"), (b" ", b"\xff"))
"""The bytes that replace escaped characters while series keys are split. They never occur in UTF-8."""


class Tag(NamedTuple):
    """The values of one tag key.

    Attributes:
        rows: The ascending rows that have the tag.
        codes: For each of these rows, an index into ``values``.
        values: The distinct values, as an Arrow ``large_string`` array.
    """

    rows: Int32s | slice
    codes: Codes
    values: Any

    @staticmethod
    def of(rows: Codes, codes: Codes, values: Any) -> Tag:
        """Return a tag in its most compact form. There must be at least one row."""
        first, end = int(rows[0]), int(rows[-1]) + 1
        compact = slice(first, end) if end - first == len(rows) else rows.astype(np.int32)
        return Tag(compact, codes.astype(np.min_scalar_type(len(values))), values)

    def row_numbers(self) -> Int32s:
        """Return ``rows`` as an array."""
        return np.arange(self.rows.start, self.rows.stop, dtype=np.int32) if isinstance(self.rows, slice) else self.rows

    def column(self, count: int) -> TagColumn:
        """Return the tag as a column of ``count`` rows."""
        codes: Int32s = np.full(count, -1, np.int32)
        codes[self.rows] = self.codes
        return TagColumn(codes, StringDictionary(self.values))

    def used(self, chosen: Bools) -> Bools:
        """Return a mask of the values that occur in the chosen rows."""
        return marks(self.codes[chosen[self.rows]], len(self.values))

    def having(self, values: Bools, count: int) -> Bools:
        """Return a mask of ``count`` rows, which selects those whose value is selected by ``values``."""
        found: Bools = np.zeros(count, np.bool_)
        found[self.rows] = values.take(self.codes)
        return found


NO_TAG = Tag(slice(0, 0), np.empty(0, np.uint8), pa.array([], pa.large_string()))


def marks(indexes: Codes, count: int) -> Bools:
    """Return a mask of length ``count`` that selects the given indexes."""
    found: Bools = np.zeros(count, np.bool_)
    found[indexes.astype(np.intp, copy=False)] = True
    return found


class TagTable:
    """An immutable table with one row per series. Appended pieces of a tag are combined when the tag is read."""

    def __init__(self, count: int = 0, pieces: Mapping[str, Sequence[Tag]] | None = None) -> None:
        self.count = count
        self._size_bytes = 0
        self._pieces = dict(pieces or {})

    def names(self) -> list[str]:
        """Return the tag keys."""
        return list(self._pieces)

    def tag(self, key: str) -> Tag:
        """Return the values of a tag key, which need not exist."""
        pieces = self._pieces.get(key, (NO_TAG,))
        if len(pieces) > 1:
            pieces = self._pieces[key] = (_combined(pieces),)
        return pieces[0]

    def values(self, key: str) -> Any:
        """Return an Arrow array that includes all values of a tag key."""
        return self.tag(key).values

    def with_key(self, key: str) -> Bools:
        """Return a mask of the rows that have a tag."""
        found: Bools = np.zeros(self.count, np.bool_)
        for rows in self._rows(key):
            found[rows] = True
        return found

    def _rows(self, key: str) -> list[Int32s | slice]:
        return [piece.rows for piece in self._pieces.get(key, ())]

    def where(self, chosen: Bools) -> TagTable:
        """Return a table of the chosen rows, without the values of the other rows."""
        if chosen.all():
            return self
        pieces = {}
        for key in self.names():
            tag = self.tag(key)
            if len(codes := tag.codes[chosen[tag.rows]]):
                rows, used = np.flatnonzero(self.with_key(key)[chosen]), marks(codes, len(tag.values))
                pieces[key] = [Tag.of(rows, (np.cumsum(used) - 1).take(codes), tag.values.filter(used))]
        return TagTable(int(np.count_nonzero(chosen)), pieces)

    def equals(self, other: TagTable) -> bool:
        """Return True if both tables have the same rows in the same encoding."""
        return (self.count, self.names()) == (other.count, other.names()) and all(
            self.tag(key).values.equals(other.tag(key).values)
            and np.array_equal(self.tag(key).codes, other.tag(key).codes)
            and np.array_equal(self.with_key(key), other.with_key(key))
            for key in self.names()
        )

    def matches(self, predicate: TagPredicate) -> Bools:
        """Return a mask of the rows that satisfy a predicate."""
        return matching(predicate, {key: self.tag(key).column(self.count) for key in keys_of(predicate)}, self.count)

    def size_bytes(self) -> int:
        """Return the memory used by the table at the first call."""
        self._size_bytes = self._size_bytes or sum(
            _PIECE_BYTES + getattr(rows, "nbytes", 0) + codes.nbytes + values.get_total_buffer_size()
            for pieces in self._pieces.values()
            for rows, codes, values in pieces
        )
        return self._size_bytes

    def plus_keys(self, keys: Any) -> TagTable:
        """Return a table with further rows for an Arrow binary array of series keys."""
        table = self
        for start in range(0, len(keys), _KEYS_PER_STEP):
            some = keys[start : start + _KEYS_PER_STEP]
            parse = _parse_few if len(some) <= _MAX_KEYS_WITHOUT_ARROW else _parse
            table = table._plus(len(some), parse(some, table.count))
        return table

    def plus_columns(self, count: int, columns: Mapping[str, TagColumn]) -> TagTable:
        """Return a table with ``count`` further rows."""
        tags = []
        for key, column in columns.items():
            values = StringDictionary.of(column.values).array
            if column.codes.min(initial=0) >= 0 and count:
                codes = column.codes.astype(np.min_scalar_type(len(values)))
                tags.append((key, Tag(slice(self.count, self.count + count), codes, values)))
            elif len(rows := np.flatnonzero(column.codes >= 0)):
                tags.append((key, Tag.of(rows + self.count, column.codes[rows], values)))
        return self._plus(count, tags)

    def plus_table(self, other: TagTable) -> TagTable:
        """Return a table with the rows of both tables."""
        if not self.count:
            return other
        tags = ((key, other.tag(key)) for key in other.names())
        return self._plus(other.count, [(key, Tag.of(tag.row_numbers() + self.count, *tag[1:])) for key, tag in tags])

    def _plus(self, count: int, tags: Iterable[tuple[str, Tag]]) -> TagTable:
        pieces = dict(self._pieces)
        for key, tag in tags:
            more = (*pieces.get(key, ()), tag)
            pieces[key] = more if len(more) < _MAX_PIECES else (_combined(more),)
        return TagTable(self.count + count, pieces)


def _combined(pieces: Sequence[Tag]) -> Tag:
    check_may_scan(sum(len(piece.values) + len(piece.codes) // 16 for piece in pieces))
    encoded = pa.concat_arrays([piece.values for piece in pieces]).dictionary_encode()
    new_codes, starts = encoded.indices.to_numpy(), itertools.accumulate((len(one.values) for one in pieces), initial=0)
    codes = [new_codes[start:].take(piece.codes) for piece, start in zip(pieces, starts, strict=False)]
    return Tag.of(np.concatenate([piece.row_numbers() for piece in pieces]), np.concatenate(codes), encoded.dictionary)


def _parse_few(keys: Any, first_row: int) -> Iterable[tuple[str, Tag]]:
    by_name: dict[str, dict[int, str]] = {}
    for row, key in enumerate(keys.to_pylist(), first_row):
        for name, value in parse_key(key).tags:
            by_name.setdefault(name, {}).setdefault(row, value)
    for name, by_row in by_name.items():
        values: dict[str, int] = {}
        codes = np.array([values.setdefault(value, len(values)) for value in by_row.values()])
        yield name, Tag.of(np.array(list(by_row)), codes, pa.array(list(values), pa.large_string()))


def _parse(keys: Any, first_row: int) -> Iterable[tuple[str, Tag]]:
    """Split series keys into their tags, like ``parse_key``."""
    placeholders = _PLACEHOLDERS if b"\\" in pa.concat_arrays([keys]).buffers()[2].to_pybytes() else ()
    for character, placeholder in placeholders:
        keys = pc.replace_substring(keys, b"\\" + character, placeholder)
    split = pc.split_pattern(keys, ",")
    is_tag = ~marks(split.offsets.to_numpy()[:-1], len(split.values))
    pairs = split.values.filter(is_tag).dictionary_encode()
    halves = pc.split_pattern(pairs.dictionary, "=", max_splits=1).values
    for character, placeholder in placeholders:
        halves = pc.replace_substring(halves, placeholder, character)
    halves = halves.cast(pa.large_string())
    names = halves.take(np.arange(len(pairs.dictionary)) * 2).dictionary_encode()
    name_of_pair = names.indices.to_numpy().astype(np.min_scalar_type(len(names.dictionary)))
    rows, pair_of_tag = pc.list_parent_indices(split).to_numpy()[is_tag] + first_row, pairs.indices.to_numpy()
    code_of_pair = np.empty(len(name_of_pair), np.int32)
    groups = _positions(name_of_pair), _positions(name_of_pair.take(pair_of_tag))
    for name, own_pairs, tags in zip(names.dictionary.to_pylist(), *groups, strict=False):
        code_of_pair[own_pairs] = np.arange(len(own_pairs))
        once = tags[np.diff(rows[tags], prepend=-1) > 0]  # If a tag key is repeated, the first value wins.
        yield name, Tag.of(rows[once], code_of_pair.take(pair_of_tag[once]), halves.take(own_pairs * 2 + 1))


def _positions(codes: Codes) -> Sequence[Codes]:
    """Return the ascending positions of each code."""
    return np.split(np.argsort(codes, kind="stable"), np.cumsum(np.bincount(codes))[:-1])
