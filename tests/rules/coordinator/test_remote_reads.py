"""A query of remote shards takes one request for each owner, and returns what a local query returns."""

from __future__ import annotations

import json
import random
from collections import Counter
from typing import TYPE_CHECKING

import pytest

from dsdbd.limits import SLICE_ROWS
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import META_ONLY, request, wait_until

if TYPE_CHECKING:
    from tests.live.daemons import Answer

MANY = SLICE_ROWS + 5_000
SECOND_NS = 1_000_000_000
WINDOW = "time >= '1970-01-01T00:00:10Z' AND time < '1970-01-01T00:03:00Z'"


def lines() -> str:
    few = [
        f"cpu,host=h{host},region=r{host % 2} v={second / 7 + host},n={second}i,b={second % 2 == 0},"
        f's="t\\"{second % 3}" {second * SECOND_NS}'
        for host in range(4)
        for second in range(0, 600, 10)
    ]
    many = [f"many,host=h{number % 7} v={number} {number}" for number in range(MANY)]
    return "\n".join([*few, "mem,host=it's used=1 1", *many])


@pytest.fixture(scope="module")
def nodes(shared_cluster: InProcessCluster) -> tuple[Node, Node]:
    """The owner of all points, and a meta-only node of the same cluster."""
    owner = shared_cluster.add().start()
    other = shared_cluster.add(join=[owner.meta_address], settings=META_ONLY).start()
    owner.query("CREATE DATABASE d")
    assert owner.write(lines(), db="d").status == 204
    return owner, other


def ask(node: Node, statement: str, **params: str) -> Answer:
    return request("GET", node.url("/query", q=statement, db="d", **params), timeout_s=60)


def reads_served(node: Node) -> int:
    """Return the number of read requests that a node has received from its peers."""
    return node.network.count("/internal/read", target=node)


def requests_of(owner: Node, other: Node, statement: str, **params: str) -> int:
    before = reads_served(owner)
    answer = ask(other, statement, **params)
    assert answer.status == 200
    assert "error" not in answer.json["results"][0], answer.body
    return reads_served(owner) - before


STATEMENTS = [
    f"SELECT max(v) FROM cpu WHERE host = 'h1' AND {WINDOW} GROUP BY time(1m)",
    f"SELECT mean(v), count(n), first(s), last(b) FROM cpu WHERE {WINDOW} GROUP BY time(30s), host fill(previous)",
    "SELECT * FROM cpu WHERE region =~ /r1/ ORDER BY time DESC LIMIT 5 OFFSET 2",
    "SELECT * FROM /.*/ GROUP BY * LIMIT 1",
    "SELECT percentile(v, 90), median(n) FROM cpu GROUP BY region",
    "SELECT top(v, host, 2) FROM cpu",
    "SELECT derivative(mean(v), 1s) FROM cpu WHERE time < 200s GROUP BY time(20s)",
    "SELECT moving_average(mean(v), 3) FROM cpu WHERE time < 200s GROUP BY time(20s)",
    "SELECT count(distinct(s)) FROM cpu WHERE s != 't\"1' AND v > 3.25",
    "SELECT mean(v) FROM cpu WHERE time > now() - 1h GROUP BY time(10m)",
    "SELECT used FROM mem WHERE host = 'it\\'s'",
    "SELECT mean(v) FROM cpu WHERE time < 3m GROUP BY time(1m) tz('Europe/Berlin')",
    "SELECT sum(v) FROM many GROUP BY host",
    "SELECT v FROM many WHERE host = 'h3' LIMIT 3",
    "SELECT v FROM many",
    "SELECT max(m) FROM (SELECT mean(v) AS m FROM cpu GROUP BY host)",
    "SELECT v FROM nowhere",
    "SELECT v + s FROM cpu",
    "SELECT mean(v) FROM cpu WHERE time > '1970-01-01' AND time < 1h GROUP BY time(1u)",
    "SELECT v FROM nothing..cpu",
    "SELECT v FROM cpu LIMIT 1; SELECT used FROM mem",
]
FORMS: list[dict[str, str]] = [{}, {"epoch": "ms", "chunked": "true", "chunk_size": "7"}, {"partial": "true"}]


@pytest.mark.slow
@pytest.mark.parametrize("statement", STATEMENTS)
def test_remote_result_equals_local_result(nodes: tuple[Node, Node], statement: str) -> None:
    owner, other = nodes
    forms = FORMS[:1] if statement.endswith("FROM many") else FORMS
    # The first query requests the schema separately.
    for params in (*forms, {}, {"consistency": "quorum"}):
        expected, found = ask(owner, statement, **params), ask(other, statement, **params)
        assert (found.status, found.body) == (expected.status, expected.body)
        assert found.headers["Content-Type"] == expected.headers["Content-Type"]


