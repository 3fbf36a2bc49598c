"""The ranges of a delete by value cover exactly the matching points, in whatever order the rows arrive."""

from __future__ import annotations

import random

import pyarrow as pa
import pytest

from dsdbd.coordinator.writes.matching_points import MatchingPoints
from dsdbd.errors import RequestError
from dsdbd.limits import MAX_DELETED_RANGES
from dsdbd.model.predicate import matches
from dsdbd.model.series import Series

KEYS = ("host", "zone")


def batches(points: list[tuple], size: int) -> list[pa.RecordBatch]:
    found = []
    for start in range(0, len(points), size):
        times, *tags = zip(*points[start : start + size], strict=True)
        columns = [pa.array(times), *(pa.array(values, pa.string()).dictionary_encode() for values in tags)]
        found.append(pa.RecordBatch.from_arrays(columns, names=["time", *KEYS]))
    return found


@pytest.mark.parametrize("coalesce", [False, True])
@pytest.mark.parametrize("seed", range(10))
def test_ranges_cover_exactly_the_matching_points(seed: int, coalesce: bool) -> None:
    chance = random.Random(seed)
    existing = [(at, host, zone) for at in range(20) for host in ("a", "b", None) for zone in ("z", None)]
    chance.shuffle(existing)
    matching = chance.sample(existing, chance.choice([1, 60, 110, len(existing)]))
    points = MatchingPoints("m", KEYS)
    points.add(batches(matching, 7))
    if coalesce:
        points.coalesce()
        low, high = points.bounds()
        points.add_existing(batches([one for one in existing if low <= one[0] <= high], 11))
    deletions = points.deletions()

    def is_deleted(at: int, *values: str | None) -> bool:
        series = Series("m", tuple((key, value) for key, value in zip(KEYS, values, strict=True) if value))
        return any(one.min_ns <= at <= one.max_ns and matches(one.predicate, series) for one in deletions)

    assert {one for one in existing if is_deleted(*one)} == set(matching)
    if coalesce:
        assert len(deletions) == sum((at - 1, *tags) not in matching for at, *tags in matching)


def test_too_many_separate_points_are_rejected() -> None:
    existing = [(at, "a", None) for at in range(2 * MAX_DELETED_RANGES + 1)]
    points = MatchingPoints("m", KEYS)
    points.add(batches(existing[::2], 50_000))
    points.coalesce()
    points.add_existing(batches(existing, 50_000))
    with pytest.raises(RequestError, match="nothing was deleted: more than"):
        points.deletions()
