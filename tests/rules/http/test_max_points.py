"""``max_points`` downsamples series on the server, in every format and on every query path."""

from __future__ import annotations

import csv
import io
import json
import math
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

import msgpack
import pyarrow as pa
import pytest

from tests.live.daemons import request

if TYPE_CHECKING:
    from tests.live.daemons import Cluster, Daemon

HOSTS, ROWS = 2, 150_000
"""The rows per host, which are more than one batch holds."""
PEAK = 77_777
MESSAGE = {
    "level": "info",
    "text": "thinned to max_points=100: showing the minimum and maximum value of each time interval",
}


def value(second: int) -> float:
    return 99.5 if second == PEAK else round(math.sin(second / 5000), 3)


@pytest.fixture(scope="module")
def daemon(shared_cluster) -> Daemon:
    node = shared_cluster.add().start()
    node.query("CREATE DATABASE curves")
    for host in range(HOSTS):
        for start in range(0, ROWS, 50_000):
            lines = (f"m,host=h{host} v={value(second)} {second}" for second in range(start, start + 50_000))
            assert node.write("\n".join(lines), db="curves", precision="s", timeout_s=60).status == 204
    lines = (f"small v={value(second + PEAK - 150)} {second}" for second in range(300))
    assert node.write("\n".join(lines), db="curves", precision="s").status == 204
    return node


def ask(daemon: Daemon, statement: str, accept: str = "*/*", **parameters: str) -> bytes:
    url = daemon.url("/query", q=statement, db="curves", **{"epoch": "s", "max_points": "100", **parameters})
    answer = request("GET", url, headers={"Accept": accept}, timeout_s=60)
    assert answer.status == 200, answer.body
    return answer.body


def series_of(daemon: Daemon, statement: str, **parameters: str) -> list[Any]:
    (result,) = json.loads(ask(daemon, statement, **parameters))["results"]
    assert result["messages"] == [MESSAGE]
    assert all("partial" not in series for series in result["series"])
    return list(result["series"])


@pytest.mark.slow
@pytest.mark.parametrize(
    "statement",
    [
        "SELECT v FROM m WHERE host = 'h1'",
        "SELECT v FROM m",
        "SELECT v FROM m GROUP BY host",
        "SELECT v FROM m GROUP BY host ORDER BY time DESC",
        "SELECT v FROM (SELECT v FROM m)",
        "SELECT max(v) AS v FROM m WHERE time >= 0 AND time < 150000s GROUP BY time(7s), host",
    ],
)
def test_downsampled_series_keeps_its_peak(daemon: Daemon, statement: str) -> None:
    for series in series_of(daemon, statement):
        rows = series["values"]
        times = [row[0] for row in rows]
        assert 50 < len(rows) <= 100
        assert times == sorted(times, reverse="DESC" in statement)
        assert max(row[1] for row in rows) == 99.5
        assert min(row[1] for row in rows) == -1
        assert {times[0], times[-1]} <= {0, *range(ROWS - 7, ROWS)}
        if "time(" not in statement:
            assert all(value(time) == cell for time, cell in rows)


@pytest.mark.slow
def test_every_format_has_the_same_rows(daemon: Daemon) -> None:
    statement = "SELECT v FROM m GROUP BY host"
    rows = [row for series in series_of(daemon, statement) for row in series["values"]]
    table = csv.DictReader(io.StringIO(ask(daemon, statement, "text/csv").decode()))
    assert [[int(row["time"]), float(row["v"])] for row in table] == rows
    (result,) = msgpack.unpackb(ask(daemon, statement, "application/x-msgpack"))["results"]
    assert [row for series in result["series"] for row in series["values"]] == rows
    assert result["messages"] == [MESSAGE]
    batches = pa.ipc.open_stream(ask(daemon, statement, "application/vnd.apache.arrow.stream")).read_all()
    assert batches["v"].to_pylist() == [row[1] for row in rows]
    chunks = [
        json.loads(text)["results"][0] for text in ask(daemon, statement, chunked="true", chunk_size="30").splitlines()
    ]
    assert [row for chunk in chunks for row in chunk["series"][0]["values"]] == rows
    assert all(chunk["messages"] == [MESSAGE] and len(chunk["series"][0]["values"]) <= 30 for chunk in chunks)


@pytest.mark.slow
def test_repeated_small_queries_are_downsampled(daemon: Daemon) -> None:
    """Repeated statements use a cached plan."""
    statement = "SELECT v FROM small"
    first = ask(daemon, statement)
    rows = json.loads(first)["results"][0]["series"][0]["values"]
    assert len(rows) <= 100
    assert [150, 99.5] in rows
    form = urlencode({"q": statement, "db": "curves", "epoch": "s", "max_points": "100"}).encode()
    for _ in range(6):
        assert ask(daemon, statement) == first
        assert request("POST", daemon.url("/query"), form).body == first
        assert ask(daemon, statement, "text/csv").count(b"\n") == len(rows) + 1
        whole = ask(daemon, statement, max_points="")
        assert ask(daemon, statement, max_points="300") == whole
        assert len(json.loads(whole)["results"][0]["series"][0]["values"]) == 300


def test_downsampling_is_reported_per_statement(daemon: Daemon) -> None:
    text = "SELECT v FROM m; SHOW MEASUREMENTS; SELECT v FROM no; SELECT v FROM small; SELECT x(v) FROM m"
    results = json.loads(ask(daemon, text))["results"]
    assert [result["statement_id"] for result in results] == [0, 1, 2, 3, 4]
    assert ["messages" in result for result in results] == [True, False, False, True, False]
    assert results[1]["series"][0]["values"] == [["m"], ["small"]]
    assert "series" not in results[2]
    assert "error" in results[4]


@pytest.mark.parametrize("bad", ["0", "-1", "3", "abc", "1.5", "10001", "9" * 5000, "²"])
def test_invalid_max_points_is_rejected(daemon: Daemon, bad: str) -> None:
    url = daemon.url("/query", q="SELECT v FROM small", db="curves", max_points=bad)
    for _ in range(3):
        answer = request("GET", url)
        assert answer.status == 400
        assert answer.json["error"].startswith(f'invalid max_points "{bad[:20]}" (use a number from 4 to 10000: ')


def test_row_limit_applies_after_downsampling(cluster: Cluster) -> None:
    daemon = cluster.add(settings={"http": ["max-row-limit = 50"]}).start()
    daemon.query("CREATE DATABASE curves")
    assert daemon.write("\n".join(f"m v={n} {n}" for n in range(300)), db="curves", precision="s").status == 204
    for _ in range(4):
        for most, count, is_cut in (("40", 40, False), ("100", 50, True), ("", 50, True)):
            (result,) = json.loads(ask(daemon, "SELECT v FROM m", max_points=most))["results"]
            (series,) = result["series"]
            assert count - 10 < len(series["values"]) <= count
            assert series.get("partial", False) == is_cut
