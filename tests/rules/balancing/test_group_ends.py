"""Ending a shard group early hides no point, whatever happens meanwhile."""

import random
import shutil
import time
from functools import partial

import pytest

from dsdb_cli.server.client import Client
from dsdb_cli.server.endpoint import Endpoint
from dsdb_cli.server.rewrites import RewriteWatch
from dsdbd import limits
from dsdbd.cluster.shard_map import key_of
from dsdbd.meta.commands import CreateShardGroups, EndShardGroup, HoldWrites, PrepareSuccessor
from dsdbd.meta.stored_metadata import CACHE_NAME
from tests.helpers.examples import by_profile
from tests.live.daemons import wait_until
from tests.live.offline.imports import run_import, take_shards
from tests.rules.balancing.growing import DAY_S, SURVEY, WEEK_S, Growing, data_id
from tests.storage.storage_model import make_batch


def grown(cluster, *offsets_s, **options):
    world = Growing(cluster, 2, "WITH REPLICATION 2", **options)
    world.write(0, *offsets_s)
    world.join()
    return world


def wait_for_successor(world, delay_s=0.2):
    fault = world.cluster.network.delay(None, None, delay_s, SURVEY)
    wait_until(lambda: all(world.policy(node).pending_end for node in world.nodes), "a successor exists", 60, 0.05)
    assert fault.hits


def wait_for_end(world, groups=2):
    wait_until(lambda: len(world.groups()) >= groups, "the group ends", 120, 0.05)


@pytest.mark.slow
def test_future_points_do_not_delay_the_redistribution_of_writes(cluster):
    world = grown(cluster, 600, DAY_S, WEEK_S + DAY_S)
    world.wait()
    assert world.replicas(world.current().shards) == [2, 2, 2]
    world.write(0, 3600)
    cluster.shift_wall_clocks(WEEK_S)
    wait_until(lambda: len(world.current().shards) == 3, "the group of the next week ends too", 120, 1)
    world.check_points()


def compare_databases(nodes, start_s):
    """Compare ``d`` with ``plain``, whose only shard cannot be distributed better, in all query languages."""
    for node in nodes:
        for statement in (
            "SELECT * FROM /.*/ GROUP BY *",
            "SELECT count(*), sum(*), first(*), last(*) FROM /.*/ GROUP BY host",
            "SELECT * FROM m0 GROUP BY host ORDER BY time DESC LIMIT 2",
            f"SELECT count(*) FROM m1 WHERE time >= {start_s}s AND time < {start_s + DAY_S}s GROUP BY time(1h)",
            "SHOW SERIES",
            "SHOW FIELD KEYS",
        ):
            assert node.rows(statement, db="d") == node.rows(statement, db="plain") != [], statement
        times = {"start": str(start_s), "end": str(start_s + DAY_S), "step": "1800"}
        for path, params in (
            ("/sql", {"q": "SELECT host, count(*), max(time) FROM m0 GROUP BY host ORDER BY host"}),
            ("/sql", {"q": "SELECT * FROM m1 ORDER BY time, host"}),
            ("/prometheus/{}/api/v1/query_range", {"query": "sum(sum_over_time(m0[1h]))", **times}),
            ("/prometheus/{}/api/v1/series", {"match[]": '{host=~".+"}', "end": str(start_s + 900)}),
        ):
            found, expected = (node.get(path.format(db), db=db, **params) for db in ("d", "plain"))
            assert found.status == 200
            key = "rows" if path == "/sql" else "data"
            assert found.json[key] == expected.json[key] != [], params


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=1, full=10)))
def test_an_ended_group_matches_a_group_that_never_ends(cluster, seed):
    world, rng = Growing(cluster, 2, "WITH REPLICATION 2"), random.Random(seed)
    world.first.rows("CREATE DATABASE plain WITH REPLICATION 2 SHARDS 1")
    start_s = int(time.time())

    def change():
        node, name, at_s = rng.choice(world.nodes), f"m{rng.randrange(2)}", start_s + 600 * rng.randrange(12)
        lines = "\n".join(
            f"m{rng.choice([0, 1, rng.randrange(20)])},host=h{rng.randrange(8)} value={rng.randrange(20)} {one_s}"
            for one_s in (int(time.time()), *(start_s + 600 * rng.randrange(12) for _ in range(20)))
        )
        condition = rng.choice(["", "", "", f"time = {at_s}s", f"value = {at_s % 19}", f"host = 'h{at_s % 7}'"])
        for db in ("d", "plain"):
            assert node.write(lines, db=db, precision="s").status == 204
            if condition:
                node.rows(f"DELETE FROM {name} WHERE {condition}", db=db)

    for groups, joining in by_profile(quick=[(2, 1)], full=[(2, 1), (3, 2)]):
        for _ in range(10):
            change()
        world.join(joining)
        wait_for_successor(world, 0.4 + seed % 3)
        cluster.network.delay(None, None, 0.3, SURVEY, responses=True)
        while len(world.groups()) < groups:
            change()
            cluster.advance(0.2)
        cluster.network.heal()
        compare_databases(world.nodes[-1:], start_s)
        world.wait()
    for _ in range(10):
        change()
    for db in ("d", "plain"):
        world.first.rows("ALTER MEASUREMENT m1 RENAME FIELD value TO w; ALTER MEASUREMENT m2 RENAME TO n", db=db)
        world.first.rows(f"DELETE FROM /m1./ WHERE time >= {start_s + 600}s", db=db)
    assert [row[1] for row in world.first.rows("SHOW SHARD GROUPS")].count("plain") == 1
    compare_databases(world.nodes[:2], start_s)


