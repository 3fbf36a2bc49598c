"""Transfers of many shards complete together, and lose neither writes nor deletes."""

import json
import time

import pytest

from dsdbd.meta.commands import BeginMoves, ShardMove
from dsdbd.replication.transfer import receiver
from tests.helpers.databases import data_id
from tests.live.daemons import DATA_ONLY, wait_until
from tests.live.digests import shards
from tests.rules.replication.replicas import RARELY, Replicas, statistics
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
