"""Previews, mistyped time bounds and consistency levels of deletes, on three nodes."""

from __future__ import annotations

import json
import random
from collections.abc import Iterator
from http.client import IncompleteRead

import dsdb
import pytest

from dsdbd.http.server.responses import ARROW
from dsdbd.model.timestamps import format_rfc3339nano
from tests.helpers.databases import create, drop_databases
from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster, Node
from tests.inprocess.programs import run_cli
from tests.live.daemons import request, wait_until
from tests.rules.downsampling import history
from tests.rules.downsampling.history import DAY, HOUR, START, result, write

pytestmark = pytest.mark.usefixtures("eager_summaries")


@pytest.fixture(scope="module")
def nodes(shared_cluster: InProcessCluster) -> list[Node]:
    return shared_cluster.grow(3, settings=history.SETTINGS)


@pytest.fixture(autouse=True)
def emptied(nodes: list[Node]) -> Iterator[None]:
    yield
    drop_databases(nodes[0])


def points(node: Node, database: str) -> set[tuple]:
    found = result(node, "SELECT * FROM /./ GROUP BY *", database)
    assert "error" not in found
    return {
        ((one["name"], *filter(None, one.get("tags", {}).values())), row[0])
        for one in found.get("series", ())
        for row in one["values"]
    }


def preview(node: Node, statement: str, database: str) -> dict[str, list]:
    response = node.query(f"EXPLAIN {statement}", db=database, read_only="true")
    assert "error" not in str(response), (statement, response)
    return {one["name"]: one["values"] for one in response["results"][0]["series"]}


def shell(node: Node, *arguments: str) -> str:
    done = run_cli("-host", node.host, "-port", node.http_port, *arguments)
    return done.stdout + done.stderr


@pytest.mark.slow
def test_preview_equals_the_effect_of_the_delete(nodes: list[Node]) -> None:
    rng = random.Random(1)
    create(nodes, "preview", "REPLICATION 2 SHARD DURATION 1d")
    keys = [name + tags for name in "mn" for tags in ("", ",host=a", ",host=b", ",host=a,room=x")]
    for _ in range(by_profile(quick=15, full=30)):
        times = rng.sample(range(START, START + 2 * DAY, 600), 40)
        write(nodes[0], [f"{rng.choice(keys)} {rng.choice('vw')}={rng.randrange(9)} {at}" for at in times], "preview")
        tags = rng.choice(["host = 'a'", "host != 'b'", "room =~ /x/", "host = 'none'"])
        terms = rng.sample([tags, "v > 4", f"time >= {times[0]}s", f"time < {times[1]}s"], rng.randint(1, 3))
        source, condition = (
            rng.choice(["FROM m", "FROM /m|n/", "FROM m, m", ""]),
            rng.choice([" AND ", " OR "]).join(terms),
        )
        statement = f"DELETE {source} WHERE {condition}" if rng.random() < 0.8 else f"DROP SERIES {source} WHERE {tags}"
        node, before = rng.choice(nodes), points(nodes[0], "preview")
        tables = preview(node, statement, "preview")
        assert points(node, "preview") == before
        node.rows(statement, db="preview", consistency="all")
        removed = before - points(node, "preview")
        texts = sorted(format_rfc3339nano(at * 10**9) for _, at in removed) or [None]
        assert tables["total"] == [[len(removed), len(dict(removed)), texts[0], texts[-1]]], statement
        assert sum(row[2] for row in tables.get("measurements", ())) == len(removed)


@pytest.mark.slow
def test_downsampled_points_are_previewed_and_purged(nodes: list[Node]) -> None:
    node = nodes[0]
    history.create(node, 2)
    write(node, [f"m,host={host} v=1 {at}" for host in "abcdef" for at in range(START, history.END, 600)])
    statement = f"DELETE FROM m WHERE host = 'a' AND time >= {START + HOUR}s"
    raw = preview(node, statement, "d")
    history.downsample(*nodes)
    tables = preview(node, statement, "d")
    assert sum(row[2] for row in tables.pop("dropped data")) == (history.OLD_DAYS * DAY - HOUR) // 600
    assert tables == raw
    assert "part of the interval" in result(node, f"EXPLAIN {statement} + 1m")["error"]
    node.rows(statement, db="d")
    assert preview(node, statement, "d") == {"total": [[0, 0, None, None]]}
    (shards,) = (one["values"] for one in result(node, "SHOW SHARDS")["series"] if one["name"] == "d")
    node.rows(f"DROP SHARD {min(shards, key=lambda row: row[4])[0]} NOW")
    remaining = node.rows("SELECT count(v) FROM m", db="d")
    node.rows(f"UNDROP {node.rows('SHOW DROPPED')[0][0]}")
    assert node.rows("SELECT count(v) FROM m", db="d") == remaining
    history.downsample(*nodes)
    node.rows("DROP DATABASE d NOW")
    for chunked in ("false", "true"):
        assert node.get("/query", q="SHOW DROPPED", chunked=chunked).json["results"][0]["series"][0]["values"] == []


