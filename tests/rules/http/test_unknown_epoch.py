"""An unknown ``epoch`` means nanoseconds, as in InfluxDB, and the warning about it does not disturb clients."""

from __future__ import annotations

from typing import TYPE_CHECKING

import influxdb
import pytest

from dsdbd.http.server.responses import CSV, JSON, MSGPACK
from tests.live.daemons import request

if TYPE_CHECKING:
    from tests.live.daemons import Daemon


TIME_NS = 1_500_000_000_123_456_789
SELECT = "SELECT v FROM m"


@pytest.fixture(scope="module")
def node(shared_cluster) -> Daemon:
    node = shared_cluster.add().start()
    node.rows("CREATE DATABASE epochs")
    assert node.write(f"m v=1i {TIME_NS}", db="epochs").status == 204
    return node


@pytest.mark.parametrize("chunked", ["false", "true"])
def test_json_includes_warning_even_with_cached_plan(node: Daemon, chunked: str) -> None:
    options = {"chunked": chunked} if chunked == "true" else {}
    for _ in range(3):
        answer = node.get("/query", db="epochs", q=SELECT, epoch="true", **options)
        (result,) = answer.json["results"]
        assert result["series"][0]["values"] == [[TIME_NS, 1]]
        assert result["messages"] == [{"level": "warning", "text": answer.headers["X-DSDB-Warning"]}]
        assert answer.headers["X-DSDB-Warning"].startswith('invalid epoch "true"')


@pytest.mark.parametrize("accept", [CSV, MSGPACK])
def test_other_formats_have_the_warning_only_in_a_header(node: Daemon, accept: str) -> None:
    unknown, known = (
        request("GET", node.url("/query", db="epochs", q=SELECT, epoch=epoch), headers={"Accept": accept})
        for epoch in ("true", "ns")
    )
    assert unknown.body == known.body
    assert "X-DSDB-Warning" in unknown.headers and "X-DSDB-Warning" not in known.headers


@pytest.mark.parametrize(("accept", "chunked"), [(MSGPACK, False), (JSON, False), (JSON, True)])
def test_influxdb_python_client_reads_result(node: Daemon, accept: str, chunked: bool) -> None:
    with influxdb.InfluxDBClient(node.host, node.http_port, database="epochs", headers={"Accept": accept}) as client:
        found = client.query(SELECT, epoch=True, chunked=chunked)
        (result,) = found if chunked else [found]
        assert list(result.get_points()) == [{"time": TIME_NS, "v": 1}]


def test_sql_rejects_an_unknown_epoch(node: Daemon) -> None:
    answer = node.get("/sql", q="SELECT 1", epoch="true")
    assert answer.status == 400
    assert answer.json["error"].startswith('invalid epoch "true"')
