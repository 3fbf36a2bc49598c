"""Finds the series of one measurement in loaded shards, from its slice of each part's series table."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.storage.blocks.value_table import field_bounds, series_of
from dsdbd.storage.measurement.head_table import MAX_READER_MERGE_ROWS
from dsdbd.storage.nonblocking import check_may_read, check_may_scan, locked
from dsdbd.storage.shard.schema import ShardSchema
from dsdbd.storage.shard.state import ShardState

_SHARD_COST = 1_000
"""The cost of inspecting one shard, expressed as the number of values that can be scanned in the same time."""
_Runs = tuple[Int64s, Int64s, Int64s]
"""The series ID, first timestamp and last timestamp of each run."""


def live_series(shards: Sequence[ShardSchema], name: str) -> Bools:
    """Return a mask of the series IDs that have points. Raises OSError or WouldBlock."""
    check_may_scan(_SHARD_COST * len(shards))
    masks, numbers = [], []
    for shard in shards:
        with locked(shard.state.lock):
            has_own_rows = name in shard.state.made or shard.state.has_deletes(name)
            numbers += [] if has_own_rows else [runs[0] for runs in _among_values(shard.state, name)]
        if has_own_rows:
            check_may_read()
            masks.append(shard.live_series(name))
    found = np.concatenate(numbers) if numbers else np.empty(0, np.int64)
    live: Bools = np.zeros(max([int(found.max(initial=-1)) + 1, *map(len, masks)]), np.bool_)
    live[found] = True
    for mask in masks:
        live[: len(mask)] |= mask
    return live


def have_points(states: Sequence[ShardState], name: str, numbers: Int64s, min_ns: int, max_ns: int) -> Bools | None:
    """Return a mask of the series with a point in an inclusive time range, or None if a scan is required.

    Raises OSError or WouldBlock.
    """
    entry = states[0].catalog.entry(name)
    present: Bools = np.zeros(len(entry), np.bool_)
    undecided = present.copy()
    for state in reversed(states):
        runs = _runs(state, name)
        if runs is None:
            undecided[:] = True
        elif runs:
            check_may_scan(_SHARD_COST + sum(len(part[0]) for part in runs))
            series, first_ns, last_ns = map(np.concatenate, zip(*runs, strict=True))
            # A concurrent write may have added series.
            overlaps = (first_ns <= max_ns) & (last_ns >= min_ns) & (series < len(present))
            encloses = (first_ns < min_ns) & (last_ns > max_ns)
            present[series[overlaps & ~encloses]] = True
            undecided[series[overlaps & encloses]] = True
            if present[numbers].all():
                break
    return None if (undecided & ~present)[numbers].any() else present[numbers]


def _runs(state: ShardState, name: str) -> list[_Runs] | None:
    """Return the runs of a measurement, or None if some rows may be deleted or their series are not indexed yet."""
    with locked(state.lock):
        tables = [head.dense[name] for head in state.heads() if name in head.dense]
    for table in tables:
        table.sort_new_rows(state.lock, state.add_head_bytes, MAX_READER_MERGE_ROWS)
    if state.has_unnumbered_series(name):
        check_may_read()
        state.number_series(name)
    with locked(state.lock):
        if state.has_deletes(name) or state.has_unnumbered_series(name):
            return None
        blocks = [block for head in state.heads() if name in head.dense for block in head.dense[name].snapshot()]
        segments = state.made[name].segments if name in state.made else ()
        found = [(one.series, one.first_ns, one.last_ns) for one in (block.runs() for block in (*segments, *blocks))]
        return found + _among_values(state, name)


def _among_values(state: ShardState, name: str) -> list[_Runs]:
    """Return a measurement's runs in the parts that it shares with others. Requires the shard's lock."""
    fields, found = state.fields.numbers_of(name), []
    for file in state.shared:
        slices, bounds = filter(None, map(file.columns_of, fields)), file.bounds
        found += [(series_of(file.columns[at]), bounds.first_ns[at], bounds.last_ns[at]) for at in slices]
    for head in state.heads():
        columns, first_ns, last_ns = head.values.column_times()
        for start, stop in field_bounds(columns, fields):
            # Make copies, because the next reader updates the timestamps in place.
            found.append((series_of(columns[start:stop]), first_ns[start:stop].copy(), last_ns[start:stop].copy()))
    return found
