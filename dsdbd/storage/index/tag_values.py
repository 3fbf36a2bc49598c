"""Dictionary encoding of tag values. Codes are assigned from 0 in order of arrival."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Bools, Int32s, Int64s
from dsdbd.model.patterns import pattern_of
from dsdbd.model.string_dictionary import StringDictionary
from dsdbd.storage.index.accounting import Meter
from dsdbd.storage.index.hash_table import INDEX_BATCH_SIZE, GrowingArray, HashTable

_MAX_DICT_VALUES = 1 << 12
"""The maximum number of values of one tag that the series index stores in a Python dict.

A dict is faster than the single byte buffer that is used for more values, but needs more memory.
"""
_DICT_VALUE_OVERHEAD_BYTES = 180
"""Memory overhead of a tag value that is stored in a Python dict, excluding the string's characters."""
_PACKED_VALUE_OVERHEAD_BYTES = 32
"""Memory overhead of a tag value that is stored in a packed byte buffer: offset, hash, hash slots and sort rank."""
_MAX_CACHED_PATTERNS = 8
"""The number of regular expressions per tag whose matching values are cached, because dashboards repeat them.

Each expression uses one byte per tag value.
"""
_NO_TEXTS = StringDictionary(pa.array([], pa.large_string()))


class _PackedValues:
    """Strings packed into one buffer and indexed by a hash table. Supports one writer and many readers."""

    def __init__(self, hash_of: Callable[[Any], int]) -> None:
        self._hash_of = hash_of
        self._bytes = GrowingArray(np.uint8)
        self._ends = GrowingArray(np.int64)
        self._ends.append(0)
        self._table = HashTable()
        self._collisions: dict[str, int] = {}

    def __len__(self) -> int:
        return self._ends.count - 1

    @property
    def size_bytes(self) -> int:
        """The memory used by the values and their hash table, in bytes."""
        return self._bytes.size_bytes + self._ends.size_bytes + self._table.size_bytes

    def reserve(self, count: int, size_bytes: int) -> None:
        """Make room for a total of ``count`` values with ``size_bytes`` bytes."""
        self._bytes.reserve(size_bytes)
        self._ends.reserve(count + 1)
        self._table.reserve(count)

    def array(self) -> Any:
        """Return a zero-copy Arrow ``large_string`` array of all values."""
        ends = self._ends.view()
        buffers = [None, pa.py_buffer(ends), pa.py_buffer(self._bytes.view())]
        return pa.Array.from_buffers(pa.large_string(), len(ends) - 1, buffers)

    def text(self, code: int) -> str:
        """Return the tag value with the given dictionary code."""
        ends = self._ends.view()
        return bytes(self._bytes.view()[ends[code] : ends[code + 1]]).decode()

    def code(self, text: str) -> int:
        """Return the dictionary code of a tag value, or -1 if the value is unknown."""
        code = self._table.find_one(self._hash_of(text))
        return code if code < 0 or self.text(code) == text else self._collisions.get(text, -1)

    def add(self, text: str) -> None:
        """Append a new value."""
        code = len(self)
        self._bytes.extend(np.frombuffer(text.encode(), dtype=np.uint8))
        self._ends.append(self._bytes.count)
        if not self._table.add_one(self._hash_of(text)):
            self._collisions[text] = code

    def add_all(self, values: Any) -> Int32s:
        """Return the dictionary codes of distinct tag values (an Arrow ``large_string`` array), adding new values."""
        items: list[str] = values.to_pylist()
        hashes = np.fromiter(map(self._hash_of, items), dtype=np.int64, count=len(items))
        codes = self._table.find(hashes)
        taken: Bools = codes >= 0
        hit = np.flatnonzero(taken)
        if len(hit):
            same = pc.equal(self.array().take(pa.array(codes[hit])), values.take(pa.array(hit)))
            for position in hit[~same.to_numpy(zero_copy_only=False)].tolist():
                codes[position] = self._collisions.get(items[position], -1)
        new = np.flatnonzero(codes < 0)
        if len(new):
            first = len(self)
            ends, data = string_buffers(values if len(new) == len(items) else values.take(pa.array(new)))
            base = self._bytes.count
            self._bytes.extend(data)
            self._ends.extend(ends[1:] - ends[0] + base)
            codes[new] = np.arange(first, first + len(new), dtype=np.int32)
            for position in self._table.add(hashes[new], taken[new]).tolist():
                self._collisions[items[int(new[position])]] = first + position
        return codes