def test_a_query_that_chose_its_shards_before_the_end_finds_the_future_points(cluster):
    world = grown(cluster, 600)
    query = partial(world.nodes[2].rows, "SELECT count(v) FROM m", db="d")
    assert query()[0][1] == 60
    wait_for_successor(world)
    with cluster.network.block(world.nodes[2], None, "/internal/read") as fault:
        reading = cluster.background(query)
        wait_for_end(world)
        cluster.barrier()
        assert fault.hits and not reading.done()
    assert reading.result()[0][1] == query()[0][1] == 60


@pytest.mark.slow
def test_a_reader_that_listed_the_shards_before_the_end_is_told_so(cluster):
    world = grown(cluster, 600)
    wait_for_successor(world)
    world.first.rows("CREATE DATABASE other")
    client = Client(Endpoint(world.first.host, world.first.http_port))
    export = cluster.background(RewriteWatch(client, 0, 1 << 62, "{}").started, "d", "").result()
    wait_for_end(world)

    def kinds(since=export.marker, **scope):
        return [one["kind"] for one in world.nodes[1].get("/rewrites", since=since, **scope).json["rewrites"]]

    end = str(world.groups()[0].end_ns)
    assert kinds() == kinds(db="d", rp="autogen", measurement="m", start=end) == ["shards"]
    assert kinds(db="other") == kinds(end=end) == kinds(world.first.get("/rewrites").json["marker"]) == []
    cluster.background(export.check, "d", "").result()


@pytest.mark.slow
def test_a_delete_that_chose_its_shards_before_the_end_removes_the_copies(cluster):
    world = grown(cluster, 600)
    wait_for_successor(world)
    with cluster.network.block(world.nodes[2], None, "/internal/delete") as fault:
        cluster.advance(0.45)
        deleting = cluster.background(partial(world.nodes[2].rows, "DELETE FROM m WHERE host = 'h1'", db="d"))
        wait_for_end(world)
        assert fault.hits and not deleting.done()
    deleting.result()
    world.points = {key: value for key, value in world.points.items() if key[1] != "h1"}
    world.check_points()


@pytest.mark.slow
def test_a_future_point_that_only_one_replica_has_is_copied(cluster):
    world = grown(cluster)
    wait_for_successor(world)
    (shard,), at_ns = world.current().shards, time.time_ns() + 600 * 10**9
    (last,) = (node for node in world.nodes if data_id(node) == shard.owners[-1])

    def store(services):
        batch = make_batch(services.versions.last, [("lone", at_ns, {"f": 1.5})], "other")
        services.storage.require().submit(key_of(services.node.shards.get(shard.id)), batch)

    last.call(store)
    wait_for_end(world)
    assert world.first.rows("SELECT f FROM other", db="d", epoch="ns") == [[at_ns, 1.5]]


@pytest.mark.slow
def test_the_future_points_of_a_dropped_shard_remain_restorable(cluster):
    world = Growing(cluster, 2, "WITH REPLICATION 1")
    world.write(0, 1800)
    shards = world.current().shards
    for shard in shards:
        world.first.rows(f"DROP SHARD {shard.id}")
    world.join()
    world.wait("limited")
    assert "can still be restored" in str(world.status()["notices"])
    for shard in shards:
        world.first.rows(f"UNDROP SHARD {shard.id}")
    wait_for_end(world)
    world.check_points()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=1, full=3)))