@pytest.mark.slow
def test_mistyped_time_bounds(nodes: list[Node]) -> None:
    node = nodes[0]
    create(nodes, "dates", "REPLICATION 2")
    write(node, [f"m v=1 {START}"], "dates")
    for bound in ("2031/02/03", "20310203", "2031", "1927843201"):
        for start in ("DELETE", "DELETE FROM m", "EXPLAIN DELETE FROM /m/"):
            assert "nothing was deleted" in result(node, f"{start} WHERE time > {bound}", "dates")["error"]
        for start in ("SELECT v FROM m", "SELECT v FROM m", "SHOW TAG KEYS"):
            assert "means 1970" in result(node, f"{start} WHERE time > {bound}", "dates")["messages"][0]["text"]
    assert "messages" not in result(node, f"SELECT v FROM m WHERE time > {START * 10**9}", "dates")
    for bound in ("7d", "-5m", "1927843200ms"):
        assert "nothing was deleted" in result(node, f"DELETE WHERE time > {bound}", "dates")["error"]
    url = node.url("/query", db="dates", chunked="true", q="SELECT v FROM m; DELETE WHERE time > 7d")
    with pytest.raises((IncompleteRead, ConnectionError)):
        request("POST", url, b"", {"Accept": "text/csv"})
    assert "messages" not in result(node, "SELECT v FROM m WHERE time > 7d", "dates")
    assert "nothing was written" in result(node, "SELECT v INTO n FROM m WHERE time > 2031-02-03", "dates")["error"]
    write(node, ["small v=1 0", "small v=1 1"], "dates")
    assert result(node, "DELETE FROM small WHERE time > 2000", "dates") == {"statement_id": 0}
    assert points(node, "dates") == {(("m",), START), (("small",), 0)}


@pytest.mark.slow
def test_a_delete_without_enough_owners_removes_nothing(nodes: list[Node]) -> None:
    # Each database has its options, a level that needs the stopped node, and a level that does not.
    cases = {"three": ("3", "all", "quorum"), "two": ("2", "quorum", "any"), "strict": ("3 CONSISTENCY all", "", "one")}
    for name, (options, _, _) in cases.items():
        create(nodes, name, f"REPLICATION {options}")
        write(nodes[0], [f"m,host=h{n} v=1 {START + n % 3 * 7 * DAY}" for n in range(9)], name)
    create(nodes, "former", "REPLICATION 3")
    nodes[0].rows("CREATE RETENTION POLICY p ON former DURATION INF REPLICATION 3 CONSISTENCY all")
    for policy in ("", "p"):
        assert nodes[0].write("m v=1", db="former", rp=policy).status == 204
    nodes[0].rows("DROP RETENTION POLICY p ON former")
    arguments = ("-database", "three", "-consistency", "all", "-execute")
    assert "first_time" in shell(nodes[0], *arguments, "DELETE FROM other; EXPLAIN DELETE FROM m")
    victim, _, node = sorted(nodes, key=Node.is_leader)
    victim.kill()
    try:
        assert "nothing was deleted" in shell(node, *arguments, "/* old */ delete FROM m")
        with (
            dsdb.connect(node.address, database="three") as client,
            pytest.raises(dsdb.Error, match="nothing was deleted"),
        ):
            client.influxql("DELETE FROM m", consistency="all")
        node.rows("DELETE FROM m", db="former")
        assert not points(node, "former")
        url = node.url("/query", db="strict", q="DELETE FROM m; DELETE FROM m")
        assert request("POST", url, b"", {"Accept": ARROW}).status == 503
        body = json.dumps({"start": "2000-01-01T00:00:00Z", "stop": "2100-01-01T00:00:00Z"}).encode()
        statements = ("DELETE FROM m", "DELETE WHERE v = 1", "DROP SERIES FROM m", "DROP MEASUREMENT m")
        for name, (_, strong, weak) in cases.items():
            answers = [node.get("/query", q=text, db=name, consistency=strong) for text in statements]
            answers.append(request("POST", node.url("/api/v2/delete", bucket=name, consistency=strong), body))
            for answer in answers:
                assert (answer.status, b"nothing was deleted" in answer.body) == (503, True), answer
            assert len(points(node, name)) == 9
            node.rows("DELETE FROM m WHERE host != 'h0'", db=name, consistency=weak)
    finally:
        victim.start()
    wait_until(lambda: all(len(points(victim, name)) == 1 for name in cases), "only the accepted deletes arrive")
