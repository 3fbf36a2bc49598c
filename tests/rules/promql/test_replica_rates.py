"""The rate of a pair is that of an uninterrupted server, whatever the window, the phase and the counters' levels."""

import pytest

from tests.reference.promql.api import labels_of
from tests.reference.promql.histograms import Histogram

OUTAGES = {"a": [(900, 915), (1200, 1300), (1800, 2700)], "b": [(3300, 3600)]}


def write_pair(node, api, value, levels=(0, -40, 40, -90_000, 90_000), **labels):
    node.rows(f"ALTER DATABASE {api.database} REPLICA LABEL replica")
    api.write(
        (
            labels_of({"__name__": "x", "case": f"{phase} {level}", "replica": replica, **labels}),
            [
                (at * 1000, value(100_000 + at + level * rank))
                for at in range(phase * rank, 4500, 15)
                if not any(start <= at < end for start, end in OUTAGES[replica])
            ],
        )
        for phase in (0, 1, 4, 7, 11, 14)
        for level in levels
        for rank, replica in enumerate("ab")
    )


def assert_constant(api, query, expected, start_s=600):
    result = api.range(query, start_s * 1000, 4_400_000, 7000)
    assert len(result.series) >= 6, result.text
    for labels, samples in result.series:
        assert [value for _, value in samples] == pytest.approx([expected] * len(range(start_s, 4401, 7)), rel=0.001), (
            query,
            labels,
        )


@pytest.mark.slow
@pytest.mark.parametrize("window", ["30s", "1m", "75s", "5m"])
def test_short_windows(node, api, window):
    write_pair(node, api, float, le="1")
    for query, expected in (("rate(x[%s])", 1), ('irate(x{le="1"}[%s])', 1), ("resets(x[%s])", 0)):
        assert_constant(api, query % window, expected)


@pytest.mark.slow
def test_native_histograms(node, api):
    write_pair(node, api, lambda count: Histogram(count, positive={1: count}))
    assert_constant(api, "histogram_count(rate(x[1m]))", 1)
    assert_constant(api, 'rate(x_bucket{le="4"}[1m])', 1)
    assert_constant(api, "histogram_quantile(0.5, rate(x_bucket[1m]))", 1.5)
    assert api.instant('rate(x_bucket{le="1.5"}[1m])', 1_230_000).warnings


@pytest.mark.slow
def test_window_that_neither_replica_covers(node, api):
    write_pair(node, api, float)
    assert_constant(api, "increase(x[1h])", 3600, 3700)
    assert_constant(api, "resets(x[1h])", 0, 3700)


def test_real_reset_during_an_outage_is_kept(node, api):
    write_pair(node, api, lambda count: float(count % 102_200), levels=(0, 40))
    assert_constant(api, "resets(x[1h])", 1, 3700)
