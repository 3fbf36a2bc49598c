"""Quorum reads on a node whose metadata lacks a new shard group, before and after it notices."""

from __future__ import annotations

import contextlib
import time

import pytest

from tests.inprocess.network import RAFT
from tests.live.daemons import DATA_ONLY, META_ONLY, wait_until
from tests.live.links import DETECTION_S
from tests.rules.guarantees.statements import guarantee
from tests.rules.replication.readers import READERS, ReadFailed

QUORUM = {"consistency": "quorum"}
BARRIER = "/cluster/barrier"


def create(cluster, node, replicas, clause=""):
    node.rows(f"CREATE DATABASE d WITH REPLICATION {replicas}")
    if clause:
        node.rows(f"ALTER RETENTION POLICY autogen ON d {clause}")
    cluster.barrier()


def write(node, time_ns=None):
    line = f"m value=7 {time.time_ns() - 10**10 if time_ns is None else time_ns}"
    wait_until(lambda: node.write(line, db="d", **QUORUM).status == 204, "the write")


def with_meta_node(cluster, data_nodes):
    meta = cluster.add(settings=META_ONLY).start()
    return meta, *(cluster.add(join=[meta.meta_address], settings=DATA_ONLY).start() for _ in range(data_nodes))


def with_non_voter(cluster):
    voters = cluster.grow(3)
    return *voters, cluster.add(join=[voters[0].meta_address], settings=DATA_ONLY).start()


def show_series(node, database, options):
    return 7 * len(node.rows("SHOW SERIES", db=database, **options)), ""


@guarantee("first confirms its list of shards with the leader")
@pytest.mark.parametrize(
    ("reader", "by_policy"),
    [("influxql", False), ("sql_scan", True), ("promql", True), ("remote_read", False), ("show", True)],
)
def test_lagging_node_finds_the_new_shard(cluster, reader, by_policy):
    leader, _, lagging = cluster.grow(3)
    create(cluster, leader, 3, "READ CONSISTENCY quorum" * by_policy)
    with cluster.network.block(None, lagging, RAFT), cluster.network.block(lagging, None, RAFT, responses=True):
        write(leader)
        assert READERS.get(reader, show_series)(lagging, "d", {} if by_policy else QUORUM) == (7, "")


@pytest.mark.slow_except(replicas=[3])
@pytest.mark.parametrize(("nodes", "replicas"), [(3, 3), (4, 2)])
def test_isolated_node_fails_from_the_moment_of_the_write(cluster, nodes, replicas):
    writer, *_, isolated = cluster.grow(nodes)
    create(cluster, writer, replicas)
    with cluster.network.isolate(isolated):
        write(writer)
        for _ in range(2):
            with pytest.raises(ReadFailed, match=r"503 .*does not know.*or use consistency=one"):
                READERS["influxql"](isolated, "d", QUORUM)
            cluster.advance(DETECTION_S)
        assert READERS["influxql"](isolated, "d", {}) == (0, "")


@guarantee("Without a leader, it asks the other data nodes")
@pytest.mark.parametrize(("replicas", "dead", "status"), [(3, 1, 200), (3, 2, 503), (2, 0, 200), (2, 1, 503)])
def test_without_a_leader_every_possible_majority_must_respond(cluster, replicas, dead, status):
    meta, reader, *others = with_meta_node(cluster, 3)
    create(cluster, meta, replicas)
    for node in others[:dead]:
        node.kill()
    assert reader.get("/query", q="SELECT * FROM m", db="d", **QUORUM).status == 200
    meta.kill()
    for _ in range(2):
        assert reader.get("/query", q="SELECT * FROM m", db="d", **QUORUM).status == status
        cluster.advance(DETECTION_S)


@pytest.mark.slow_except(reader=[1], is_killed=[False])
@pytest.mark.parametrize("is_killed", [True, False])
@pytest.mark.parametrize("reader", [1, 3], ids=["voter", "non-voter"])
def test_read_that_needs_a_leader_waits_for_the_election(cluster, reader, is_killed):
    nodes = with_non_voter(cluster)
    create(cluster, nodes[0], 2)
    assert cluster.leader() is nodes[0]
    with contextlib.nullcontext(nodes[0].kill()) if is_killed else nodes[0].frozen():
        for _ in range(6):
            assert READERS["influxql"](nodes[reader], "d", QUORUM) == (0, "")
            cluster.advance(0.5)


@pytest.mark.slow
@pytest.mark.parametrize(("replicas", "status", "retries"), [(3, 200, False), (2, 503, True)])
def test_read_waits_for_an_election_only_if_it_must_and_gives_up(cluster, replicas, status, retries):
    leader, *_, reader = with_non_voter(cluster)
    create(cluster, leader, replicas)
    cluster.advance(DETECTION_S)  # A node that has just joined also sends barriers to catch up.
    leader.kill()
    cluster.network.drop(reader, None, BARRIER)
    cluster.advance(DETECTION_S)
    cluster.network.requests.clear()
    assert reader.get("/query", q="SELECT * FROM m", db="d", **QUORUM).status == status
    assert (cluster.network.count(BARRIER, source=reader) > 6) == retries


@pytest.mark.slow
def test_leader_is_asked_once_and_only_if_a_shard_group_could_be_missing(cluster):
    meta, reader, _ = with_meta_node(cluster, 2)
    create(cluster, meta, 2)
    meta.rows("CREATE RETENTION POLICY strict ON d DURATION INF REPLICATION 2 READ CONSISTENCY quorum")
    write(reader, 5)
    for statement, level, requests in (
        ("SELECT * FROM m", "one", 0),
        ("SELECT * FROM m WHERE time >= 0 AND time < 9", "quorum", 0),
        ("SELECT * FROM m; SHOW SERIES", "quorum", 1),
        ("SELECT * FROM m", "", 0),
        ("SELECT * FROM m, strict.m", "", 1),
        ("SELECT * FROM m, strict.m", "linearizable", 1),
    ):
        cluster.network.requests.clear()
        assert reader.rows(statement, db="d", consistency=level)
        assert cluster.network.count(BARRIER, source=reader) == requests


def test_only_the_retention_policy_that_needs_a_quorum_fails(cluster):
    meta, reader, other = with_meta_node(cluster, 2)
    create(cluster, meta, 2)
    meta.rows("CREATE RETENTION POLICY strict ON d DURATION INF REPLICATION 2 READ CONSISTENCY quorum")
    meta.kill()
    other.kill()
    assert [reader.get("/query", q=f"SELECT * FROM {name}", db="d").status for name in ("m", "strict.m")] == [200, 503]


def test_single_node_confirms_its_shards_without_writing_to_disk(cluster):
    (node,) = cluster.grow(1)
    create(cluster, node, 1)
    write(node)
    synced = []
    node.on_sync = synced.append
    assert [READERS["influxql"](node, "d", QUORUM) for _ in range(20)] == [(7, "")] * 20
    assert len(synced) < 20


@pytest.mark.slow
def test_continuous_query_reads_at_the_level_of_its_retention_policy(cluster):
    leader, _, third = cluster.grow(3)
    create(cluster, leader, 2)
    assert leader.write("\n".join(f"m,h={n} value=1" for n in range(9)), db="d", consistency="all").status == 204
    cluster.advance(DETECTION_S)
    third.kill()
    cluster.advance(DETECTION_S)
    assert READERS["continuous_query"](leader, "d", {}) == (9, "")
    leader.rows("ALTER RETENTION POLICY autogen ON d READ CONSISTENCY quorum")
    with pytest.raises(ReadFailed, match="quorum"):
        READERS["continuous_query"](leader, "d", {})
