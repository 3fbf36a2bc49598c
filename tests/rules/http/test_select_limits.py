"""The max-select limits: queries succeed up to a limit, and fail beyond it with InfluxDB's error messages."""

import pytest

from dsdbd.limits import SLICE_ROWS

SETTINGS = {"cluster": ["max-select-series = 3", "max-select-buckets = 4", "max-select-point = 20"]}
HOUR_S = 3600


@pytest.fixture(scope="module")
def node(shared_cluster):
    daemon = shared_cluster.add(settings=SETTINGS)
    daemon.start()
    assert "results" in daemon.query("CREATE DATABASE d")
    lines = [f"tank level={hour} {hour * HOUR_S}" for hour in (1, 2, 6)]
    lines += [f"pump,at=p{number} runs=1,rate=2 {second}" for number in range(4) for second in range(4)]
    assert daemon.write("\n".join(lines), db="d", precision="s").status == 204
    return daemon


def one(node, statement):
    (result,) = node.get("/query", q=statement, db="d", epoch="h").json["results"]
    return result.get("error") or [row for series in result.get("series", ()) for row in series["values"]]


# A repeated statement may take a different execution path than its first run.
@pytest.mark.parametrize("repeated", range(4))
@pytest.mark.parametrize(
    ("statement", "answer"),
    [
        ("SELECT max(level) FROM tank WHERE time < 7h GROUP BY time(1h)", [[6, 6]]),
        ("SELECT max(level) FROM tank WHERE time < 6h GROUP BY time(1h)", [[2, 2], [3, None], [4, None], [5, None]]),
        ("SELECT max(level) FROM tank WHERE time >= 1h AND time < 5h GROUP BY time(2h)", [[0, 1], [2, 2], [4, None]]),
        (
            "SELECT max(level) FROM tank WHERE time >= 1h AND time < 6h GROUP BY time(1h)",
            "max-select-buckets limit exceeded: (5/4)",
        ),
        (
            "SELECT count(runs) FROM pump WHERE time >= '1970-01-01' AND time < '1970-01-02' GROUP BY time(6h)",
            "max-select-series limit exceeded: (4/3)",
        ),
        ("SELECT count(runs) FROM pump", "max-select-series limit exceeded: (4/3)"),
        ("SELECT count(runs) FROM (SELECT runs FROM pump)", "max-select-series limit exceeded: (4/3)"),
        ("SELECT count(runs) FROM pump WHERE at != 'p0'", [[0, 12]]),
        ("SELECT count(runs), count(rate) FROM pump WHERE at != 'p0'", "max-select-point limit exceeed: (24/20)"),
    ],
)
def test_select_at_and_beyond_limits(node, statement, answer, repeated):
    assert one(node, statement) == answer, repeated


@pytest.mark.slow
def test_cluster_reports_limit_exceeded_by_later_page(cluster):
    weeks, rows = 8, SLICE_ROWS // 2
    nodes = cluster.grow(2, settings={"cluster": [f"max-select-point = {SLICE_ROWS}"]})
    nodes[0].rows("CREATE DATABASE d WITH REPLICATION 1")
    for week in range(weeks):
        lines = "\n".join(f"m,h=h{row % 20} v={row} {week * 168 * HOUR_S + row}" for row in range(rows))
        assert nodes[0].write(lines, db="d", precision="s", timeout_s=60).status == 204
    for node in nodes * 3:
        assert "max-select-point limit" in one(node, "SELECT v FROM m")
