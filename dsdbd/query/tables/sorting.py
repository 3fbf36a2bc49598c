"""Sorts and numbers rows by integer keys, finds runs of equal keys, and merges sorted strings."""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Int32s, Int64s
from dsdbd.model.memo import LimitedDict, MemoLimit
from dsdbd.system.memory import query_memory
from dsdbd.system.process.query_job import checkpoint

_KEY_BOUND = 1 << 62
_MAX_STRINGS_WITHOUT_ARROW = 128
_STRINGS_PER_BATCH = 10_000
_MAX_UNMEASURED_STRINGS, _SAMPLED_STRINGS, _MAX_UNRESERVED_BYTES = 2000, 16, 16 << 20
_TYPES = {kind.id: kind for kind in (pa.string(), pa.large_string(), pa.binary(), pa.large_binary())}
BINARY_ID: int = pa.binary().id
_STRING_ID: int = pa.string().id
_MAX_CACHED_BYTES = 32 << 10
_arrays: LimitedDict[tuple[object, int], Any] = LimitedDict(MemoLimit(2 << 20))


def run_starts(*keys: Any) -> Int64s:
    """Return the first row of each run of consecutive rows with equal keys."""
    size = len(keys[0])
    if size < 2:
        return np.zeros(size, dtype=np.int64)
    changed = np.empty(size, dtype=np.bool_)
    changed[0] = True
    np.not_equal(keys[0][1:], keys[0][:-1], out=changed[1:])
    for key in keys[1:]:
        changed[1:] |= key[1:] != key[:-1]
    starts: Int64s = changed.nonzero()[0]
    return starts


def run_lengths(starts: Int64s, size: int) -> Int64s:
    """Return the number of rows in each run, given the run starts and the total number of rows."""
    lengths = np.empty(len(starts), dtype=np.int64)
    if len(starts):
        np.subtract(starts[1:], starts[:-1], out=lengths[:-1])
        lengths[-1] = size - starts[-1]
    return lengths


def stable_order(key: Int64s, bound: int) -> Int64s | None:
    """Return the indices that stably sort ``key``, or None if it is already sorted.

    All keys must be in [0, ``bound``). Sorting integers is several times faster than an argsort, so each key and its
    index are packed into one integer if they fit.
    """
    size = len(key)
    if size < 2 or bool((key[1:] >= key[:-1]).all()):
        return None
    bits = size.bit_length()
    if bound << bits < _KEY_BOUND:
        packed = (key << bits) | np.arange(size, dtype=np.int64)
        checkpoint()
        packed.sort()
        checkpoint()
        order: Int64s = packed & ((1 << bits) - 1)
        return order
    return np.argsort(key, kind="stable")


def number_distinct_rows(columns: Sequence[Any], sizes: Sequence[int], rows: int) -> tuple[Int64s, Int32s]:
    """Assign a dense rank to each distinct row of the code columns, in lexicographic order.

    Each column has ``rows`` codes, which range from 0 to one less than its entry in ``sizes``. Return one
    representative row index for each distinct combination (int64), and the rank of every row (int32).
    """
    key, bound = np.zeros(rows, dtype=np.int64), 1
    for codes, size in zip(columns, sizes, strict=True):
        if size <= 1:
            continue
        if bound * size >= _KEY_BOUND:
            _, key, bound = _renumber_without_gaps(key, bound)
        key, bound = (codes.astype(np.int64) if bound == 1 else key * size + codes), bound * size
    representatives, number, _ = _renumber_without_gaps(key, bound)
    return representatives, number.astype(np.int32)


def _renumber_without_gaps(key: Int64s, bound: int) -> tuple[Int64s, Int64s, int]:
    """Return one row index per distinct key, the dense rank of each key, and the new exclusive upper bound."""
    if len(key) < 2 or bound == 1:
        return np.zeros(min(len(key), 1), dtype=np.int64), np.zeros(len(key), dtype=np.int64), 1
    if bound <= 4 * len(key) + 1024:
        place = np.full(bound, -1, dtype=np.int64)
        place[key] = np.arange(len(key))
        present = np.flatnonzero(place >= 0)
        representatives = place[present]
        place[present] = np.arange(len(present))
        return representatives, place[key], len(present)
    order = stable_order(key, bound)
    ordered = key if order is None else key[order]
    starts = run_starts(ordered)
    numbers = np.repeat(np.arange(len(starts)), run_lengths(starts, len(key)))
    if order is None:
        return starts, numbers, len(starts)
    number = np.empty(len(key), dtype=np.int64)
    number[order] = numbers
    return order[starts], number, len(starts)


