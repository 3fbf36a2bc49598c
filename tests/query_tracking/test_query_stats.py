"""The totals by shape, compared with a list of all calls."""

import math
import random

import numpy as np
import pytest

from dsdbd.limits import MAX_QUERY_SHAPES
from dsdbd.query_tracking.query_stats import QueryStats
from dsdbd.query_tracking.shape_totals import merged

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("count", [1, 99, 100, 101, 5000])
def test_merged_totals_equal_those_of_all_calls(count):
    rng, now_s, calls = random.Random(count), 0.0, []
    nodes = [QueryStats(lambda offset_s=offset_s: now_s + offset_s, day=1) for offset_s in (0, 5e6, 77)]
    for number in range(count):
        call = rng.choice(nodes).begin("sql", f"SELECT {number}", "d", "ann")
        duration_s = rng.lognormvariate(-4, 2)
        now_s += duration_s
        call.end_statement(failed=number % 7 == 0)
        calls.append((now_s, duration_s))
    durations = [duration_s for _, duration_s in calls]
    for _ in range(2):  # Merging must not change the nodes' totals.
        (totals,) = merged(entry for node in nodes for entry in node.report("")).values()
        assert (totals.calls, totals.errors) == (count, math.ceil(count / 7))
        assert (totals.total_s, totals.max_s) == pytest.approx((sum(durations), max(durations)))
        assert (totals.first_s, totals.last_s) == pytest.approx((calls[0][0] - now_s, 0))
        assert totals.p99_s() == pytest.approx(np.percentile(durations, 99, method="inverted_cdf"), rel=0.05)
        assert totals.load(0) == pytest.approx(sum(took * math.exp((end - now_s) / 300) for end, took in calls) / 300)


def test_a_flood_of_shapes_keeps_the_sums_and_the_expensive_shapes():
    now_s = 0.0
    stats = QueryStats(lambda: now_s, day=1)

    def run(text, duration_s):
        stats.begin("promql", text, "d", None).end_statement(failed=False, duration_s=duration_s)

    run("costliest", 1000)
    for number in range(MAX_QUERY_SHAPES):
        run(f"old{number}", 100)
    now_s += 86_400
    run("current", 1)
    for number in range(3 * MAX_QUERY_SHAPES):
        run(f"cheap{number}", 0.001)
    found = {key[-1]: totals for key, totals in stats.report("")}
    assert len(found) <= MAX_QUERY_SHAPES and {"costliest", "current"} < set(found)
    assert sum(totals.calls for totals in found.values()) == 4 * MAX_QUERY_SHAPES + 2
