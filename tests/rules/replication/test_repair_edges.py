"""Repair and replica selection while shards move, disks are slow, hints are pending or several files are corrupt."""

import time

import pytest

from dsdbd.cluster.rpc.message_codec import encode
from dsdbd.errors import NotOwner, ShardUnavailable
from dsdbd.replication.repair import messages
from dsdbd.replication.repair.messages import DIGESTS_PATH, EXPORT_PATH, RECENT_WRITES_PATH, SUMMARIES_PATH
from dsdbd.replication.repair.puller import frames
from dsdbd.replication.repair.shard_sync import ShardSync
from dsdbd.replication.repair.tombstone_grace import hint_lifetime_s
from tests.helpers.databases import data_id
from tests.live.daemons import wait_until
from tests.rules.replication.replicas import NO_HINTS, OFTEN, RARELY, READ_PATH, Replicas, select, statistics
from tests.rules.replication.test_add_node import done
from tests.rules.replication.test_corrupt_files import segments, wait_for_health
from tests.rules.replication.test_repair_service import crash, is_all_clean, lost_requests, settled_version, wait_stored


def serving_owners(replicas):
    network = replicas.cluster.network
    network.requests.clear()
    for _ in range(30):
        assert not select(replicas.meta)[1]
    return [one for one in replicas.owners if network.count(READ_PATH, target=one)]


def corrupt(node):
    node.stop()
    segments(node, "d")[0].write_bytes(b"corrupt")
    node.start()


@pytest.mark.slow
def test_reads_avoid_a_paused_owner_and_an_owner_with_pending_hints(cluster):
    replicas = Replicas(cluster, 2, separate_meta=True)
    usual, other = serving_owners(replicas)
    done(replicas.meta, "pause", data_id(usual), "-for", "2s")
    assert serving_owners(replicas) == [other]
    cluster.advance(2.5)
    assert serving_owners(replicas) == [usual, other]
    lost_requests(usual)
    assert replicas.meta.write("m v=1 1", db="d", consistency="one").status == 204
    cluster.advance(1.5)
    assert serving_owners(replicas) == [other]


@pytest.mark.slow
def test_repair_waits_for_hints_until_they_stall(cluster):
    replicas = Replicas(cluster, 2, OFTEN)
    first, second = replicas.owners
    lost_requests(second)
    assert first.write("m v=1 1", db="d", consistency="one").status == 204
    cluster.advance(7)
    assert replicas.stored(second) == [0] and not is_all_clean(second)
    wait_stored(replicas, second, [0, 1], 15)


def test_read_follows_a_shard_that_moves_while_the_request_is_in_transit(cluster):
    replicas = Replicas(cluster, 1, {"cluster": ['shard-mapper-timeout = "60s"']}, separate_meta=True)
    meta, (old,) = replicas.meta, replicas.owners
    new = cluster.add(join=old.join, settings=old.settings).start()
    with cluster.network.block(meta, old, READ_PATH):
        read = cluster.background(select, meta, timeout_s=60)
        with cluster.network.block(new, old, DIGESTS_PATH):
            done(meta, "drain", data_id(old), "-detach")
            cluster.advance(3)
            assert settled_version(replicas, old) == 0, "the new replica may lack tombstones"
        done(meta, "drain", data_id(old))
    assert read.result() == ([0], "")
    body = encode(messages.CompleteRequest(0, [99, replicas.shard]))
    with pytest.raises(NotOwner):
        old.call(lambda services: services.repair.read_repair.answer(body))


@pytest.mark.slow
def test_rows_are_lost_only_if_every_other_replica_is_corrupt(cluster):
    replicas = Replicas(cluster, 3, separate_meta=True)
    first, second, intact = replicas.owners
    with cluster.network.drop(None, intact, "/internal/repair"):
        with cluster.network.drop(None, None, "/internal/repair"):
            corrupt(first)
            corrupt(second)
        cluster.advance(4)
        wait_for_health(first, "was quarantined, and repair has not restored")
        assert select(first) == ([0], "")
    wait_for_health(first, "has restored")
    assert replicas.stored(first) == [0]


def test_export_of_a_corrupt_replica_fails_only_if_it_must_be_intact(cluster):
    replicas = Replicas(cluster, 1)
    (node,) = replicas.owners

    def export(shard, **options):
        async def read(services):
            body = encode(messages.ExportRequest(0, shard, "m", b"", **options))
            pieces = services.repair.digest_server.export(body)
            try:
                return [frame async for frame in frames(pieces, "the owner")]
            finally:
                assert [piece async for piece in pieces] == []

        return node.call(read)

    assert export(replicas.shard, must_be_intact=True) == []
    corrupt(node)
    wait_for_health(node, "no intact replica")
    assert export(replicas.shard) == []
    with pytest.raises(ShardUnavailable, match="has lost points"):
        export(replicas.shard, must_be_intact=True)
    with pytest.raises(ShardUnavailable, match="not in this node's metadata"):
        export(99)

    copy = cluster.add(join=[node.meta_address], settings={"meta": ["enabled = false"]}).start()
    node.rows("ALTER RETENTION POLICY autogen ON d REPLICATION 2")
    wait_for_health(copy, "marks a copy of a replica that had a corrupt file")


