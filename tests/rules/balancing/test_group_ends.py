"""Ending a shard group early hides no point, whatever happens meanwhile."""

import random
import time

import pytest

from dsdbd.meta.stored_metadata import CACHE_NAME
from tests.live.daemons import wait_until
from tests.rules.balancing.growing import DAY_S, SURVEY, WEEK_S, Growing


def grown(cluster, *offsets_s, **options):
    world = Growing(cluster, 2, "WITH REPLICATION 2", **options)
    world.write(0, *offsets_s)
    world.join()
    return world


def wait_for_hold(world):
    fault = world.cluster.network.delay(None, None, 0.2, SURVEY)
    wait_until(lambda: all(world.policy(node).pending_end for node in world.nodes), "writes are held", 60, 0.05)
    assert fault.hits


def test_a_group_ends_after_its_future_points_until_they_are_deleted(cluster):
    world = grown(cluster, DAY_S)
    world.wait("limited")
    newest_ns = max(world.points)[0]
    assert 0 < world.current().end_ns - newest_ns <= 10**9
    assert "has points with timestamps up to that time" in str(world.status()["notices"])
    world.check_points()

    world.first.rows(f"DELETE FROM m WHERE time = {newest_ns}", db="d")
    world.points = {key: value for key, value in world.points.items() if key[0] != newest_ns}
    world.wait()
    assert world.replicas(world.current().shards) == [2, 2, 2]
    world.write(0, 3600, 2 * DAY_S)
    world.check_points()


def test_the_future_points_of_a_dropped_shard_remain_restorable(cluster):
    world = Growing(cluster, 2, "WITH REPLICATION 1")
    world.write(0, 1800)
    shards = world.current().shards
    for shard in shards:
        world.first.rows(f"DROP SHARD {shard.id}")
    world.join()
    wait_until(lambda: len(world.groups()) > 1, "the group ends", 60)
    for shard in shards:
        world.first.rows(f"UNDROP SHARD {shard.id}")
    world.check_points()


@pytest.mark.parametrize("seed", range(3))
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


def test_a_write_cancels_the_attempt_of_a_dead_leader(cluster):
    world = grown(cluster, voters=3)
    wait_for_hold(world)
    leader = world.status()["leader"]["tcp_addr"]
    (dead,) = (node for node in world.nodes if node.address == leader)
    dead.kill()
    world.write(600, node=cluster.running()[0])
    assert (world.policy().pending_end, len(world.groups())) == (None, 1)
    dead.start()
    world.wait("limited")
    world.check_points()


def test_a_cancelled_end_does_not_affect_other_databases(cluster):
    world = Growing(cluster, 2, "WITH REPLICATION 2")
    world.write(0)
    world.first.rows("CREATE DATABASE other WITH REPLICATION 2")
    assert world.first.write("m v=1", db="other").status == 204
    world.join()
    wait_for_hold(world)
    world.first.rows("DROP MEASUREMENT m", db="d")
    world.wait("limited")
    (notice,) = (one for one in world.status()["notices"] if "uneven" in one)
    assert "d.autogen" in notice
    assert [row[1] for row in world.first.rows("SHOW SHARD GROUPS")] == ["d", "other", "other"]


def test_a_node_that_forgot_the_end_in_a_crash_does_not_write_to_the_old_group(cluster):
    world = grown(cluster)
    second = world.nodes[1]
    cache = second.root / "meta" / CACHE_NAME
    old = cache.read_bytes()
    wait_until(lambda: len(world.groups()) > 1, "the group ends", 60)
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


def test_groups_that_meet_inside_an_interval_are_downsampled_and_restored(cluster, tmp_path):
    world = grown(cluster, 1, 2, 3)
    assert world.dsdb("backup", tmp_path / "backup").returncode == 0
    world.wait()
    world.write(0, 1, 2)
    assert world.dsdb("backup", tmp_path / "backup").returncode == 0
    restored = world.dsdb("restore", "-database", "d", "-newdb", "copy", tmp_path / "backup")
    assert restored.returncode == 0, restored
    world.check_points("copy")

    cluster.shift_wall_clocks(2 * WEEK_S)
    cluster.advance(3)
    world.first.rows("ALTER RETENTION POLICY autogen ON d DOWNSAMPLE TO 1h AFTER 1d")
    wait_until(lambda: all(group.downsampled_ns for group in world.groups()), "both groups are downsampled", 120)
    query = "SELECT count(v), sum(v), min(v), first(v), last(v) FROM m WHERE host = 'h1' GROUP BY time(1h) fill(none)"
    assert world.first.rows(query, db="d") == world.first.rows(query, db="copy") != []