class ValueDictionary:
    """A two-way mapping between a tag's values and integer codes. Supports one writer and many readers.

    Up to ``few`` values are stored as Python strings, which suits most tags, including those used by only one series.
    Beyond that, the values move to a packed buffer.
    """

    def __init__(
        self, hash_of: Callable[[Any], int] = hash, few: int = _MAX_DICT_VALUES, meter: Meter | None = None
    ) -> None:
        self._meter = meter or Meter()
        self._metered_bytes = self._text_bytes = 0
        self._hash_of = hash_of
        self._max_dict_values = few
        self._codes: dict[str, int] = {}
        self._items: list[str] = []
        self._packed: _PackedValues | None = None
        """The packed buffer that holds all values once there are too many for the Python dict."""
        self._texts = _NO_TEXTS
        self._matches: dict[str | bytes, Bools] = {}
        self._ranks: dict[bool, Int32s] = {}
        self.has_escapes = False
        self.has_backslash = False

    def __len__(self) -> int:
        items = self._items  # read before ``_packed``: either this list or the buffer then has all values
        return len(items) if self._packed is None else len(self._packed)

    @property
    def size_bytes(self) -> int:
        """The memory used by the values, cached matches and cached ranks, in bytes."""
        kept = sum(matched.nbytes for matched in self._matches.values())
        kept += sum(ranks.nbytes for ranks in self._ranks.values())
        items = self._items
        return kept + (
            sum(map(len, items)) + len(items) * _DICT_VALUE_OVERHEAD_BYTES
            if self._packed is None
            else self._packed.size_bytes
        )

    def texts(self) -> StringDictionary:
        """Return all values of the tag, indexed by dictionary code."""
        texts = self._texts
        if len(texts) != len(self):
            items = self._items
            array = pa.array(items, pa.large_string()) if self._packed is None else self._packed.array()
            self._texts = texts = StringDictionary(array)
        return texts

    def text(self, code: int) -> str:
        """Return the tag value with the given dictionary code."""
        items = self._items
        return items[code] if self._packed is None else self._packed.text(code)

    def take(self, codes: list[int]) -> list[str]:
        """Return the tag values with the given dictionary codes."""
        items = self._items
        return [items[code] for code in codes] if self._packed is None else list(map(self._packed.text, codes))

    def code(self, text: str) -> int:
        """Return the dictionary code of a tag value, or -1 if the value is unknown."""
        codes = self._codes
        return codes.get(text, -1) if self._packed is None else self._packed.code(text)

    def add(self, text: str) -> int:
        """Return the dictionary code of a tag value, adding the value if it is new."""
        code = self.code(text)
        if code >= 0:
            return code
        code = len(self)
        self._note_specials(text.encode())
        if self._packed is None:
            self._items.append(text)
            self._codes[text] = code
            if len(self._items) > self._max_dict_values:
                self._switch_to_packed()
        else:
            self._packed.add(text)
        self._update_meter(len(text))
        return code

    def add_all(self, values: Any) -> Int32s:
        """Return the dictionary codes of distinct, non-null tag values (Arrow ``large_string``), adding new values."""
        codes = np.empty(len(values), dtype=np.int32)
        for start in range(0, len(values), INDEX_BATCH_SIZE):
            part = values[start : start + INDEX_BATCH_SIZE]
            before = len(self)
            codes[start : start + len(part)] = found = self._add_part(part)
            if len(self) > before:
                self._update_meter(int(np.diff(string_buffers(part)[0])[found >= before].sum()))
        return codes

    def reserve(self, values: Any) -> None:
        """Make room for distinct values (Arrow ``large_string``) that will be added in batches."""
        if len(values) > max(self._max_dict_values, len(self), INDEX_BATCH_SIZE):
            packed = self._switch_to_packed() if self._packed is None else self._packed
            packed.reserve(len(values), len(string_buffers(values)[1]))
            self._update_meter(0)

    def _update_meter(self, new_text_bytes: int) -> None:
        self._text_bytes += new_text_bytes
        size_bytes = self._text_bytes + len(self) * (
            _DICT_VALUE_OVERHEAD_BYTES if self._packed is None else _PACKED_VALUE_OVERHEAD_BYTES
        )
        self._meter.add(size_bytes - self._metered_bytes)
        self._metered_bytes = size_bytes

    def _add_part(self, values: Any) -> Int32s:
        packed = self._packed
        if packed is None:
            items: list[str] = values.to_pylist()
            codes = np.fromiter(map(self._codes.get, items, itertools.repeat(-1)), np.int32, len(items))
            new = np.flatnonzero(codes < 0)
            if not len(new):
                return codes
            if len(self) + len(new) <= self._max_dict_values:
                first = len(self)
                chosen = [items[position] for position in new.tolist()]
                self._note_specials("\0".join(chosen).encode())
                self._items += chosen
                self._codes.update(zip(chosen, range(first, first + len(chosen)), strict=True))
                codes[new] = np.arange(first, first + len(chosen), dtype=np.int32)
                return codes
            packed = self._switch_to_packed()
        self._note_specials(string_buffers(values)[1].tobytes())
        return packed.add_all(values)

    def _switch_to_packed(self) -> _PackedValues:
        """Move all tag values into one byte buffer to save memory. Concurrent readers keep the old dict and list."""
        packed = _PackedValues(self._hash_of)
        if self._items:
            packed.add_all(pa.array(self._items, pa.large_string()))
        self._packed = packed
        self._codes, self._items = {}, []
        return packed

    def _note_specials(self, data: bytes) -> None:
        self.has_backslash = self.has_backslash or b"\\" in data
        self.has_escapes = self.has_escapes or any(special in data for special in (b",", b" ", b"="))

    def matching(self, pattern: str) -> Bools:
        """Return a boolean mask, indexed by dictionary code, of the tag values that match an RE2 pattern."""
        texts, compiled = self.texts(), pattern_of(pattern)
        matched = self._matches.get(compiled.key)
        start = 0 if matched is None else len(matched)
        if matched is None or start < len(texts):
            fresh = compiled.mask(texts.array[start:])
            matched = fresh if matched is None else np.concatenate([matched, fresh])
            kept = list(self._matches.items())[1 - _MAX_CACHED_PATTERNS :]
            self._matches = {**dict(kept), compiled.key: matched}
        return matched[: len(texts)]

    def ranks(self, *, last: bool) -> Int32s:
        """Return the rank of each tag value in the sort order of series keys.

        ``last`` indicates that the tag is the last in the series key, so that no comma follows its value.
        """
        texts = self.texts()
        ranks = self._ranks.get(last)
        if ranks is None or len(ranks) < len(texts):
            order = np.asarray(pc.sort_indices(key_parts(self, texts.array, last=last)))
            ranks = np.empty(len(order), dtype=np.int32)
            ranks[order] = np.arange(len(order), dtype=np.int32)
            self._ranks = {**self._ranks, last: ranks}
        return ranks


