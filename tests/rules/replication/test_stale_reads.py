"""Reads at the default consistency level while no reachable replica is known to be up to date."""

from __future__ import annotations

import contextlib
import http.client
import json
import shutil
import urllib.request
from collections.abc import Callable
from functools import partial
from pathlib import Path

import dsdb
import pytest

from dsdb_cli.errors import StaleResult
from dsdb_cli.exporting.catalog import read_catalog
from dsdb_cli.exporting.point_reader import read_points
from dsdb_cli.exporting.ranges import TimeRange
from dsdb_cli.exporting.stale_results import StaleResults
from dsdb_cli.server.arrow_query import ARROW
from dsdb_cli.server.client import Client
from dsdb_cli.server.endpoint import Endpoint
from dsdbd.cluster.rpc.message_codec import encode
from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from dsdbd.query import decode_schema
from tests.inprocess.cluster import InProcessCluster
from tests.inprocess.programs import run_cli
from tests.live.daemons import Daemon, request, wait_until
from tests.live.digests import signed_request
from tests.rules.cluster.test_older_copies import accept_loss
from tests.rules.guarantees.statements import guarantee

# At this rate, background repair does not finish during a test.
SETTINGS = {"meta": ["enabled = false"], "hinted-handoff": ["enabled = false"], "anti-entropy": ["max-throughput = 1"]}
WARNING = "the result may be out of date"
MEASUREMENTS = 20
WEEK_NS = 7 * 86_400 * 10**9


def write(node: Daemon, time_ns: int, level: str, extra: str = "") -> None:
    lines = "\n".join(f"m{number} v=1 {time_ns}" for number in range(MEASUREMENTS)) + extra
    wait_until(lambda: node.write(lines, db="d", consistency=level).status == 204, "the write is acknowledged")


def count_by_influxql(node: Daemon, name: str) -> tuple[int, str]:
    (result,) = node.query(f"SELECT count(v) FROM {name}", db="d")["results"]
    return result["series"][0]["values"][0][1], "".join(one["text"] for one in result.get("messages", ()))


def count_by_sql(node: Daemon, name: str) -> tuple[int, str]:
    response = request("POST", node.url("/sql", db="d"), f"SELECT v FROM {name}".encode())
    return len(response.json["rows"]), response.headers.get("X-DSDB-Warning", "")


def start_nodes(cluster: InProcessCluster, replicas: int = 3) -> list[Daemon]:
    """Return a meta node and the owners of database d. The metadata remains available while the owners are down."""
    meta = cluster.add(settings={"data": ["enabled = false"]}).start()
    owners = [cluster.add(join=[meta.meta_address], settings=SETTINGS).start() for _ in range(replicas)]
    owners[0].rows(f"CREATE DATABASE d WITH REPLICATION {replicas}")
    return [meta, *owners]


def start_stale_replica(cluster: InProcessCluster) -> list[Daemon]:
    """Return three owners. The first has one of two points of each measurement, and the other two are down."""
    _, stale, current, lost = start_nodes(cluster)
    write(stale, 1, "all")
    stale.kill()
    write(current, 2, "quorum", "\nz v=1 2")
    current.kill()
    lost.kill()
    stale.start()
    wait_until(lambda: "series" in json.dumps(stale.query("SELECT v FROM m0", db="d")), "the storage is open")
    return [stale, current, lost]


@pytest.mark.slow
def test_stale_replica_is_repaired_first_or_reported(cluster: InProcessCluster) -> None:
    stale, current, _ = start_stale_replica(cluster)
    for count in (count_by_influxql, count_by_sql):
        found, warning = count(stale, "m19")
        assert found == 1 and WARNING in warning

    current.start()

    def is_complete(count: Callable[[Daemon, str], tuple[int, str]], node: Daemon, name: str) -> bool:
        found, warning = count(node, name)
        assert found == 2 or WARNING in warning
        return not warning

    for read in ((count_by_influxql, stale, "m19"), (count_by_sql, stale, "m18"), (count_by_influxql, current, "m17")):
        wait_until(partial(is_complete, *read), "the replica is repaired", 60, pause_s=0.2)
    wait_until(lambda: ["z"] in stale.rows("SHOW MEASUREMENTS", db="d"), "the new measurement is listed", 60)


def test_stale_replica_repairs_itself_for_older_coordinator(cluster: InProcessCluster) -> None:
    stale, current, _ = start_stale_replica(cluster)
    current.start()
    shards = [row[0] for row in stale.rows("SHOW SHARDS") if row[1] == "d"]
    read = encode(ReadRequest("schema", "d", "autogen", shards, names=["z"]))

    def has_new_measurement(query_string: str) -> bool:
        return "z" in decode_schema(signed_request(stale, "POST", f"/internal/read{query_string}", read).body)

    assert not has_new_measurement("?repaired=1")
    wait_until(lambda: has_new_measurement(""), "the owner repairs its replica", 60)


