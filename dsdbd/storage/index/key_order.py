"""Sorts series by key using their tag value codes, without building the keys."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Int64s
from dsdbd.storage.blocks.tag_filter import used_values
from dsdbd.storage.index.series_table import SeriesTable
from dsdbd.storage.index.tag_values import key_parts, large_string_scalar

_PACKED_RANK_LIMIT = 1 << 62
"""The exclusive upper bound of the integer sort key for series, which packs the sort ranks of several tags."""


class TableRows(msgspec.Struct, frozen=True):
    """The series of a list that have the same tag keys, and therefore belong to one table of the series index.

    ``positions`` holds their indexes in the list, and ``rows`` their rows in the table.
    """

    table: SeriesTable
    positions: Int64s
    rows: Int64s


def can_order(groups: Sequence[TableRows]) -> bool:
    """Return True if the series can be sorted by their encoded tag values, without building their keys.

    ``key_order`` requires that all series have the same measurement name and that no tag value has a backslash.
    """
    return not any(dictionary.has_backslash for group in groups for dictionary in group.table.dictionaries) and (
        len({group.table.prefix for group in groups}) <= 1
    )


def key_order(groups: Sequence[TableRows], count: int) -> Int64s:
    """Return the permutation that sorts ``count`` series by key. Requires ``can_order(groups)``."""
    sort_keys: list[Int64s] = []
    size = _PACKED_RANK_LIMIT
    for place in range(max((len(group.table.names) for group in groups), default=0)):
        there = [group for group in groups if place < len(group.table.names)]
        table = there[0].table
        if len(groups) == 1 and count * 2 > len(table.dictionaries[place]):
            whole = table.dictionaries[place].ranks(last=place == len(table.names) - 1)
            ranks, rank_count = np.empty(count, dtype=np.int64), len(whole)
            ranks[there[0].positions] = whole[table.codes[place].view()[there[0].rows]]
        else:
            ranks, rank_count = _ranks_of_many(there, place, count)
        if rank_count <= 1:
            continue
        if size * rank_count >= _PACKED_RANK_LIMIT:
            sort_keys.append(ranks.astype(np.int64))
            size = rank_count
        else:
            sort_keys[-1] = sort_keys[-1] * rank_count + ranks
            size *= rank_count
    if not sort_keys:
        return np.arange(count, dtype=np.int64)
    return np.argsort(sort_keys[0], kind="stable") if len(sort_keys) == 1 else np.lexsort(sort_keys[::-1])


def _ranks_of_many(groups: Sequence[TableRows], place: int, count: int) -> tuple[Int64s, int]:
    """Rank series by the tag at index ``place`` of their key, to sort them by key.

    Series that have no tag at that index get rank 0.
    """
    texts, denses = [], []
    for group in groups:
        dictionary = group.table.dictionaries[place]
        dense, used = used_values(group.table.codes[place].view()[group.rows], len(dictionary))
        last = place == len(group.table.names) - 1
        values = key_parts(dictionary, dictionary.texts().take(used), last=last)
        literal = group.table.literals[place] if place else group.table.literals[0][len(group.table.prefix) :]
        texts.append(pc.binary_join_element_wise(large_string_scalar(literal), values, large_string_scalar("")))
        denses.append(dense)
    tokens = pa.concat_arrays(texts)
    order = np.asarray(pc.sort_indices(tokens))
    in_order = tokens.take(pa.array(order))
    differs = pc.not_equal(in_order[1:], in_order[:-1]).to_numpy(zero_copy_only=False)
    rank_of = np.empty(len(order), dtype=np.int64)
    rank_of[order] = np.concatenate([np.ones(1, dtype=np.int64), 1 + np.cumsum(differs, dtype=np.int64)])
    ranks: Int64s = np.zeros(count, dtype=np.int64)
    base = 0
    for group, text, dense in zip(groups, texts, denses, strict=True):
        ranks[group.positions] = rank_of[base + dense]
        base += len(text)
    return ranks, int(ranks.max(initial=0)) + 1