def test_concurrent_writes_of_ever_later_points_are_all_found(cluster, seed):
    world, rng = grown(cluster), random.Random(seed)
    cluster.advance(8)
    cluster.network.delay(None, None, 0.05, SURVEY)
    cluster.network.delay(world.nodes[2], None, rng.uniform(0.3, 0.6), "/internal/shards")
    started_s = cluster.now_s

    def write(node):
        while len(world.groups()) == 1:
            assert cluster.now_s < started_s + 90
            world.write(100 * (cluster.now_s - started_s) + 1000 * (node is world.nodes[2]), node=node, hosts=2)
            time.sleep(rng.uniform(0.02, 0.1))

    cluster.map(write, world.nodes)
    cluster.network.heal()
    cluster.advance(3)
    world.check_points()


@pytest.mark.slow
def test_the_attempt_of_a_dead_leader_is_abandoned_and_repeated(cluster, monkeypatch):
    monkeypatch.setattr("dsdbd.services.dropped_cleanup._INTERVAL_S", 5.0)
    world = grown(cluster, DAY_S, voters=3)
    wait_for_successor(world)
    assert "copying any future points" in world.status()["balancing"]["message"]
    leader = world.status()["leader"]["tcp_addr"]
    (dead,) = (node for node in world.nodes if node.address == leader)
    dead.kill()
    world.write(600, node=cluster.running()[0])
    wait_until(lambda: not world.policy().pending_end, "the new leader cancels the attempt", 60)
    assert len(world.groups()) == 1
    assert not cluster.running()[0].rows("SHOW DROPPED")
    dead.start()
    world.wait()
    assert len(world.groups()) == 2
    wait_until(lambda: not dead.call(lambda services: services.node.metadata.state.dropped), "nothing is left", 120)
    world.check_points()


def test_a_cancelled_end_does_not_affect_other_databases(cluster):
    world = Growing(cluster, 2, "WITH REPLICATION 2")
    world.write(0)
    world.first.rows("CREATE DATABASE other WITH REPLICATION 2")
    assert world.first.write("m v=1", db="other").status == 204
    world.join()
    wait_for_successor(world)
    world.first.rows("DROP MEASUREMENT m", db="d")
    world.wait("limited")
    (notice,) = (one for one in world.status()["notices"] if "uneven" in one)
    assert "d.autogen" in notice
    assert [row[1] for row in world.first.rows("SHOW SHARD GROUPS")] == ["d", "other", "other"]


@pytest.mark.slow
def test_a_node_that_forgot_the_end_in_a_crash_does_not_write_to_the_old_group(cluster):
    world = grown(cluster)
    second = world.nodes[1]
    cache = second.root / "meta" / CACHE_NAME
    old = cache.read_bytes()
    wait_for_end(world)
    second.kill()
    cache.write_bytes(old)
    with cluster.network.isolate(second):
        second.start(wait=False)
        cluster.advance(15)
        response = second.write("m,host=late v=1i", db="d", consistency="one")
        assert (response.status, "may just have ended" in response.json["error"]) == (503, True)
    second.wait_ready()
    world.write(0, node=second)
    cluster.advance(5)
    world.check_points()


@pytest.mark.slow
def test_groups_that_meet_inside_an_interval_are_downsampled_and_restored(cluster, tmp_path):
    world = grown(cluster, 1, 2, 3, 60, DAY_S)
    at_ns = time.time_ns() + DAY_S * 10**9
    assert world.first.write(f"forecast v=1 {at_ns}\nwide a=1\nwide b=1 {at_ns}", db="d").status == 204
    assert world.dsdb("backup", tmp_path / "backup").returncode == 0
    world.wait()
    world.write(0, 1, 2)
    assert world.dsdb("backup", tmp_path / "backup").returncode == 0
    restored = world.dsdb("restore", "-database", "d", "-newdb", "copy", tmp_path / "backup")
    assert restored.returncode == 0, restored
    assert "its digests match the backup" in restored.stdout + restored.stderr
    world.check_points("copy")

    cluster.shift_wall_clocks(2 * WEEK_S)
    cluster.advance(3)
    world.first.rows("ALTER RETENTION POLICY autogen ON d DOWNSAMPLE TO 1h AFTER 1d")
    wait_until(lambda: all(group.downsampled_ns for group in world.groups()), "both groups are downsampled", 120)
    query = "SELECT count(v), sum(v), min(v), first(v), last(v) FROM m WHERE host = 'h1' GROUP BY time(1h) fill(none)"
    assert world.first.rows(query, db="d") == world.first.rows(query, db="copy") != []


