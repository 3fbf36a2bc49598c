"""Evaluates tag predicates on tag columns and on series keys, without a series index."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Bools, Int32s, Int64s
from dsdbd.model.patterns import pattern_of
from dsdbd.model.predicate import AllOf, TagEquals, TagMatches, TagPredicate, required_values
from dsdbd.model.scan import TagColumn
from dsdbd.model.string_dictionary import StringDictionary


def keys_of(predicate: TagPredicate) -> set[str]:
    """Return the tag keys that a predicate tests."""
    if isinstance(predicate, TagEquals | TagMatches):
        return {predicate.key}
    return set[str]().union(*map(keys_of, predicate.parts))


def matching(predicate: TagPredicate, tags: Mapping[str, TagColumn], count: int) -> Bools:
    """Evaluate a tag predicate for ``count`` series, treating an absent tag as the empty string."""
    if isinstance(predicate, TagEquals | TagMatches):
        column = tags.get(predicate.key) or TagColumn(np.full(count, -1, np.int32), ())
        if isinstance(predicate, TagEquals):
            mask = _is_among(column, {predicate.value})
        else:
            pattern = pattern_of(predicate.pattern)
            by_value = pattern.mask(StringDictionary.of(column.values).array)
            mask = _by_series(column, by_value, if_absent=pattern.matches(""))
        return ~mask if predicate.negated else mask
    is_all = isinstance(predicate, AllOf)
    if not is_all and all(isinstance(part, TagEquals) for part in predicate.parts):
        for key in keys_of(predicate) & tags.keys():
            if (values := required_values(predicate, key)) is not None:
                return _is_among(tags[key], values)
    mask = np.full(count, is_all)
    for part in sorted(predicate.parts, key=lambda part: _value_count(part, tags)):
        undecided = np.flatnonzero(mask == is_all)
        if not len(undecided):
            break
        if 2 * len(undecided) < _value_count(part, tags):
            some = {key: take_series(tags[key], undecided) for key in keys_of(part) & tags.keys()}
            mask[undecided] = matching(part, some, len(undecided))
        else:
            mask[undecided] = matching(part, tags, count)[undecided]
    return mask


def _value_count(predicate: TagPredicate, tags: Mapping[str, TagColumn]) -> int:
    """Return the number of tag values that a predicate tests, which determines its cost."""
    return sum(len(tags[key].values) for key in keys_of(predicate) & tags.keys())


def digest_of_tags(tags: Mapping[str, TagColumn]) -> bytes:
    """Return a hash that is equal only for columns with the same series in the same order, as most files have."""
    digest = hashlib.sha256()
    for key, column in tags.items():
        values = StringDictionary.of(column.values).array
        _, offsets, text = values.buffers()
        digest.update(repr((key, len(column.codes), values.offset, len(values), offsets.size, text.size)).encode())
        for data in (np.ascontiguousarray(column.codes, np.int32).data, offsets, text):
            digest.update(data)
    return digest.digest()


def take_series(column: TagColumn, chosen: Int64s) -> TagColumn:
    """Return a tag column for some series, without the values of the other series."""
    codes, used = used_values(column.codes[chosen], len(column.values))
    return TagColumn(codes, StringDictionary(StringDictionary.of(column.values).take(used)))


def used_values(codes: Int32s, count: int) -> tuple[Int32s, Int64s]:
    """Renumber a tag's dictionary codes to cover only the values in use.

    Return the new codes and the old code of each value. ``count`` is the size of the original dictionary. Code -1
    (null) is preserved.
    """
    used: Bools = np.zeros(count + 1, dtype=np.bool_)
    used[codes] = True
    used[-1] = False
    kept = np.flatnonzero(used)
    place = np.full(count + 1, -1, dtype=np.int32)
    place[kept] = np.arange(len(kept), dtype=np.int32)
    return place[codes], kept


def _is_among(column: TagColumn, values: set[str]) -> Bools:
    array, wanted = StringDictionary.of(column.values).array, pa.array(list(values), pa.large_string())
    by_value = pc.equal(array, wanted[0]) if len(wanted) == 1 else pc.is_in(array, wanted)  # Hashing is slower.
    return _by_series(column, by_value, if_absent="" in values)


def _by_series(column: TagColumn, by_value: Any, *, if_absent: bool) -> Bools:
    # The code of an absent tag is -1, which selects the last element.
    return np.append(np.asarray(by_value), if_absent).take(column.codes)


def may_match(predicate: TagPredicate, keys: Any) -> Bools:
    """Evaluate a tag predicate for an Arrow array of series keys. A key with an escape always passes."""
    tags = {}
    for key in keys_of(predicate):
        if set(key).isdisjoint(",=\\"):
            rest = pc.list_slice(pc.split_pattern(keys, f",{key}=", max_splits=1), 1)
            values = pc.list_element(pc.split_pattern(rest.flatten(), ",", max_splits=1), 0).dictionary_encode()
            codes = np.full(len(keys), -1, np.int32)
            codes[pc.list_parent_indices(rest).to_numpy()] = values.indices.to_numpy()
            tags[key] = TagColumn(codes, StringDictionary(values.dictionary.cast(pa.large_string())))
    mask = matching(predicate, tags, len(keys))
    if not mask.all():
        mask |= pc.match_substring(keys, "\\").to_numpy(zero_copy_only=False)
    return mask
