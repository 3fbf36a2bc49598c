"""Reads while owners are down: partial results on request, and how each response format marks them."""

from __future__ import annotations

import json
import urllib.parse
from typing import TYPE_CHECKING

import pytest

from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import request, wait_until

if TYPE_CHECKING:
    from tests.live.daemons import Answer

SERIES = 60


@pytest.fixture(scope="module")
def nodes(shared_cluster: InProcessCluster) -> list[Node]:
    """Start three nodes with an unreplicated and a replicated database, then kill one node."""
    found = shared_cluster.grow(3)
    found[0].query("CREATE DATABASE one WITH REPLICATION 1")
    found[0].query("CREATE DATABASE three WITH REPLICATION 3")
    lines = "\n".join(f"m,host=h{number} v=1 1" for number in range(SERIES))
    for database in ("one", "three"):
        assert found[0].write(lines, db=database, consistency="all").status == 204
    found[2].kill()
    return found


def ask(node: Node, statement: str, headers: dict[str, str] | None = None, **params: str) -> Answer:
    body = urllib.parse.urlencode({"q": statement, "db": "one", **params}).encode()
    return request("POST", node.url("/query"), body, headers=headers)


def test_unavailable_shard_fails_query_by_default(nodes: list[Node]) -> None:
    for node in nodes[:2]:
        answer = ask(node, "SELECT count(v) FROM m")
        assert (answer.status, answer.json["code"]) == (503, "shard_unavailable"), answer
        assert "X-DSDB-Partial" not in answer.headers


def test_partial_result_is_marked_and_lists_missing_shards(nodes: list[Node]) -> None:
    for node in nodes[:2]:
        answer = ask(node, "SELECT count(v) FROM m", partial="true")
        assert (answer.status, answer.headers["X-DSDB-Partial"]) == (200, "true"), answer
        (result,) = answer.json["results"]
        assert result["partial"] is True
        ((_, count),) = result["series"][0]["values"]
        assert 0 < count < SERIES
        (message,) = result["messages"]
        assert message["level"] == "warning"
        assert message["text"].startswith("partial result: 1 shard could not be read: ")
        hosts = ask(node, "SHOW TAG VALUES FROM m WITH KEY = host", partial="true")
        assert hosts.json["results"][0]["partial"] is True
        assert len(hosts.json["results"][0]["series"][0]["values"]) == count


def test_partial_result_is_marked_per_statement_in_every_format(nodes: list[Node]) -> None:
    node = nodes[0]
    both = ask(node, "SELECT count(v) FROM three..m; SELECT count(v) FROM m", partial="true")
    whole, part = both.json["results"]
    assert ("partial" in whole, "messages" in whole, part["partial"]) == (False, False, True)
    assert whole["series"][0]["values"][0][1] == SERIES
    chunks = ask(node, "SELECT v FROM m", partial="true", chunked="true")
    assert chunks.headers["X-DSDB-Partial"] == "true"
    documents = [json.loads(line) for line in chunks.body.splitlines()]
    assert all("partial result" in one["results"][0]["messages"][0]["text"] for one in documents)
    csv = ask(node, "SELECT count(v) FROM m", {"Accept": "application/csv"}, partial="true")
    assert (csv.headers["X-DSDB-Partial"], csv.body.count(b"\n")) == ("true", 2)
    packed = ask(node, "SELECT count(v) FROM m", {"Accept": "application/x-msgpack"}, partial="true")
    assert packed.headers["X-DSDB-Partial"] == "true"
    assert b"partial result" in packed.body


def test_complete_result_is_not_marked_partial(nodes: list[Node]) -> None:
    for statement in ("SELECT count(v) FROM three..m", "SHOW DATABASES", "SHOW MEASUREMENTS ON three"):
        answer = ask(nodes[1], statement, partial="true")
        assert answer.status == 200
        assert "X-DSDB-Partial" not in answer.headers
        assert "partial" not in answer.json["results"][0]


def test_select_into_does_not_store_partial_result(nodes: list[Node]) -> None:
    answer = ask(nodes[0], "SELECT v INTO three..copy FROM one..m", partial="true")
    assert (answer.status, answer.json["code"]) == (503, "shard_unavailable"), answer
    assert nodes[0].rows("SELECT * FROM copy", db="three") == []


def test_schema_statements_see_the_whole_cluster(nodes: list[Node]) -> None:
    """Each node lists everything if every shard has a live owner. Otherwise the statement fails."""
    for node in nodes[:2]:
        for statement in ("SHOW SERIES", "SHOW TAG VALUES FROM m WITH KEY = host"):
            assert len(node.rows(statement, db="three")) == SERIES
            assert ask(node, statement).status == 503
        assert node.rows("SHOW FIELD KEYS", db="three") == [["v", "float"]]


def test_a_quorum_read_needs_a_quorum(nodes: list[Node]) -> None:
    assert wait_until(
        lambda: ask(nodes[0], "SELECT count(v) FROM m", db="three", consistency="quorum").status == 200, "two of three"
    )
    answer = ask(nodes[0], "SELECT count(v) FROM m", db="three", consistency="quorum")
    assert answer.json["results"][0]["series"][0]["values"][0][1] == SERIES
    assert ask(nodes[0], "SELECT count(v) FROM m", consistency="most").status == 400
    nodes[1].kill()
    lone = ask(nodes[0], "SELECT count(v) FROM m", db="three", consistency="quorum")
    assert lone.status == 503, lone
    assert "consistency=quorum needs 2 of its 3 owners" in lone.json["error"]
    assert ask(nodes[0], "SELECT count(v) FROM m", db="three").status == 200


@pytest.mark.slow
def test_read_consistency_is_set_shown_and_cleared(cluster: InProcessCluster) -> None:
    node, create = (
        cluster.add().start(),
        "CREATE RETENTION POLICY p ON levels DURATION 1d REPLICATION 1 READ CONSISTENCY",
    )

    def optional_cells() -> list[list[str]]:
        return [row[5:] for row in node.rows("SHOW RETENTION POLICIES ON levels")]

    node.rows(f"CREATE DATABASE levels; {create} quorum; {create} quorum")
    assert "already exists" in str(node.query(f"{create} one"))
    node.rows("ALTER RETENTION POLICY p ON levels CONSISTENCY all")
    assert optional_cells() == [["", "", "", ""], ["all", "", "", "quorum"]]
    node.rows("ALTER RETENTION POLICY p ON levels READ CONSISTENCY DEFAULT")
    assert optional_cells() == [[""], ["all"]]


@pytest.mark.slow
def test_sql_reads_the_requested_retention_policy(cluster: InProcessCluster) -> None:
    node = cluster.add().start()
    node.rows("CREATE DATABASE d")
    assert node.write("m v=1 1\nm v=1 2", db="d").status == 204
    node.rows("CREATE RETENTION POLICY Other ON d DURATION INF REPLICATION 1")
    assert node.write("m v=1 1", db="d", rp="Other").status == 204
    for policy, count in (("", 2), ("autogen", 2), ("Other", 1)):
        assert node.get("/sql", q="SELECT count(*) FROM m", db="d", rp=policy).json["rows"] == [[count]]
    assert node.get("/sql", q="SELECT count(*) FROM m", db="d", rp="unknown").status == 400