def test_read_waits_until_repaired_rows_are_durable(cluster):
    replicas = Replicas(cluster, 2)
    first, second = replicas.owners
    replicas.plant([first], 1)
    second.on_sync = lambda _: time.sleep(0.3)
    assert select(second, consistency="quorum") == ([0, 1], "")


def test_interrupted_repair_keeps_its_rows_and_is_listed_as_failed(cluster):
    replicas = Replicas(cluster, 2, OFTEN)
    first, second = replicas.owners
    cluster.network.delay(first, second, 0.3, EXPORT_PATH)
    replicas.plant([second], 1, names="abcdefghim", age_s=60)
    wait_until(lambda: replicas.stored(first, "a"), "the first rows")
    second.kill()
    cluster.advance(1)
    (row,) = first.call(lambda services: services.repair.progress())
    assert row[6:8] == ("failed", 8) and second.address in row[-1]


def test_shard_sync_fetches_the_last_two_seconds_separately(cluster):
    replicas = Replicas(cluster, 2)
    first, second = replicas.owners
    number = int(data_id(second))
    replicas.plant([second], 1, age_s=2.5)
    replicas.plant([second], 2, age_s=1.5)
    for pull, expected in ((ShardSync.pull_settled, [0, 1]), (ShardSync.pull, [0, 1, 2])):
        first.call(
            lambda one, pull=pull: pull(
                ShardSync(one.node, one.versions, one.repair.puller), one.node.shards.get(replicas.shard), number
            )
        )
        assert replicas.stored(first) == expected


def test_tombstones_outlive_the_hints_of_every_node(cluster):
    (first,) = Replicas(cluster, 1, NO_HINTS).owners
    hints = {"hinted-handoff": ['max-age = "100h"', 'purge-interval = "10h"']}
    second = cluster.add(join=[first.meta_address], settings=hints).start()
    cluster.advance(2)
    assert first.call(lambda services: hint_lifetime_s(services.node)) == 0
    for node in (first, second):
        # A file of hints stays open for one hour, and the margin is another hour.
        assert node.call(lambda services: services.grace.grace_ns()) == 112 * 3600 * 10**9
        assert node.call(lambda services: services.grace.machine_grace_ns()) == pytest.approx(112 * 3600e9, abs=1e8)


@pytest.mark.slow
def test_read_after_a_crash_waits_for_half_of_its_timeout_and_then_uses_another_owner(cluster):
    replicas = Replicas(cluster, 3, RARELY | {"cluster": ['shard-mapper-timeout = "6s"']})
    first, second, gone = replicas.owners
    replicas.plant([second], 1, coordinator=int(data_id(gone)))
    cluster.network.block(first, second, EXPORT_PATH)
    gone.kill()
    wait_until(lambda: cluster.network.count(RECENT_WRITES_PATH, source=first), "the repair starts")
    read = cluster.background(select, first)
    cluster.advance(2.5)
    assert not read.done()
    assert read.result(1) == ([0, 1], "")
    assert not cluster.network.count(RECENT_WRITES_PATH, source=first, target=first)


@pytest.mark.slow
def test_returning_node_is_compared_at_once_without_making_its_peers_stale(cluster):
    replicas = Replicas(cluster, 2)
    first, second = replicas.owners
    replicas.plant([second], 1, age_s=60)
    with cluster.network.block(first, second, SUMMARIES_PATH) as blocked:
        with crash(second):
            cluster.advance(3)
        wait_until(lambda: blocked.hits, "the comparison starts", 2)
        assert is_all_clean(first)
    wait_stored(replicas, first, [0, 1], 1)


@pytest.mark.slow
def test_dropped_shard_does_not_disturb_the_comparison_of_others(cluster):
    replicas = Replicas(cluster, 2, RARELY | {"data": ['keep-dropped = "0s"']})
    first, second = replicas.owners
    first.rows("CREATE DATABASE e WITH REPLICATION 2")
    assert first.write("m v=1 0", db="e", consistency="all").status == 204
    with cluster.network.block(second, first, SUMMARIES_PATH) as blocked:
        second.kill()
        second.start()
        wait_until(lambda: blocked.hits, "the comparison starts")
        first.rows("DROP DATABASE d")
        assert not is_all_clean(second)
    cluster.advance(0.3)
    assert is_all_clean(second) and statistics(second)["compared"] == 1 and "internal error" not in second.log
