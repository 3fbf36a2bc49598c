"""The selectors that return several points per bucket: ``top``, ``bottom`` and ``sample``.

The ranking of a point does not depend on its shard, so each shard's best points can be merged into the overall best.
``top`` and ``bottom`` rank by value and prefer the earlier point on a tie. ``sample`` selects the points with the
smallest hashes of series, timestamp and a seed, so every subset of the requested size is equally likely (bottom-k
sampling; Cohen and Kaplan, "Summarizing data using bottom-k sketches", 2007).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Column, Int32s, Int64s
from dsdbd.query.logical_plan import CallPlan
from dsdbd.query.tables.column_ops import decode_dictionary
from dsdbd.query.tables.sorting import run_lengths, run_starts
from dsdbd.query.tables.table import Table, sort_table

TOP_BOTTOM = frozenset({"top", "bottom"})
MULTI_POINT_SELECTORS = TOP_BOTTOM | {"sample"}
_GOLDEN_RATIO_64 = 0x9E3779B97F4A7C15
_CHUNK_KEYS = 1 << 16
_MIN_ROWS_TO_PRUNE_RUN = 64


def select_points(
    call: CallPlan,
    group: Int32s,
    bucket: Int64s,
    time: Int64s,
    series: Int32s,
    series_keys: Any,
    value: Column,
    apart: Sequence[Any],
    runs: Int64s | None = None,
) -> Int64s:
    """Return the indices of the points that a ``top``, ``bottom`` or ``sample`` call selects.

    The arrays have one entry per point, as in ``Table``. ``apart`` holds the value codes of each tag argument of the
    call; only the best point for each combination of tag values is a candidate. If the points are grouped into runs of
    one series and bucket, ``runs`` holds the first point of each run.
    """
    weight = (
        _sample_hashes(call.seed, series_keys, series, time)
        if call.function == "sample"
        else _value_weights(call, value)
    )
    selected = np.arange(len(time)) if runs is None else _candidates(call, weight, runs)
    if call.apart:
        order = selected[np.lexsort([key[selected] for key in (series, time, weight, *apart[::-1], bucket, group)])]
        selected = order[run_starts(group[order], bucket[order], *[codes[order] for codes in apart])]
    order = selected[
        np.lexsort((series[selected], time[selected], weight[selected], bucket[selected], group[selected]))
    ]
    starts = run_starts(group[order], bucket[order])
    place = np.arange(len(order)) - np.repeat(starts, run_lengths(starts, len(order)))
    return order[place < int(call.arg)]


def _candidates(call: CallPlan, weight: Any, runs: Int64s) -> Int64s:
    """Return the indices of the points that ``top``, ``bottom`` or ``sample`` could still select.

    ``runs`` holds the first point of each series and time bucket. Long runs are pruned to their best points, to save
    sorting them.
    """
    max_points = 1 if call.apart else int(call.arg)
    lengths = run_lengths(runs, len(weight))
    long = np.flatnonzero(lengths > max(_MIN_ROWS_TO_PRUNE_RUN, 4 * max_points))
    keep = np.ones(len(weight), dtype=np.bool_)
    # For long runs, finding each run's threshold is cheaper than sorting all points.
    for start, length in zip(runs[long].tolist(), lengths[long].tolist(), strict=True):
        part = weight[start : start + length]
        np.less_equal(part, np.partition(part, max_points - 1)[max_points - 1], out=keep[start : start + length])
    return np.flatnonzero(keep)


def merge(call: CallPlan, table: Table) -> Table:
    """Merge partial results of ``top``, ``bottom`` or ``sample`` by selecting again from their combined points.

    The result is sorted by group, bucket and time.
    """
    apart = [_string_codes(table.columns[f"b{place}"]) for place in range(len(call.apart))]
    value = table.columns["value"]
    rows = select_points(call, table.group, table.bucket, table.time, table.series, table.series_keys, value, apart)
    return sort_table(table.take(rows))


def sort_points(call: CallPlan, table: Table, rank: Int64s) -> Table:
    """Sort selected points by group, bucket and time, breaking ties by value with the best value first.

    ``rank`` holds the sort keys of the values and is only used for ``sample``.
    """
    weight = rank if call.function == "sample" else _value_weights(call, table.columns["value"])
    return table.take(np.lexsort((table.series, weight, table.time, table.bucket, table.group)))


def _value_weights(call: CallPlan, value: Column) -> Any:
    """Return sort keys that put the smallest value first for ``bottom``, and the largest value first for ``top``."""
    if call.function == "bottom":
        return value.values
    return ~value.values if value.values.dtype == np.int64 else -value.values


def _string_codes(column: Column) -> Any:
    """Return a dictionary code for each string in the column, with -1 for missing values."""
    texts = decode_dictionary(column).to_arrow().dictionary_encode()
    return texts.indices.fill_null(-1).to_numpy()


def _sample_hashes(seed: int, series_keys: Any, series: Int32s, time: Int64s) -> Any:
    """Return a uint64 hash of each point's series and timestamp, mixed with ``seed``."""
    series_hashes = _key_hashes(series_keys)[series]
    # The multiplications intentionally wrap around at 64 bits.
    with np.errstate(over="ignore"):
        mixed = _mix_bits(time.astype(np.uint64) ^ np.uint64(seed * _GOLDEN_RATIO_64 % (1 << 64)))
        return _mix_bits(series_hashes + mixed * np.uint64(_GOLDEN_RATIO_64))


def _mix_bits(numbers: Any) -> Any:
    """Apply the SplitMix64 finaliser (Steele, Lea, Flood: Fast splittable pseudorandom number generators, 2014)."""
    numbers = (numbers ^ (numbers >> np.uint64(30))) * np.uint64(0xBF58476D1CE4E5B9)
    numbers = (numbers ^ (numbers >> np.uint64(27))) * np.uint64(0x94D049BB133111EB)
    return numbers ^ (numbers >> np.uint64(31))


def _key_hashes(series_keys: Any) -> Any:
    """Hash each series key as the uint64 sum of its bytes, each weighted by a pseudorandom number for its offset."""
    hashes = np.zeros(len(series_keys), dtype=np.uint64)
    for start in range(0, len(series_keys), _CHUNK_KEYS):
        keys = series_keys[start : start + _CHUNK_KEYS].cast(pa.binary())
        _, offsets, data = keys.buffers()
        ends = np.frombuffer(offsets, dtype=np.int32)[keys.offset : keys.offset + len(keys) + 1].astype(np.int64)
        begins, lengths = ends[:-1], np.diff(ends)
        text = np.frombuffer(data or b"", dtype=np.uint8)[begins[0] : ends[-1]].astype(np.uint64)
        place = np.arange(len(text)) - np.repeat(begins - begins[0], lengths)
        with np.errstate(over="ignore"):
            weights = _mix_bits(
                (np.arange(int(lengths.max(initial=0)), dtype=np.uint64) + np.uint64(1)) * np.uint64(_GOLDEN_RATIO_64)
            )
            running = np.concatenate([[np.uint64(0)], np.cumsum((text + np.uint64(1)) * weights[place])])
            hashes[start : start + len(keys)] = running[ends[1:] - begins[0]] - running[begins - begins[0]]
    return hashes
