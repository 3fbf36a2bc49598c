"""Bounds and durations of shard groups."""

from datetime import UTC, datetime

from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.meta.state.shard_group_times import (
    DAY_NS,
    HOUR_NS,
    default_shard_group_duration,
    effective_shard_group_duration,
    shard_group_bounds,
)
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS


@settings(deadline=None)
@given(st.integers(MIN_TIME_NS, MAX_TIME_NS), st.integers(HOUR_NS, 400 * DAY_NS))
def test_bounds_contain_timestamp_and_are_contiguous(time_ns, duration_ns):
    start, end = shard_group_bounds(time_ns, duration_ns)
    assert -(2**63) <= start <= time_ns < end <= 2**63 - 1
    if start > -(2**63) and end < 2**63 - 1:
        assert end - start == duration_ns
        assert shard_group_bounds(end, duration_ns)[0] == end
        assert shard_group_bounds(start - 1, duration_ns)[1] == start


@settings(deadline=None)
@given(st.integers(-(10**18), 10**18))
def test_weeks_start_on_monday_midnight(time_ns):
    start = datetime.fromtimestamp(shard_group_bounds(time_ns, 7 * DAY_NS)[0] // 10**9, UTC)
    assert (start.weekday(), start.hour, start.minute, start.second) == (0, 0, 0, 0)


def test_group_durations():
    assert default_shard_group_duration(0) == 7 * DAY_NS
    assert default_shard_group_duration(180 * DAY_NS) == 7 * DAY_NS
    assert default_shard_group_duration(180 * DAY_NS - 1) == DAY_NS
    assert default_shard_group_duration(2 * DAY_NS) == DAY_NS
    assert default_shard_group_duration(2 * DAY_NS - 1) == HOUR_NS
    assert effective_shard_group_duration(1, 0) == HOUR_NS
    assert effective_shard_group_duration(90 * DAY_NS, 0) == 90 * DAY_NS
