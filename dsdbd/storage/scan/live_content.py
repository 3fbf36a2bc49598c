"""Finds the series and fields of a block that still have values after deletes."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Bools, Int32s, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.storage.blocks.block import Block, Runs
from dsdbd.storage.blocks.row_ranges import coalesce
from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.blocks.tombstone import DeletionMask, deleted_rows

_DELETION_CHECK_BATCH_ROWS = 262_144
"""The number of rows checked against tombstones per batch. A batch takes a few milliseconds."""
_FIELD_CHECK_BATCH_ROWS = 32_768
"""Field values read per batch. The limit is lower because values may be long strings."""
_SAMPLED_SERIES = 8


class LiveContent(NamedTuple):
    """The series IDs and fields that occur in the non-deleted rows of a block."""

    series: Int64s
    fields: Mapping[str, FieldType]


def live_content(block: Block, masks: Sequence[DeletionMask]) -> LiveContent:
    """Return the series and fields that still have values in a segment or in-memory block after deletes.

    ``masks`` describes the deletes, and must have one entry per series in the block's order. Raises CorruptData or
    OSError.
    """
    series = live_series(block, block.runs(), masks) if masks else block.runs().series
    if not len(series):
        return LiveContent(series, {})
    empty = _empty_fields(block, masks)
    return LiveContent(series, {key: kind for key, kind in block.fields.items() if key not in empty})


def sampled_content(
    block: Block, tag_key_sets: Int32s, masks_of: Callable[[Int64s], Sequence[DeletionMask]]
) -> LiveContent:
    """Return a subset of ``live_content`` from a few rows, at a cost that only the deletes of their series affect.

    ``tag_key_sets`` identifies the tag keys of each series in the block, and ``masks_of`` returns the deletes of the
    given series IDs. Raises CorruptData or OSError.
    """
    runs = block.runs()
    if not len(runs.series):
        return LiveContent(runs.series, {})
    spread = np.linspace(0, len(runs.series) - 1, _SAMPLED_SERIES).astype(np.int64)
    chosen = np.union1d(spread, np.unique(tag_key_sets, return_index=True)[1])
    series, starts = runs.series[chosen], runs.starts[chosen]
    rows = np.union1d(starts, starts + runs.lengths[chosen] - 1)
    ranges, places = coalesce(rows, rows + 1), starts.searchsorted(rows, side="right") - 1
    masks = masks_of(series)
    hidden = deleted_rows(masks, Rows(places, block.times(*ranges), block.versions(*ranges), {})) if masks else None
    visible: Bools = np.ones(len(rows), dtype=np.bool_) if hidden is None else ~hidden
    if not visible.any():
        return LiveContent(series[:0], {})
    valid = {key: block.column(key, *ranges).valid for key in block.nullable_fields}
    empty = {key for key, mask in valid.items() if mask is not None and not mask[visible].any()}
    return LiveContent(series[places[visible]], {key: kind for key, kind in block.fields.items() if key not in empty})


def _empty_fields(block: Block, masks: Sequence[DeletionMask]) -> set[str]:
    """Return the nullable fields that have no value left after deletes.

    A field is read only up to its first non-deleted value.
    """
    empty = set(block.nullable_fields)
    for start in range(0, block.rows, _FIELD_CHECK_BATCH_ROWS):
        if not empty:
            break
        rows = np.arange(start, min(start + _FIELD_CHECK_BATCH_ROWS, block.rows))
        span = rows[:1], rows[-1:] + 1
        runs = block.runs().starts.searchsorted(rows, side="right") - 1
        hidden = deleted_rows(masks, Rows(runs, block.times(*span), block.versions(*span), {})) if masks else None
        visible: Bools = np.ones(len(rows), dtype=np.bool_) if hidden is None else ~hidden
        if visible.any():
            valid = {key: block.column(key, *span).valid for key in empty}
            empty = {key for key, mask in valid.items() if mask is not None and not mask[visible].any()}
    return empty


def live_series(block: Block, runs: Runs, masks: Sequence[DeletionMask]) -> Int64s:
    """Return the series among ``runs`` that still have a row after deletes.

    The rows of a series are read only if both its first and its last timestamp are deleted.
    """
    first: Bools = np.zeros(len(runs.series), dtype=np.bool_)
    last: Bools = np.zeros(len(runs.series), dtype=np.bool_)
    for one in masks:
        first |= one.series & one.times.overlaps(runs.first_ns, runs.first_ns)
        last |= one.series & one.times.overlaps(runs.last_ns, runs.last_ns)
    doubtful = np.flatnonzero(first & last)
    live: Bools = np.ones(len(runs.series), dtype=np.bool_)
    ends = np.cumsum(runs.lengths[doubtful])
    batch_start = 0
    while batch_start < len(doubtful):
        done = int(ends[batch_start - 1]) if batch_start else 0
        end = max(batch_start + 1, int(np.searchsorted(ends, done + _DELETION_CHECK_BATCH_ROWS, side="right")))
        chosen = doubtful[batch_start:end]
        live[chosen] = _have_rows(block, runs, masks, chosen)
        batch_start = end
    return runs.series[live]


def _have_rows(block: Block, runs: Runs, masks: Sequence[DeletionMask], chosen: Int64s) -> Bools:
    starts, lengths = runs.starts[chosen], runs.lengths[chosen]
    ranges = coalesce(starts, starts + lengths)
    rows = Rows(np.repeat(chosen, lengths), block.times(*ranges), block.versions(*ranges), {})
    hidden = deleted_rows(masks, rows)
    if hidden is None:
        return np.ones(len(chosen), dtype=np.bool_)
    visible: Bools = np.logical_or.reduceat(~hidden, np.cumsum(lengths) - lengths)
    return visible