@pytest.mark.slow
def test_an_old_directory_does_not_bring_back_the_deleted_points_of_an_ended_group(cluster, tmp_path, monkeypatch):
    world = grown(cluster, 600)
    wait_for_end(world)
    world.first.stop()
    shutil.copytree(world.first.root, tmp_path / "old")
    world.first.start()
    world.wait()
    for shard in world.groups()[1].shards:  # This leaves no tombstones, as if they had expired.
        world.first.rows(f"DROP SHARD {shard.id} NOW")
    monkeypatch.setattr(limits, "LATE_BATCH_NS", 0)
    old = tmp_path / f"old/data/d/autogen/{world.shards()[0].id}"
    assert "is missing 30 of the shard's 60 rows" in run_import(world.first, old, "-meta-dir", "none", code=1)
    run_import(world.first, old, "-force")
    assert world.first.rows("SELECT count(v) FROM m", db="d")[0][1] == 30


@pytest.mark.slow
@pytest.mark.parametrize("is_dropped", [False, True])
def test_an_import_without_metadata_takes_the_later_rows_only_from_the_successor(cluster, tmp_path, is_dropped):
    world = Growing(cluster, 1)
    world.write(0, 600)
    node, (shard,), end_ns = world.first, world.shards(), time.time_ns() + 10**9
    successor = CreateShardGroups("d", "autogen", (end_ns,))
    index = node.call(lambda services: services.node.metadata.propose(PrepareSuccessor(successor))).index
    lines = "\n".join(f"m,host={host} v={v}i {at_ns}" for (at_ns, host), v in world.points.items() if at_ns >= end_ns)
    assert node.write(lines, db="d").status == 204
    node.call(lambda services: services.node.metadata.propose(EndShardGroup(index, (shard,), successor)))
    if is_dropped:
        node.rows(f"DROP SHARD {world.shards()[1].id} NOW")
    take_shards(node, tmp_path / "data")
    words = (tmp_path / "data", "-meta-dir", "none", "-wal-dir", "none")
    output = run_import(node, *words, code=int(is_dropped))
    assert ("The cluster is missing 30 later rows" in output) == is_dropped
    assert node.rows("SELECT count(v) FROM m", db="d")[0][1] == (30 if is_dropped else 60)
    run_import(node, *words, "-force")
    world.check_points()


@pytest.mark.slow
def test_an_old_directory_with_an_abandoned_successor_is_imported_without_errors(cluster, tmp_path):
    world = Growing(cluster, 1)
    world.write(0)
    successor = CreateShardGroups("d", "autogen", (time.time_ns() + 10**9,))
    world.first.call(lambda services: services.node.metadata.propose(PrepareSuccessor(successor)))
    world.write(600)
    world.first.call(lambda services: services.node.metadata.propose(HoldWrites((("d", "autogen"),), None)))
    world.first.stop()
    shutil.copytree(world.first.root, tmp_path / "old")
    world.first.start()
    words = (tmp_path / "old", "-meta-dir", "none")
    assert "Total: 0 rows added, 90 already in the cluster" in run_import(world.first, *words)
    world.check_points()

    world.first.rows(f"DROP SHARD {world.shards()[0].id} NOW")
    world.write(0)
    assert run_import(world.first, *words, code=1).count("this cluster has dropped it") == 2
    assert world.first.rows("SELECT count(v) FROM m", db="d")[0][1] == 30


@pytest.mark.slow
def test_points_that_were_deleted_before_the_end_remain_deleted_after_a_restore(cluster, tmp_path):
    world = Growing(cluster, 2, "WITH REPLICATION 2")
    world.write(0, 600)
    assert world.dsdb("backup", tmp_path / "backup").returncode == 0
    world.first.rows("DROP SERIES WHERE host = 'h1'", db="d")
    world.points = {key: value for key, value in world.points.items() if key[1] != "h1"}
    world.join()
    wait_for_end(world)
    assert "2 of 60 rows remain deleted" in world.dsdb("restore", "-database", "d", tmp_path / "backup").stderr
    world.check_points()


def test_an_end_without_a_prepared_successor_is_applied_as_at_feature_level_6(cluster):
    world = Growing(cluster, 1)
    world.write(0)
    (group,), end_ns = world.groups(), time.time_ns() + 10**9

    async def end(services):
        propose = services.node.metadata.propose
        held = await propose(HoldWrites((("d", "autogen"),), end_ns - 1))
        await propose(EndShardGroup(held.index, group.shards, CreateShardGroups("d", "autogen", (end_ns,))))

    world.first.call(end)
    assert [(one.start_ns, one.end_ns) for one in world.groups()] == [(group.start_ns, end_ns), (end_ns, group.end_ns)]
