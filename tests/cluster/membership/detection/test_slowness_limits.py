"""The exact limits from which a delay makes a node slow."""

import pytest

from dsdbd.cluster.membership.detection.slowness import Latency, LatencyWindow, SlowNodes


@pytest.mark.parametrize(
    ("durations_s", "expected"),
    [
        ([0.5, 0.5], (0, 0.5)),
        ([0.5, 1], (0.5, 1)),
        ([0.25, 0.5, 1], (0.5, 1)),
        ([1, 2], (1, 2)),
        ([0.25, 0.5, 0.75], (0.25, 0.75)),
    ],
)
def test_the_window_has_the_fewest_operations_that_span_one_and_a_half_seconds(durations_s, expected):
    window, now_s = LatencyWindow(), 1000
    for duration_s in durations_s:
        window.record(now_s, now_s := now_s + duration_s, 0)
    assert window.latency == expected


@pytest.mark.parametrize(
    ("own_s", "usual_s", "is_slow"), [(0.1, 0, True), (0.099, 0, False), (1, 0.25, True), (1, 0.26, False)]
)
def test_a_slow_sync_takes_a_tenth_of_a_second_and_four_times_the_median(own_s, usual_s, is_slow):
    nodes = SlowNodes()
    nodes.judge({"a": Latency(own_s, own_s), "b": Latency(usual_s, usual_s)}, {}, 0)
    assert ("a" in nodes.reasons) == is_slow