def test_bound_parameters_apply_to_remote_reads(nodes: tuple[Node, Node]) -> None:
    bound = json.dumps({"host": "it's", "most": 2})
    for node in nodes:
        found = node.rows("SELECT used FROM mem WHERE host = $host LIMIT $most", db="d", params=bound)
        assert found == [["1970-01-01T00:00:00.000000001Z", 1]]


@pytest.mark.slow
@pytest.mark.parametrize("statement", [*STATEMENTS[:3], *STATEMENTS[4:9], STATEMENTS[12]])
def test_remote_query_needs_one_request(nodes: tuple[Node, Node], statement: str) -> None:
    owner, other = nodes
    assert requests_of(owner, other, statement) <= 2
    for _ in range(3):
        assert requests_of(owner, other, statement) == 1


@pytest.mark.slow
def test_a_large_result_takes_several_requests(nodes: tuple[Node, Node]) -> None:
    owner, other = nodes
    assert requests_of(owner, other, "SELECT v FROM many") > 2


@pytest.mark.slow
def test_an_outdated_schema_does_not_change_the_result(nodes: tuple[Node, Node]) -> None:
    """Each week has different fields, types and tags, so the schema from the previous query is often wrong."""
    owner, other = nodes
    rng, week_s = random.Random(33), 7 * 86_400
    statements = (
        "SELECT * FROM shifting WHERE {}",
        "SELECT count(*), last(a) FROM shifting WHERE {} GROUP BY *",
        "SELECT sum(a) FROM shifting, mem WHERE x != '1' AND {} GROUP BY time(3d)",
        "SELECT difference(max(a)) FROM shifting WHERE {} GROUP BY time(1w, 4d)",
        "SELECT a + 1, x FROM shifting WHERE {} LIMIT 2",
    )
    requests: Counter[int] = Counter()
    served = reads_served(owner)
    for step in range(40):
        week = rng.randrange(1, 7)
        value = (f"{step}", f"{step}i", f'"{step}"')[week % 3]
        line = f"shifting,{'xy'[week % 2]}={step % 2} a={value},{'bx'[week % 2 == 0]}=1 {week * week_s + step}"
        if step % 10 == 9:
            owner.query(f"DELETE FROM shifting WHERE time >= {week * week_s}s AND time < {week * week_s + 99}s", db="d")
        else:
            assert owner.write(line, db="d", precision="s").status == 204
        for statement in rng.sample(statements, 3):
            first = rng.randrange(1, 7)
            text = statement.format(f"time >= {first * week_s}s AND time < {(first + rng.choice([1, 3])) * week_s}s")
            # The other node may not know a new shard group yet.
            other.query("SHOW DATABASES", consistency="linearizable")
            assert ask(other, text).body == ask(owner, text).body, text
            before, served = served, reads_served(owner)
            requests[served - before] += 1
    assert requests[1] > 10 and requests[2] > 10


@pytest.mark.slow
def test_read_fails_over_to_other_replica_immediately(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3)
    other = cluster.add(join=[nodes[0].meta_address], settings=META_ONLY).start()
    nodes[0].query("CREATE DATABASE d WITH REPLICATION 3")
    assert nodes[0].write("m v=1 1\nm v=2 2", db="d", consistency="all").status == 204
    wait_until(lambda: b"series" in ask(other, "SELECT v FROM m").body, "the other node knows the schema")
    before = [reads_served(node) for node in nodes]
    expected = ask(other, "SELECT v FROM m").body
    assert b"series" in expected
    answered = [reads_served(node) - count for node, count in zip(nodes, before, strict=True)]
    assert sum(answered) == 1
    nodes[answered.index(1)].kill()
    for _ in range(5):
        found = ask(other, "SELECT v FROM m")
        assert (found.status, found.body) == (200, expected)
    wait_until(lambda: ask(other, "SELECT v FROM m").body == expected, "the others answer")


@pytest.mark.slow
def test_schema_changes_are_visible_immediately(nodes: tuple[Node, Node]) -> None:
    owner, other = nodes
    for turn, fields in enumerate(("a=1", "b=1", "c=1i"), 1):
        assert owner.write(f"grown {fields} {turn}", db="d").status == 204
        for _ in range(3):
            found = ask(other, "SELECT * FROM grown").json["results"][0]["series"][0]["columns"]
            assert found == ["time", "a", "b", "c"][: turn + 1]
    other.query("CREATE DATABASE brief")
    assert other.write("m v=1 1", db="brief").status == 204
    assert all(b'"series"' in ask(other, "SELECT v FROM brief..m").body for _ in range(6))
    other.query("DROP DATABASE brief")
    assert all(b"database not found" in ask(other, "SELECT v FROM brief..m").body for _ in range(2))
