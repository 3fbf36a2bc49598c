"""The read option ``downsampled`` on every route, compared with a database of the raw points."""

import psycopg
import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import free_port, wait_until
from tests.rules.downsampling import history
from tests.rules.downsampling.history import DAY, END, HOUR, RAW_FROM, START, is_close, result, warning

ALL = f"time >= {START}s AND time < {END}s"
STORED_ROWS = "SELECT __summary_rows_3600s__, v FROM m WHERE host = 'a'"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with InProcessCluster(tmp_path_factory.mktemp("option")) as cluster:
        first = cluster.add(pgsql_port=free_port(), settings=history.SETTINGS).start()
        nodes = [first, cluster.add(join=[first.meta_address], settings=history.SETTINGS).start()]
        for database in ("d", "raw"):
            history.create(nodes[0], database=database)
            history.write_regular(nodes[0], database)
        history.downsample(*nodes)
        wait_until(lambda: "error" not in read(first, "SELECT v FROM m LIMIT 1"), "the feature level is raised")
        yield nodes[0]


def read(node, text, option="stored"):
    return node.query(text, db="d", epoch="s", downsampled=option)["results"][0]


def points(found):
    return [(row[0], row[-1]) for row in found["series"][0]["values"]]


@pytest.mark.slow
def test_every_route_returns_the_stored_points(node):
    expected = points(result(node, STORED_ROWS))
    assert set(expected) < set(points(result(node, "SELECT v FROM m WHERE host = 'a'", "raw")))
    found = read(node, "SELECT v FROM m WHERE host = 'a'")
    assert "counts as one point" in warning(found)
    assert points(found) == expected
    values, text = [value for _, value in expected], "SELECT v FROM m WHERE host = 'a' ORDER BY time"
    assert node.get("/sql", q=text, db="d", downsampled="stored").json["rows"] == [[one] for one in values]
    for route in ("/api/v3/query_sql", "/api/v3/query_influxql"):
        assert [row["v"] for row in node.get(route, q=text, db="d", downsampled="stored").json] == values
    with psycopg.connect(host=node.host, port=node.pgsql_port, dbname="d", user="u", autocommit=True) as session:
        session.execute("SET dsdb.downsampled = stored")
        assert [row[0] for row in session.execute(text)] == values
    selector = {"query": 'm_v{host="a"}[7d]', "time": str(END), "downsampled": "stored"}
    (series,) = node.get("/prometheus/d/api/v1/query", **selector).json["data"]["result"]
    assert [(second, float(value)) for second, value in series["values"]] == expected


def test_condition_applies_to_the_stored_points(node):
    found = read(node, "SELECT v FROM m WHERE host = 'a' AND v > 20")
    assert points(found) == [one for one in points(result(node, STORED_ROWS)) if one[1] > 20]


@pytest.mark.parametrize("option", ["stored", "exact"])
def test_aggregates_of_whole_summaries_are_exact(node, option):
    text = f"SELECT count(*), mean(*), stddev(v), min(v), first(*), last(*) FROM m WHERE {ALL} GROUP BY time(1d), *"
    assert is_close(read(node, text, option), result(node, text, "raw"))
    text = "SELECT host, count(*), avg(v), max(total) FROM m GROUP BY 1 ORDER BY 1"
    assert is_close(node.get("/sql", q=text, db="d", downsampled=option).json, history.sql(node, text, "raw")[0])


@pytest.mark.parametrize(
    "text",
    [
        "SELECT sum(x) FROM (SELECT sum(total) AS x FROM m GROUP BY time(7m)) WHERE time > 0 AND time < '2024-04-05'",
        f"SELECT sum(x) FROM (SELECT non_negative_difference(total) AS x FROM m GROUP BY *) WHERE {ALL}",
        "SELECT cumulative_sum(total) FROM m WHERE host = 'a' ORDER BY time DESC",
    ],
)
def test_totals_include_the_removed_points(node, text):
    text = text.replace("time > 0", f"time > {START - DAY}s")
    assert points(read(node, text))[-1][1] == points(result(node, text, "raw"))[-1][1]


def test_short_bucket_has_the_aggregate_of_its_interval(node):
    text = (
        f"SELECT sum(total) FROM m WHERE time >= {START}s AND time < {START + 3 * HOUR}s GROUP BY time(%s) fill(none)"
    )
    found = read(node, text % "5m")
    assert warning(found)
    assert points(found)[:2] == points(result(node, text % "1h", "raw"))[:2]


@pytest.mark.parametrize(
    "text",
    [
        "SELECT sum(v) FROM (SELECT v FROM m)",
        "SELECT integral(v) FROM m",
        "SELECT count(v) FROM m WHERE v > 20",
        'SELECT mode("on") FROM m',
    ],
)
def test_aggregate_of_only_the_last_points_fails(node, text):
    assert "needs raw points" in read(node, text)["error"]


def test_sql_aggregate_of_only_the_last_points_fails(node):
    found = node.get("/sql", q="SELECT sum(sqrt(v) + 1), stddev(v) FROM m", db="d", downsampled="stored")
    assert "needs raw points" in found.json["error"]


def test_exact_fails_instead_of_estimating(node):
    assert "needs raw points" in read(node, "SELECT v FROM m", "exact")["error"]
    assert "needs raw points" in node.get("/sql", q="SELECT v FROM m", db="d", downsampled="exact").json["error"]
    found = node.get("/prometheus/d/api/v1/query", query="m_v", time=str(START + 900), downsampled="exact")
    assert "needs raw points" in found.json["error"]
    recent = f"SELECT v FROM m WHERE time >= {RAW_FROM}s GROUP BY *"
    assert read(node, recent, "exact") == result(node, recent, "raw")


@pytest.mark.parametrize("route", ["/query", "/sql", "/api/v3/query_sql", "/prometheus/d/api/v1/query"])
def test_unknown_value_is_rejected(node, route):
    response = node.get(route, q="SELECT v FROM m", query="m_v", db="d", downsampled="raw")
    assert (response.status, b"use estimates, stored or exact" in response.body) == (400, True)
