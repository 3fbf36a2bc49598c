"""Repair waits for metadata, takeovers and memory, and a replica counts as clean only when it is known to be."""

import asyncio
import time

import pytest

from dsdbd.cluster.rpc.message_codec import encode
from dsdbd.cluster.shard_map import key_of
from dsdbd.errors import Overloaded, ReplicaBehind, ShardUnavailable
from dsdbd.replication.repair import messages
from dsdbd.replication.repair.progress import RepairProgress
from dsdbd.replication.takeovers import PendingTakeover
from dsdbd.storage.settings import StoreSettings
from tests.helpers.databases import data_id
from tests.live.daemons import wait_until
from tests.rules.replication.replicas import RARELY, Replicas
from tests.storage.storage_model import make_batch


def test_an_owner_with_older_metadata_serves_no_repair(cluster):
    replicas = Replicas(cluster, 1)

    async def ask(services):
        repair, index, shard = services.repair, services.node.metadata.state.index + 99, replicas.shard
        return await asyncio.gather(
            repair.digest_server.summaries(encode(messages.SummariesRequest(index, 9, [(shard, 0)]))),
            repair.digest_server.digests(encode(messages.DigestsRequest(index, shard, {}, 0))),
            repair.read_repair.answer(encode(messages.CompleteRequest(index, [shard]))),
            return_exceptions=True,
        )

    assert all("is older than on the requesting node" in str(error) for error in replicas.meta.call(ask))


def test_a_new_owner_serves_neither_reads_nor_digests_during_its_takeover(cluster):
    replicas = Replicas(cluster, 1)

    async def check(services):
        health, place = services.reader.health, services.node.shards.get(replicas.shard)
        takeovers = health.verdict._takeovers
        takeover = takeovers.by_shard[replicas.shard] = PendingTakeover(place.shard, 0, {})
        assert not health.are_read_locally([place], are_only_here=True) and services.repair.verdict.is_settled()
        takeover.overdue = True
        assert not services.repair.verdict.is_settled()
        body = encode(messages.DigestsRequest(0, replicas.shard, {}, 0))
        digests = asyncio.ensure_future(services.repair.digest_server.digests(body))
        started_s = time.monotonic()
        with pytest.raises(ShardUnavailable, match="has just become an owner"):
            await health.wait_until_caught_up([place])
        assert round(time.monotonic() - started_s, 1) == services.node.config.cluster.shard_mapper_timeout_s / 2
        assert not digests.done()
        takeovers.finish(replicas.shard)
        assert await digests and health.are_read_locally([place])

    replicas.meta.call(check)


def test_one_suspect_replica_makes_an_owner_refuse_a_read_of_several_shards(cluster):
    replicas = Replicas(cluster, 2)
    assert replicas.meta.write(f"m v=1 {10**18}", db="d", consistency="all").status == 204
    cluster.advance(1)

    async def check(services):
        repair, health, places = services.repair, services.reader.health, list(services.node.shards.all().values())
        for suspect in (repair.suspect_after_failed_write, lambda shard: repair.suspect(shards={shard})):
            assert repair.verdict.is_settled() and health.are_read_locally(places)
            await health.wait_until_caught_up(places, refuse_behind=True)
            suspect(replicas.shard)
            assert not repair.verdict.is_settled() and not health.are_read_locally(places)
            assert [health.is_read_locally(one) for one in places] == [False, True]
            with pytest.raises(ReplicaBehind):
                await health.wait_until_caught_up(places, refuse_behind=True)
            await health.wait_until_caught_up(places)
            while not repair.verdict.is_settled():
                await asyncio.sleep(0.1)

    replicas.meta.call(check)


def test_one_unrepaired_replica_makes_an_owner_refuse_a_read_after_a_crash(cluster):
    replicas = Replicas(cluster, 3, RARELY | {"cluster": ['shard-mapper-timeout = "2s"']})
    first, second, gone = replicas.owners
    assert first.write(f"m v=1 {10**18}", db="d", consistency="all").status == 204
    cluster.advance(1)
    replicas.plant([second], 1, coordinator=int(data_id(gone)))
    blocked = cluster.network.block(first, second, messages.EXPORT_PATH)
    gone.kill()
    wait_until(lambda: blocked.hits, "the repair starts")

    async def check(services):
        affected, other = services.node.shards.all().values()
        await services.reader.health.wait_until_caught_up([other], refuse_behind=True)
        with pytest.raises(ReplicaBehind):
            await services.reader.health.wait_until_caught_up([affected, other], refuse_behind=True)

    first.call(check)


def test_a_repair_waits_ten_seconds_for_memory(cluster):
    replicas = Replicas(cluster, 2)
    first, second = replicas.owners
    source = int(data_id(second))
    replicas.plant([second], 1, age_s=-20)

    async def check(services):
        place, store = services.node.shards.get(replicas.shard), services.storage.require()

        def pull():
            progress = RepairProgress.begin(place, source, services.node.data_id, 0)
            return asyncio.ensure_future(services.repair.puller.pull(place, source, messages.Range(), progress))

        # One batch waits for a slow sync, and another fills the queue behind it.
        store._commits._settings = StoreSettings(queue_max_bytes=1)
        first.on_sync = lambda _: time.sleep(11)
        for version in (1, 2):
            store.submit(key_of(place), make_batch(version, [("a", 1, {"f": 1.0})], "other"))
            await asyncio.sleep(0.01)
            first.on_sync = lambda _: None
        failing = pull()
        await asyncio.sleep(9.25)
        assert not failing.done()
        waiting = pull()
        await asyncio.sleep(0.5)
        assert isinstance(failing.exception(), Overloaded)
        assert not (await waiting).equal
        assert services.versions.last > time.time_ns(), "later writes replace the repaired row"

    first.call(check)
    assert replicas.stored(first) == [0, 1]


def test_a_restarted_owner_trusts_nothing_until_its_metadata_is_current(cluster):
    first, second, third = cluster.grow(3)
    first.rows("CREATE DATABASE d WITH REPLICATION 1")
    assert first.write("m v=1 1", db="d").status == 204
    cluster.advance(2)
    with cluster.network.drop(None, None, "raft"):
        cluster.advance(3)
        third.kill()
        third.start(wait=False)
        cluster.advance(3)
        assert not third.call(lambda services: services.repair.verdict.is_settled())
    wait_until(lambda: third.call(lambda services: services.repair.verdict.is_settled()), "the node is clean")
    assert second.call(lambda services: services.repair.settled_tombstone_version(99)) == 0


def test_shutdown_cancels_queued_digests_without_waiting_for_running_ones(cluster):
    replicas = Replicas(cluster, 1)

    async def check(services):
        server, place = services.repair.digest_server, services.node.shards.get(replicas.shard)
        with services.storage.require().shard(replicas.shard).state.lock:
            work = [
                asyncio.ensure_future(server.content(place, messages.Range(), background=background))
                for background in (True, True, False, False, False)
            ]
            await asyncio.sleep(0.01)
            server.close()
        await asyncio.wait(work)
        return [one.cancelled() for one in work]

    assert replicas.meta.call(check) == [False, True, False, False, True]