def reserve_strings(values: Sequence[str] | Sequence[bytes], positions: Int64s) -> None:
    """Reserve query memory before many tag values or series keys are copied, which can outweigh their points."""
    if len(positions) > _MAX_UNMEASURED_STRINGS:
        sample = positions[:: len(positions) // _SAMPLED_STRINGS].tolist()
        size_bytes = sum(len(values[at]) for at in sample) * len(positions) // len(sample)
        if size_bytes > _MAX_UNRESERVED_BYTES:
            query_memory.reserve(size_bytes * 3 // 4)  # Sorting needs three copies instead of the usual four.


def take_strings(values: Sequence[str], positions: Int64s) -> Any:
    """Return the strings at the given indices as an Arrow array, built in batches to hold the GIL only briefly."""
    reserve_strings(values, positions)
    parts = [
        pa.array([values[place] for place in positions[start : start + _STRINGS_PER_BATCH].tolist()], _STRING)
        for start in range(0, max(len(positions), 1), _STRINGS_PER_BATCH)
    ]
    return parts[0] if len(parts) == 1 else pa.concat_arrays(parts)


def sorted_dictionary(texts: Any, *, distinct: bool = False) -> tuple[Any, Int32s]:
    """Return the distinct strings in ascending order, and the int32 index of each input string among them.

    Strings are ordered by their UTF-8 bytes, which is the same as code point order. Set ``distinct`` if the input is
    known to have no duplicates.
    """
    size = len(texts)
    if size < 2 or pc.all(pc.greater(texts[1:], texts[:-1])).as_py():
        return texts, np.arange(size, dtype=np.int32)
    if distinct:
        order = pc.sort_indices(texts)
        rank = np.empty(size, dtype=np.int32)
        rank[order.to_numpy()] = np.arange(size, dtype=np.int32)
        return texts.take(order), rank
    encoded = texts.dictionary_encode()
    order = pc.sort_indices(encoded.dictionary)
    rank = np.empty(len(order), dtype=np.int32)
    rank[order.to_numpy()] = np.arange(len(order), dtype=np.int32)
    return encoded.dictionary.take(order), rank[encoded.indices.to_numpy()]


def small_array(texts: tuple[str, ...] | tuple[bytes, ...], type_id: int = _STRING_ID) -> Any:
    """Return a cached Arrow array. Dashboards repeat their names, and Arrow is slow to create even a tiny array."""
    if len(texts) > _MAX_STRINGS_WITHOUT_ARROW:
        return pa.array(texts, _TYPES[type_id])
    if (found := _arrays.get(key := (texts, type_id))) is None:
        found = pa.array(texts, _TYPES[type_id])
        if (size_bytes := 1_000 + 64 * len(texts) + 5 * sum(map(len, texts))) <= _MAX_CACHED_BYTES:
            _arrays.put(key, found, size_bytes)
    return found


def merge_sorted_dictionaries(parts: Sequence[Any]) -> tuple[Any, list[Int32s]]:
    """Return the union of sorted, duplicate-free string arrays, and for each array the new index of each string."""
    first = parts[0]
    if all(part is first or part.equals(first) for part in parts[1:]):
        return first, [np.arange(len(first), dtype=np.int32)] * len(parts)
    if sum(map(len, parts)) <= _MAX_STRINGS_WITHOUT_ARROW:
        lists = [part.to_pylist() for part in parts]
        ranks = dict(zip(sorted(set().union(*lists)), itertools.count()))
        return small_array(tuple(ranks), first.type.id), [np.fromiter(map(ranks.get, one), np.int32) for one in lists]
    union, places = sorted_dictionary(pa.concat_arrays(parts))
    return union, np.split(places, np.cumsum([len(part) for part in parts])[:-1])


_STRING = pa.string()