@guarantee("do not display warnings")
def test_every_format_and_client_reports_a_stale_result(cluster: InProcessCluster) -> None:
    stale, *_ = start_stale_replica(cluster)
    for accept in ("text/csv", ARROW):
        for chunked in ("false", "true"):
            url = stale.url("/query", db="d", q="SELECT v FROM m0", chunked=chunked)
            assert WARNING in request("GET", url, headers={"Accept": accept}).headers["X-DSDB-Warning"]

    # The first statement sends the headers, so the second cannot add a warning.
    url = stale.url("/query", db="d", q="SHOW DATABASES; SELECT v FROM m0", chunked="true")
    with pytest.raises(http.client.IncompleteRead):
        request("GET", url, headers={"Accept": "text/csv"})

    for language in ("-execute", "-sql"):
        shell = run_cli("-host", stale.address, "-database", "d", "-format", "csv", language, "SELECT v FROM m0")
        assert WARNING in shell.stderr and WARNING not in shell.stdout

    with dsdb.connect(stale.address, database="d") as client, pytest.warns(UserWarning, match=WARNING):
        client.influxql("SELECT v FROM m0")


@pytest.mark.slow
def test_stale_replica_is_exported_only_on_request(cluster: InProcessCluster, tmp_path: Path) -> None:
    stale, *_ = start_stale_replica(cluster)
    target = tmp_path / "d.lp"
    rejected = run_cli("-host", stale.address, "export", target)
    assert rejected.returncode == 1 and "-allow-stale" in rejected.stderr and not target.exists()
    allowed = run_cli("-host", stale.address, "export", "-allow-stale", target)
    assert allowed.returncode == 0 and "may be incomplete" in allowed.stderr
    assert "m0 v=1 1\n" in target.read_text()

    # A replica can also become stale after the export has listed the measurements.
    client = Client(Endpoint(stale.host, stale.http_port))
    (policy,) = read_catalog(client, "d", "", StaleResults(are_allowed=True))["d"]
    stale_results = StaleResults(are_allowed=False)
    with pytest.raises(StaleResult):
        list(read_points(client, policy, policy.measurements[:1], TimeRange(0, 10), stale_results, pytest.fail))

    copied = run_cli("-host", cluster.add().start().address, "import", f"http://{stale.address}")
    assert copied.returncode == 1 and WARNING in copied.stderr


@pytest.mark.slow
def test_lost_disk_is_not_refilled_from_a_stale_replica_alone(cluster: InProcessCluster) -> None:
    stale, current, lost = start_stale_replica(cluster)
    for name in ("data", "wal"):
        shutil.rmtree(lost.root / name)
    accept_loss(lost)
    for node in (stale, lost):
        node.kill()
        node.settings = {**SETTINGS, "anti-entropy": [], "transfer": ['retry-interval = "100ms"']}
        node.start()
    wait_until(
        lambda: "compared with 1 of its 2 owners, but 2 are required" in lost.log,
        "the new replica waits",
        60,
        pause_s=0.2,
    )
    assert WARNING in count_by_influxql(lost, "m0")[1]

    current.start()
    wait_until(lambda: "shard copy complete" in lost.log, "the new replica is an owner", 60, pause_s=0.2)
    current.kill()
    wait_until(
        lambda: count_by_influxql(lost, "m0") == (2, ""), "the other two owners have both points", 60, pause_s=0.2
    )


@pytest.mark.slow
def test_stream_fails_if_the_majority_is_lost_after_it_has_started(cluster: InProcessCluster) -> None:
    meta, stale, current, lost = start_nodes(cluster)
    # The response is larger than the socket buffers, so the last shards are read only when the client continues.
    weeks, rows = 8, 70_000
    prefix = f'm v="{"x" * 100}" '
    for week in range(weeks):
        lines = prefix + f"\n{prefix}".join(map(str, range(week * WEEK_NS, week * WEEK_NS + rows)))
        wait_until(lambda lines=lines: current.write(lines, db="d", consistency="all").status == 204, "the write")
    stale.kill()
    last = f'm v="last" {(weeks - 1) * WEEK_NS + rows}'
    wait_until(lambda: current.write(last, db="d", consistency="quorum").status == 204, "the last write")

    with contextlib.ExitStack() as stack:
        responses = {}
        for route in ("/query", "/sql"):
            url = meta.url(route, db="d", q="SELECT v FROM m", chunked="true")
            response = responses[route] = stack.enter_context(urllib.request.urlopen(url, timeout=60))
            assert WARNING not in response.read(1000).decode() + str(response.headers), route
        stale.start()
        current.kill()
        lost.kill()
        wait_until(lambda: WARNING in json.dumps(meta.query("SELECT last(v) FROM m", db="d")), "a new query warns")
        for route, response in responses.items():
            try:
                rest = response.read()
            except http.client.IncompleteRead as aborted:
                rest = aborted.partial
            assert "cannot be read" in rest[-1000:].decode(), route
