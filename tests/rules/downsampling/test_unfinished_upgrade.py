"""Until every node is upgraded, the upgraded nodes read summaries by the same rule as the others."""

import contextlib
import random
from itertools import pairwise

import pytest

from tests.live.daemons import wait_until
from tests.rules.downsampling import history
from tests.rules.downsampling.history import HOUR, START, promql, result, sql

RANGE = f"time >= {START}s AND time < {START + HOUR}s"
HALVES = f"SELECT count(v) FROM m WHERE {RANGE} GROUP BY time(30m)"


@contextlib.contextmanager
def feature_level(level):
    with pytest.MonkeyPatch.context() as patch:
        for module in ("startup.member", "cluster.membership.detection.failure_detector"):
            patch.setattr(f"dsdbd.{module}.FEATURE_LEVEL", level)
        yield


def write_summary(node, field="v", count=360):
    """Write the summary that 0.3.0 stores for an hour of noise. Only the last ``count`` rows have the field."""
    rng = random.Random(1)
    values = [rng.uniform(0, 100) for _ in range(count)]
    states = {"count": f"{count}i", "sum": sum(values), "m2": sum((one - sum(values) / count) ** 2 for one in values)}
    states["fall"] = sum(max(before - after, 0) for before, after in pairwise(values))
    for name, value in (("first", values[0]), ("min", min(values)), ("max", max(values))):
        states |= {name: value, f"{name}age": f"{(count - 1 - values.index(value)) * 10**10}i"}
    fields = ",".join(f"__summary_{name}_float__{field}={value}" for name, value in states.items())
    history.create(node)
    history.write(node, [f"m {fields},__summary_rows_3600s__=360i,{field}={values[-1]} {START + 3590}"])


def counts(node):
    return [count for _, count in result(node, HALVES)["series"][0]["values"]]


@pytest.mark.slow
def test_nothing_is_estimated_while_a_node_may_run_0_3_0(cluster):
    with feature_level(3):
        node = cluster.add().start()
        write_summary(node)
        assert counts(node) == [360, 0]
        assert len(sql(node, "SELECT v FROM m")[0]["rows"]) == 1
        # PromQL has always estimated samples. The owner does not learn the length of the window.
        found = promql(node, "max_over_time(m_v[10m])", step=600, seconds=(START + 600, START + 3000))
        assert min(value for _, value in found["data"]["result"][0]["values"]) > 80
        node.stop()
    node.start()
    wait_until(lambda: counts(node) == [180, 180], "points are estimated")


@pytest.mark.slow
def test_last_is_estimated_while_a_node_may_run_0_4_0(cluster):
    def times():
        found = result(node, f"SELECT last(v) FROM m WHERE {RANGE} GROUP BY time(1m) fill(none)")
        return len(found["series"][0]["values"])

    with feature_level(10):
        node = cluster.add().start()
        write_summary(node)
        assert times() == 60
        node.stop()
    node.start()
    wait_until(lambda: times() <= 4, "only real points are returned")


@pytest.mark.parametrize(
    "text",
    [
        "SELECT first(v) FROM m WHERE time >= {}s",
        "SELECT last(v) FROM m WHERE time < {}s",
        "SELECT v FROM m WHERE time < {}s ORDER BY time DESC LIMIT 1",
    ],
)
def test_reading_inside_a_summary_is_rejected_while_a_node_may_run_0_4_0(cluster, text):
    """After an upgraded owner has reviewed a query, the read can fail over to an owner that estimates the reading."""
    with feature_level(10):
        node = cluster.add().start()
        write_summary(node)
        assert "a single reading of a field that fluctuates" in result(node, text.format(START + 1437)).get("error", "")
        assert "series" in result(node, text.format(START if "first" in text else START + HOUR))
        node.stop()
    node.start()
    wait_until(lambda: "series" in result(node, text.format(START + 1437)), "a real reading is returned")


@pytest.mark.slow
def test_fields_with_different_points_are_not_combined_while_a_node_may_run_0_4_0(cluster):
    with feature_level(10):
        node = cluster.add().start()
        write_summary(node)
        write_summary(node, "w", 100)
        assert "missing from some points" in result(node, "SELECT v + w FROM m").get("error", "")
        node.stop()
    node.start()
    wait_until(lambda: "series" in result(node, "SELECT v + w FROM m"), "the stored points are combined")
