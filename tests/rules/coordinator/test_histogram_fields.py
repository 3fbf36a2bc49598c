"""The bucket fields of OpenTelemetry histograms can be added up, although each point stores other bounds."""

import random
from types import SimpleNamespace

import pytest

from tests.live.daemons import wait_until
from tests.rules.coordinator.test_native_histograms import MINUTE_NS, create, sql
from tests.rules.promql.test_metrics import buckets, write_otlp


@pytest.fixture(scope="module")
def node(shared_cluster):
    first, _ = shared_cluster.grow(2)
    wait_until(lambda: first.call(lambda services: services.node.metadata.state.feature_level) >= 10, "level 10")
    return first


def exponential(minute, observed, scale):
    point = {"timeUnixNano": minute * MINUTE_NS, "scale": scale, "count": len(observed), "zeroCount": observed.count(0)}
    for side, sign in (("positive", 1), ("negative", -1)):
        first, counts = buckets([sign * value for value in observed], scale)
        point[side] = {"offset": first - 1, "bucketCounts": counts}
    return point


def write(node, points, kind="exponentialHistogram", temporality=1, options=""):
    database, data = create(node, [], options), {"aggregationTemporality": temporality, "dataPoints": points}
    write_otlp(node, SimpleNamespace(database=database), {"name": "h", kind: data})
    return database


def values(node, database, statement):
    return [row[1] for row in node.rows(statement, db=database)]


@pytest.mark.slow
def test_sums_count_the_observations(node):
    choose, observed = random.Random(1), {}
    for minute in range(1, 240, 7):
        signs = choose.choices((1, 1, 1, 0, -1), k=choose.randrange(5))
        observed[minute] = [sign * choose.lognormvariate(minute / 40 - 3, 1) for sign in signs]
    database = write(node, [exponential(minute, some, choose.randrange(4)) for minute, some in observed.items()])
    stored = [name for name, _ in node.rows("SHOW FIELD KEYS", db=database) if name != "count"]
    assert len(stored) > 15
    for bound in (*stored, "1048576"):
        counts = [sum(value <= float(bound) for value in some) for some in observed.values()]
        assert values(node, database, f'SELECT "{bound}" FROM h') == counts
        assert values(node, database, f'SELECT last("{bound}") FROM h') == counts[-1:]
        assert values(node, database, f'SELECT sum("{bound}") FROM h WHERE time < 1h') == [sum(counts[:9])]
        if bound in stored[::4]:
            for column in (f'"{bound}"', f'abs("{bound}")'):
                assert sql(node, database, f"SELECT sum({column})::int FROM h") == [str(sum(counts))]


def test_bound_inside_a_coarse_bucket(node):
    points = [exponential(1, [0.7], 0), exponential(2, [1.5], -1) | {"max": 1.5}, exponential(3, [1.5, 3], -1)]
    database = write(node, points)
    assert values(node, database, 'SELECT "2", count FROM h') == [1, 1, None]
    assert values(node, database, 'SELECT last("2") FROM h') == [1]
    assert values(node, database, 'SELECT sum("4") FROM h') == [4]
    assert "lies inside a bucket" in str(node.query('SELECT sum("2") FROM h', db=database))
    assert values(node, database, 'SELECT sum("2") FROM h WHERE "2" >= 0') == [2]
    assert values(node, database, 'SELECT "4", __histogram__ FROM h') == [None, 1, 2]


@pytest.mark.parametrize(("temporality", "expected"), [(1, [1, 3, None]), (2, [1, None, None])])
def test_explicit_bounds_that_change(node, temporality, expected):
    points = [
        {"timeUnixNano": time, "count": 3, "explicitBounds": [bound], "bucketCounts": [below, 3 - below]}
        for time, bound, below in ((1, 5, 1), (2, 2, 3), (3, 2, 1))
    ]
    assert values(node, write(node, points, "histogram", temporality), 'SELECT "5", count FROM h') == expected


def test_translated_delta_histograms(node):
    points = [exponential(minute, some, 0) for minute, some in enumerate(([0.1], [3, 5], [], [90]), 1)]
    database, total = write(node, points, options="OTLP TRANSLATION PROMETHEUS"), "SELECT sum(value) FROM h_bucket"
    assert values(node, database, "SELECT value FROM h_bucket WHERE le = '4'") == [1, 1, 0, 0]
    for bound, expected in (("4", 2), ("16", 3), ("+Inf", 4)):
        assert values(node, database, f"{total} WHERE le = '{bound}' GROUP BY le") == [expected]
        assert sql(node, database, f"{total} WHERE le = '{bound}'") == [str(expected)]
        assert sql(node, database, f"SELECT sum(value) FILTER (WHERE le = '{bound}') FROM h_bucket") == [str(expected)]
        nested = f"SELECT sum(value) FROM (SELECT value FROM h_bucket GROUP BY *) WHERE le = '{bound}'"
        assert values(node, database, nested) == [expected]
    for series in node.query(f"{total} GROUP BY le", db=database)["results"][0]["series"]:
        assert series["values"][0][1] == sum(one <= float(series["tags"]["le"]) for one in (0.1, 3, 5, 90))
    assert "3 lies inside a bucket" in str(node.query(f"{total} WHERE le = '3'", db=database))
    for bound in ("16", "+Inf"):
        assert "nothing was deleted" in str(node.query(f"DELETE WHERE le = '{bound}'", db=database))
