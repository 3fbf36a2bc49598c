"""Which latencies make a node slow."""

import pytest

from dsdbd.cluster.membership.detection.slowness import RECOVERY_S, Latency, LatencyWindow, SlowNodes


@pytest.mark.parametrize(
    ("durations_s", "lag_s", "least_s"),
    [
        ([9], 0, 0),
        ([0.5, 0.5], 0, 0),
        ([0.01, 0.8, 0.9], 0, 0.8),
        ([0.8, 0.8, 0.01, 0.8], 0, 0.01),
        ([0.8, 0.8], 0.3, 0),
    ],
)
def test_only_persistent_unexplained_delays_count(durations_s, lag_s, least_s):
    window, now_s = LatencyWindow(), 0
    for duration_s in durations_s:
        window.record(now_s, now_s := now_s + duration_s, lag_s)
    assert window.latency == pytest.approx((least_s, max(durations_s)))


@pytest.mark.parametrize(
    ("syncs_s", "slow"),
    [
        ([0.8], ""),
        ([0.8, 0.01], "a"),
        ([0.09, 0.001, 0.001], ""),
        ([0.8, 0.3, 0.3], ""),
        ([0.8, 0.8, 0.01], ""),
        ([0.8, 0.8, 0.01, 0.01, 0.01], "ab"),
    ],
)
def test_a_slow_node_differs_from_most_nodes(syncs_s, slow):
    nodes = SlowNodes()
    nodes.judge({name: Latency(one, one) for name, one in zip("abcde", syncs_s, strict=False)}, {}, 0)
    assert "".join(nodes.reasons) == slow


def test_noise_elsewhere_neither_causes_nor_clears_a_verdict():
    nodes, slow, fast, noisy = SlowNodes(), Latency(0.6, 0.6), Latency(0.001, 0.001), Latency(0.001, 0.5)
    for now_s, first, second, is_slow in [
        (0, slow, noisy, False),
        (1, slow, fast, True),
        (10, slow, noisy, True),
        (11, fast, fast, True),
        (10 + RECOVERY_S, fast, fast, False),
    ]:
        nodes.judge({}, {"a": first, "b": second}, now_s)
        assert list(nodes.reasons) == ["a"] * is_slow
