"""Finds the series and fields of a block that still have values after deletes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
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

    @staticmethod
    def union(some: Sequence[LiveContent], types: Mapping[str, FieldType]) -> LiveContent:
        """Return the content of several blocks, with only the fields in ``types``. Series may be repeated."""
        held = {field for one in some for field in one.fields.items()}
        series = np.concatenate([np.empty(0, np.int64), *(one.series for one in some)])
        return LiveContent(series, dict(field for field in types.items() if field in held))


def live_content(block: Block, runs: Runs, masks: Sequence[DeletionMask]) -> LiveContent:
    """Return the series and fields that still have values in some ascending runs of a block.

    ``masks`` must have one entry per run. A field is read only up to its first value that is not deleted. Raises
    CorruptFile or OSError.
    """
    series = live_series(block, runs, masks)
    if not len(series):
        return LiveContent(series, {})
    empty, ends = set(block.nullable_fields), np.cumsum(runs.lengths)
    for start in range(0, int(ends[-1]), _FIELD_CHECK_BATCH_ROWS):
        if not empty:
            break
        positions = np.arange(start, min(start + _FIELD_CHECK_BATCH_ROWS, int(ends[-1])))
        places = ends.searchsorted(positions, side="right")
        rows = positions + runs.starts[places] + runs.lengths[places] - ends[places]
        ranges = coalesce(rows, rows + 1)
        if (visible := _visible(block, masks, places, ranges)).any():
            valid = {key: block.column(key, *ranges).valid for key in empty}
            empty = {key for key, mask in valid.items() if mask is not None and not mask[visible].any()}
    return LiveContent(series, {key: kind for key, kind in block.fields.items() if key not in empty})


def sample_of(runs: Runs, tag_key_sets: Int32s) -> Runs:
    """Return the first and the last row of a few runs as runs. ``tag_key_sets`` identifies the tag keys of each run."""
    spread = np.linspace(0, len(runs.series) - 1, _SAMPLED_SERIES).astype(np.int64)
    chosen = np.union1d(spread, np.unique(tag_key_sets, return_index=True)[1])
    rows = np.union1d(runs.starts[chosen], runs.starts[chosen] + runs.lengths[chosen] - 1)
    at = runs.starts.searchsorted(rows, side="right") - 1
    time_ns = np.where(rows == runs.starts[at], runs.first_ns[at], runs.last_ns[at])
    return Runs(runs.series[at], rows, np.ones_like(rows), time_ns, time_ns)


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
        starts, lengths = runs.starts[chosen], runs.lengths[chosen]
        visible = _visible(block, masks, np.repeat(chosen, lengths), coalesce(starts, starts + lengths))
        live[chosen] = np.logical_or.reduceat(visible, np.cumsum(lengths) - lengths)
        batch_start = end
    return runs.series[live]


def _visible(block: Block, masks: Sequence[DeletionMask], places: Int64s, ranges: tuple[Int64s, Int64s]) -> Bools:
    """Return a mask of the rows in ``ranges`` that are not deleted. ``places`` has the run of each row."""
    if not masks:
        return np.ones(len(places), np.bool_)
    return ~deleted_rows(masks, Rows(places, block.times(*ranges), block.versions(*ranges), {}))
