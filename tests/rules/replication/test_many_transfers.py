"""Transfers of many shards complete together, and statements succeed while the shards move."""

import json
import time

import pytest

from dsdbd.meta.commands import BeginMoves, ShardMove
from dsdbd.replication.repair.messages import EXPORT_PATH
from dsdbd.replication.transfer import receiver
from tests.helpers.databases import data_id
from tests.live.daemons import DATA_ONLY, wait_until
from tests.live.digests import shards
from tests.rules.coordinator.test_deletes import HOUR_NS
from tests.rules.replication.replicas import RARELY, READ_PATH, Replicas, select, statistics
from tests.rules.replication.test_add_node import done


def begin(node, moves):
    node.call(lambda services: services.node.metadata.propose(BeginMoves(tuple(moves))))


@pytest.mark.slow
def test_transfers_share_metadata_changes(cluster, monkeypatch):
    monkeypatch.setattr(receiver, "_COMPLETION_S_PER_SHARD", 1.0)  # the period of a cluster with thousands of shards
    source = Replicas(cluster, 1).meta
    assert source.write("\n".join(f"m v=1 {week * 168}" for week in range(40)), db="d", precision="h").status == 204
    target = cluster.add(join=[source.meta_address], settings=RARELY | DATA_ONLY).start()
    cluster.network.delay(target, source, 0.01, "/internal/")
    assert json.loads(done(source, "drain", data_id(source), "-dry-run", "-format", "json"))["seconds"] >= 2
    states = []
    target.call(lambda services: services.node.metadata.on_change(states.append))
    begin(source, [ShardMove(one, int(data_id(target)), int(data_id(source))) for one in shards(source, "d")])
    wait_until(lambda: statistics(target, "transfer")["shards"] == 40, "all shards have moved", 60, 0.5)
    assert len({id(state.databases["d"]) for state in states}) <= 10
    assert target.rows("SELECT count(v) FROM m", db="d")[0][1] == 40


@pytest.mark.slow
def test_a_write_that_the_waiting_receiver_misses_is_fetched(cluster, monkeypatch):
    monkeypatch.setattr(receiver, "_COMPLETION_S_PER_SHARD", 1.0)
    replicas = Replicas(cluster, 1)
    source = replicas.meta
    target = cluster.add(join=[source.meta_address], settings=RARELY | DATA_ONLY).start()
    cluster.advance(2.1 - cluster.now_s % 2)
    begin(source, [ShardMove(replicas.shard, int(data_id(target)), int(data_id(source)))])
    cluster.advance(1)
    assert replicas.stored(target) == [0] and not statistics(target, "transfer")["shards"]
    replicas.plant([source], 5)
    wait_until(lambda: statistics(target, "transfer")["shards"], "the shard has moved")
    assert target.rows("SELECT count(v) FROM m", db="d")[0][1] == 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("statement", "coordinator"), [("DROP SERIES FROM m WHERE host = 'a'", 0), ("DROP MEASUREMENT n", 1)]
)
def test_a_delete_succeeds_while_its_shards_keep_moving(cluster, statement, coordinator):
    source = Replicas(cluster, 1).meta
    lines = [f"{series} v=1 {week * 168}" for week in range(60) for series in ("m", "m,host=a", "n")]
    assert source.write("\n".join(lines), db="d", precision="h").status == 204
    target = cluster.add(join=[source.meta_address], settings=RARELY | DATA_ONLY).start()
    source.on_sync = lambda _: time.sleep(0.02)
    cluster.network.delay(target, source, 0.03, "/internal/")
    begin(source, [ShardMove(one, int(data_id(target)), int(data_id(source))) for one in shards(source, "d")])
    wait_until(lambda: statistics(target, "transfer")["shards"], "the first shard has moved")
    (source, target)[coordinator].rows(statement, db="d")
    assert statistics(target, "transfer")["shards"] < 60
    assert sum(row[1] for row in target.rows("SELECT count(v) FROM m, n", db="d")) == 120
    wait_until(lambda: statistics(target, "transfer")["shards"] == 60, "all shards have moved", 120, 0.5)
    assert sum(row[1] for row in target.rows("SELECT count(v) FROM m, n", db="d")) == 120


@pytest.mark.slow
def test_a_query_succeeds_although_shards_move_during_each_request(cluster):
    source = Replicas(cluster, 1).meta
    assert source.write("\n".join(f"m v=1 {week * 168}" for week in range(40)), db="d", precision="h").status == 204
    target = cluster.add(join=[source.meta_address], settings=RARELY | DATA_ONLY).start()
    cluster.network.delay(target, source, 0.1, "/internal/files")
    slow_reads = cluster.network.delay(target, source, 0.5, READ_PATH)
    begin(source, [ShardMove(one, int(data_id(target)), int(data_id(source))) for one in shards(source, "d")])
    assert select(target, timeout_s=60) == ([week * 168 * HOUR_NS for week in range(40)], "")
    assert slow_reads.hits > 2


@pytest.mark.slow
def test_a_rename_reads_a_shard_again_if_it_has_moved(cluster):
    replicas = Replicas(cluster, 1)
    source = replicas.meta
    target, coordinator = (cluster.add(join=[source.meta_address], settings=DATA_ONLY).start() for _ in range(2))
    slow_export = cluster.network.delay(coordinator, source, 3, EXPORT_PATH)
    rename = cluster.background(lambda: coordinator.rows("ALTER MEASUREMENT m RENAME TO n", db="d"))
    wait_until(lambda: slow_export.hits, "the statement reads the shard")
    begin(source, [ShardMove(replicas.shard, int(data_id(target)), int(data_id(source)))])
    rename.result()
    assert (replicas.stored(target, "m"), replicas.stored(target, "n")) == ([], [0])
