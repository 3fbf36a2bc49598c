"""Time zone buckets that are computed per interval equal the buckets that are computed for every row."""

from __future__ import annotations

import random
from datetime import datetime

import numpy as np
import pytest

from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query import time_zones
from dsdbd.query.execution.bucket_starts import split_into_buckets
from dsdbd.query.time_zones import SECOND_NS, bucket_boundaries, bucket_bounds, list_bucket_starts, uniform_offset

MINUTE_NS = 60 * SECOND_NS
DAY_NS = 1440 * MINUTE_NS
INTERVALS_NS = [minutes * MINUTE_NS for minutes in (1, 7, 30, 45, 60, 90, 120, 360, 1440, 1500, 10_080, 43_200)]
TRANSITIONS = [
    ("Europe/Berlin", "2019-03-31T01:00Z"),
    ("Europe/Berlin", "2019-10-27T01:00Z"),
    ("Australia/Lord_Howe", "2019-04-06T15:00Z"),  # back by 30 minutes
    ("Antarctica/Troll", "2019-10-27T01:00Z"),  # back by two hours
    ("America/Sao_Paulo", "2018-11-04T03:00Z"),  # midnight is skipped
    ("America/Havana", "2019-11-03T05:00Z"),  # midnight occurs twice
    ("America/St_Johns", "2006-10-29T02:31Z"),  # back from 00:01 into the previous day
    ("Pacific/Apia", "2011-12-30T10:00Z"),  # a day is skipped
    ("Pacific/Kwajalein", "1969-09-30T13:00Z"),  # back by 23 hours, before the epoch
    ("Asia/Kathmandu", "1985-12-31T18:30Z"),  # forward by 15 minutes
    ("Africa/Monrovia", "1972-01-07T00:44:30Z"),  # from an offset with seconds
    ("Africa/Cairo", "2010-09-09T22:00Z"),  # the third of four changes in a year
]
each_transition = pytest.mark.parametrize(("zone", "moment"), TRANSITIONS)


def nanoseconds(moment: str) -> int:
    return int(datetime.fromisoformat(moment).timestamp()) * SECOND_NS


def random_times(rng: random.Random, change_ns: int, interval_ns: int) -> list[int]:
    """Return sorted timestamps before, across or after a transition, many on or next to a bucket boundary."""
    center_ns = change_ns + rng.randint(-5, 5) * interval_ns // 2
    width_ns = interval_ns * rng.choice((1, 2, 6, 80)) // 2
    times = []
    for _ in range(rng.choice((1, 5, 200, 1200))):
        time_ns = center_ns + rng.randint(-width_ns, width_ns)
        step_ns = rng.choice((1, MINUTE_NS, 30 * MINUTE_NS))
        times.append(time_ns - time_ns % step_ns - rng.randint(0, 1))
    return sorted(times)


def assert_split_equals_per_row(runs: list[list[int]], interval_ns: int, offset_ns: int, zone: str) -> None:
    times = np.array([time_ns for run in runs for time_ns in run], dtype=np.int64)
    lengths = np.array([len(run) for run in runs], dtype=np.int64)
    run_of_row = np.repeat(np.arange(len(runs)), lengths)
    for ascending in (True, False):
        bucket_of_row, _ = bucket_bounds(times, interval_ns, offset_ns, zone, ascending=ascending)
        expected = np.flatnonzero(np.append(True, (np.diff(bucket_of_row) != 0) | (np.diff(run_of_row) != 0)))
        starts, run, bucket = split_into_buckets(
            times, np.cumsum(lengths) - lengths, interval_ns, offset_ns, zone, ascending=ascending
        )
        assert starts.tolist() == expected.tolist()
        assert run.tolist() == run_of_row[expected].tolist()
        assert bucket.tolist() == bucket_of_row[expected].tolist()


@pytest.mark.slow
@each_transition
def test_runs_are_split_as_by_the_per_row_calculation(zone: str, moment: str) -> None:
    change_ns = nanoseconds(moment)
    before, after = time_zones.zone_offsets(zone, np.array([change_ns - 1, change_ns]))
    assert before != after
    rng = random.Random(moment + zone)
    for interval_ns in INTERVALS_NS * 2:
        runs = [random_times(rng, change_ns, interval_ns) for _ in range(rng.choice((1, 1, 6)))]
        assert_split_equals_per_row(runs, interval_ns, rng.choice((0, rng.randrange(interval_ns))), zone)


@pytest.mark.slow
@each_transition
def test_boundaries_assign_each_time_to_its_bucket(zone: str, moment: str) -> None:
    rng = random.Random(moment + zone)
    for interval_ns in INTERVALS_NS * 4:
        times = np.array(random_times(rng, nanoseconds(moment), interval_ns))
        grid = (interval_ns, rng.choice((0, rng.randrange(interval_ns))), zone)
        ascending = rng.random() < 0.5
        first_ns, last_ns = int(times[0]), int(times[-1])
        edges, buckets = bucket_boundaries(first_ns, last_ns, *grid, ascending=ascending)
        assert edges[0] == first_ns
        assert edges[-1] <= last_ns
        assert (np.diff(edges) > 0).all()
        times = np.concatenate([times, edges, edges[1:] - 1])
        expected, _ = bucket_bounds(times, *grid, ascending=ascending)
        assert buckets[np.searchsorted(edges, times, side="right") - 1].tolist() == expected.tolist()
        if (offset_ns := uniform_offset(first_ns, last_ns, *grid)) is not None:
            assert (times - (times - offset_ns) % interval_ns).tolist() == expected.tolist()


@pytest.mark.slow
@pytest.mark.parametrize("time_ns", [MIN_TIME_NS + 3 * DAY_NS, MAX_TIME_NS - 3 * DAY_NS, MAX_TIME_NS])
def test_timestamps_near_the_limits(time_ns: int) -> None:
    times = [time_ns - minutes * MINUTE_NS for minutes in reversed(range(2100))]
    assert_split_equals_per_row([times], DAY_NS, 0, "America/New_York")


def test_sparse_rows_with_a_short_interval_do_not_list_every_interval() -> None:
    assert_split_equals_per_row([[0, nanoseconds("2100-01-01T00:00Z")]], 1000, 0, "Europe/Berlin")


def test_offsets_are_looked_up_per_interval(monkeypatch: pytest.MonkeyPatch) -> None:
    lengths = []
    look_up = time_zones.day_numbers
    monkeypatch.setattr(time_zones, "day_numbers", lambda at, *grid: lengths.append(len(at)) or look_up(at, *grid))
    times = nanoseconds("2018-12-31T23:00Z") + np.arange(365 * 144) * 10 * MINUTE_NS
    starts, _, _ = split_into_buckets(times, np.array([0]), DAY_NS, 0, "Europe/Berlin")
    assert len(starts) == 365
    assert max(lengths) < 400


@pytest.mark.parametrize("zone", ["", "Asia/Kolkata"])
def test_long_ranges_include_their_last_bucket(zone: str) -> None:
    starts = list_bucket_starts(0, 400 * DAY_NS, DAY_NS, 330 * MINUTE_NS if zone else 0, zone)
    assert starts.tolist() == [day * DAY_NS for day in range(401)]