def string_buffers(values: Any) -> tuple[Int64s, Any]:
    """Return the int64[n + 1] offsets and the bytes of a string array. A slice's offsets may not start at 0."""
    _, ends, data = values.buffers()
    offsets = np.frombuffer(ends, dtype=np.int64)[values.offset : values.offset + len(values) + 1]
    if data is None:
        return offsets, np.empty(0, dtype=np.uint8)
    return offsets, np.frombuffer(data, dtype=np.uint8)[offsets[0] : offsets[-1]]


def escaped(values: Any) -> Any:
    """Escape commas, equals signs and spaces in tag values with a backslash, as in a series key."""
    for special in (",", "=", " "):
        values = pc.replace_substring(values, special, "\\" + special)
    return values


def key_parts(dictionary: ValueDictionary, values: Any, *, last: bool) -> Any:
    """Format tag values as in a series key: escaped and, unless ``last``, followed by a comma.

    If no value contains a backslash, no comma-terminated value is a prefix of another. Series keys with the same tag
    keys then sort in the same order as the tuples of their formatted values.
    """
    if dictionary.has_escapes:
        values = escaped(values)
    if last:
        return values
    return pc.binary_join_element_wise(values, large_string_scalar(","), large_string_scalar(""))


def large_string_scalar(text: str) -> Any:
    """Return ``text`` as an Arrow ``large_string`` scalar."""
    return pa.scalar(text, pa.large_string())
