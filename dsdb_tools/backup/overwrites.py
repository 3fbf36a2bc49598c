"""Searches backed-up shards for overwritten values. Functions raise the errors of reading a backup."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from dsdbd.model.columns import Bools, Points
    from dsdbd.storage.blocks.rows import Overwritten
    from dsdbd.storage.shard.discards import Discard
    from dsdbd.storage.shard.replica import Replica


def not_in_files(replica: Replica, discards: Sequence[Discard]) -> list[Discard]:
    """Return the summaries of overwrites for which a shard's files have too few of the older values."""
    counts = [0] * len(discards)

    def count(_name: str, lost: Overwritten) -> None:
        for at, one in enumerate(discards):
            is_written = (lost.rows.version >= one.first) & (lost.rows.version <= one.last)
            counts[at] += int(lost.values[is_written & (lost.by >= one.since) & (lost.by <= one.until)].sum())

    replica.find_overwritten(count)
    return [one for one, found in zip(discards, counts, strict=True) if found < one.count]


def later_writes(replicas: Sequence[Replica], at_ns: int, ignored: Sequence[int]) -> Iterator[tuple[str, bool]]:
    """Yield each measurement with writes after ``at_ns``, and whether they went back in time in any series.

    ``replicas`` are copies of one shard. Rows with the versions in ``ignored`` do not count.
    """
    for name in sorted(replicas[-1].measurements()):
        newest: dict[bytes, int] = {}
        oldest_later: dict[bytes, int] = {}
        for points in (points for replica in replicas for points in replica.export(name, with_overwritten=True)):
            assert points.versions is not None
            for key, _, last in _time_ranges(points, points.versions <= at_ns):
                newest[key] = max(last, newest.get(key, last))
            for key, first, _ in _time_ranges(points, (points.versions > at_ns) & ~np.isin(points.versions, ignored)):
                oldest_later[key] = min(first, oldest_later.get(key, first))
        if oldest_later:
            yield name, any(key in newest and first <= newest[key] for key, first in oldest_later.items())


def _time_ranges(points: Points, rows: Bools) -> Iterator[tuple[bytes, int, int]]:
    first, last = np.full(len(points.series), MAX_TIME_NS), np.full(len(points.series), MIN_TIME_NS)
    np.minimum.at(first, points.series_index[rows], points.time_ns[rows])
    np.maximum.at(last, points.series_index[rows], points.time_ns[rows])
    return ((points.series[at], int(first[at]), int(last[at])) for at in np.flatnonzero(first <= last).tolist())
