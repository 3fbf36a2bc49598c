"""The time ranges that an export reads per request."""

from __future__ import annotations

from itertools import pairwise

from hypothesis import given
from hypothesis import strategies as st

from dsdb_cli.exporting.ranges import MAX_READS, TimeRange, query_ranges

WEEKS = [TimeRange(start * 7, start * 7 + 7) for start in range(100)]
ALWAYS = TimeRange(-1000, 1000)


def test_one_range_per_shard_group_unless_measurements_are_numerous() -> None:
    assert query_ranges(WEEKS, ALWAYS, MAX_READS // 100) == WEEKS
    assert query_ranges(WEEKS, ALWAYS, MAX_READS // 50)[:2] == [TimeRange(0, 14), TimeRange(14, 28)]
    assert query_ranges([], ALWAYS, 1) == []


@given(st.integers(-5, 710), st.integers(-5, 710), st.integers(1, MAX_READS * 2))
def test_ranges_cover_requested_interval_exactly_once(start: int, stop: int, measurements: int) -> None:
    ranges = query_ranges(WEEKS[::-1], TimeRange(start, stop), measurements)
    assert all(first.stop == second.start for first, second in pairwise(ranges))
    covered = set(range(ranges[0].start, ranges[-1].stop)) if ranges else set()
    assert covered == set(range(max(start, 0), min(stop, 700)))
