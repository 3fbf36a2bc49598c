"""Reads the tags of a segment's series directly from the file, for segments not yet in the series index."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

import numpy as np
import pyarrow.compute as pc
import re2

from dsdbd.errors import CorruptData
from dsdbd.model.columns import Bools
from dsdbd.model.predicate import EVERY_SERIES, AllOf, TagEquals, TagMatches, TagPredicate
from dsdbd.model.scan import SeriesSet, TagColumn
from dsdbd.model.string_dictionary import StringDictionary
from dsdbd.storage.blocks.block import CorruptBlock
from dsdbd.storage.index.tag_values import large_string_scalar
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.shard.state import ShardState


def read_matching(
    state: ShardState, segment: Segment, predicate: TagPredicate, keys: Collection[str]
) -> SeriesSet | None:
    """Return the matching series of a pinned segment, with the given tags but without series keys or IDs.

    Return None if the segment is corrupt, in which case it is quarantined, or if the shard was removed. Raises OSError.
    """
    try:
        count, tags = segment.read_some_tags({*keys, *_keys_of(predicate)})
    except CorruptData as error:
        with state.lock:
            measurement = state.measurement(segment.measurement)
        state.quarantine(measurement, CorruptBlock(error.message, segment))
        return None
    except FileNotFoundError:
        if not state.dropped:
            raise
        return None
    chosen = {key: tags[key] for key in keys if key in tags}
    if predicate == EVERY_SERIES:
        return SeriesSet(segment.measurement, (), np.broadcast_to(np.int64(0), count), chosen)
    rows = np.flatnonzero(_matches(predicate, tags, count))
    chosen = {key: TagColumn(column.codes[rows], column.values) for key, column in chosen.items()}
    return SeriesSet(segment.measurement, (), rows, chosen)


def _keys_of(predicate: TagPredicate) -> Iterator[str]:
    if isinstance(predicate, TagEquals | TagMatches):
        yield predicate.key
    else:
        for part in predicate.parts:
            yield from _keys_of(part)


def _matches(predicate: TagPredicate, tags: Mapping[str, TagColumn], count: int) -> Bools:
    """Evaluate a tag predicate for each series, treating an absent tag as the empty string."""
    if not isinstance(predicate, TagEquals | TagMatches):
        is_all = isinstance(predicate, AllOf)
        mask: Bools = np.full(count, is_all)
        for part in predicate.parts:
            (np.logical_and if is_all else np.logical_or)(mask, _matches(part, tags, count), out=mask)
        return mask
    column = tags.get(predicate.key)
    if column is None:
        column = TagColumn(np.full(count, -1, np.int32), ())
    values = StringDictionary.of(column.values).array
    if isinstance(predicate, TagEquals):
        matching, matches_absent = pc.equal(values, large_string_scalar(predicate.value)), not predicate.value
    else:
        matching = pc.match_substring_regex(values, predicate.pattern)
        matches_absent = re2.search(predicate.pattern, "") is not None
    # The code of an absent tag is -1, which selects the last element.
    by_code: Bools = np.append(matching.to_numpy(zero_copy_only=False), matches_absent) != predicate.negated
    return by_code.take(column.codes)
