"""Points are deleted once they have expired, and never because of one wrong clock."""

import time

import pytest

from tests.live.daemons import wait_until

HOUR_S, DAY_S = 3600, 86_400
NEARLY_FULL_BYTES = 15 << 20


def start(cluster, interval_s, count=1, data=()):
    return cluster.grow(count, settings={"retention": [f'check-interval = "{interval_s}s"'], "data": data})


def write_expiring(node, after_s, database="d"):
    """Create a database with one point, whose shard group expires after the given time."""
    now_s = int(time.time())
    end_s = (now_s // HOUR_S - 1) * HOUR_S
    node.rows(f"CREATE DATABASE {database} WITH DURATION {now_s + after_s - end_s}s SHARD DURATION 1h")
    assert node.write(f"m v=1 {end_s * 10**9 - 1}", db=database, consistency="all").status == 204


def has_point(node, database="d"):
    return bool(node.rows("SELECT v FROM m", db=database))


def dropped(node):
    return node.call(lambda services: [entry.content.name for entry in services.node.metadata.state.dropped])


def counters(node, job, *names):
    (series,) = node.query(f"SHOW STATS FOR '{job}'")["results"][0]["series"]
    return [series["values"][0][series["columns"].index(name)] for name in names]


def test_a_group_is_deleted_by_the_first_check_after_it_expires(cluster):
    (node,) = start(cluster, 12)
    write_expiring(node, 15)
    write_expiring(node, 30, "later")
    cluster.advance(22.5)
    assert has_point(node)
    cluster.advance(2)
    assert not has_point(node) and has_point(node, "later")
    assert not dropped(node), "a group that expired on time is not kept for UNDROP"
    assert counters(node, "retention", "checks", "groupsDeleted", "shardsDeleted") == [2, 1, 1]


@pytest.mark.parametrize(("jump_s", "is_trusted"), [(3, True), (7, False)])
def test_a_changed_clock_must_be_stable_for_half_an_interval(cluster, jump_s, is_trusted):
    (node,) = start(cluster, 18)
    write_expiring(node, HOUR_S)
    cluster.advance(jump_s)
    node.clock_offset_s = 400 * DAY_S
    cluster.advance(19 - jump_s)
    assert counters(node, "retention", "checks") == [1]
    assert has_point(node) != is_trusted
    assert dropped(node) == ["d"] * is_trusted


def test_a_group_that_a_small_clock_change_has_expired_is_kept_for_undrop(cluster):
    (node,) = start(cluster, 1)
    write_expiring(node, 30)
    cluster.advance(10)
    cluster.shift_wall_clocks(23)
    cluster.advance(1.1)
    (entry,) = node.call(lambda services: services.node.metadata.state.dropped)
    assert entry.until_ns - entry.dropped_ns == DAY_S * 10**9


def test_the_record_of_a_deleted_group_is_removed_after_two_weeks(cluster):
    (node,) = start(cluster, 1)
    write_expiring(node, HOUR_S)
    for days, records in ((1, 1), (13, 1), (2, 0)):
        cluster.shift_wall_clocks(days * DAY_S)
        cluster.advance(2.5)
        (policy,) = node.call(lambda services: services.node.metadata.state.databases["d"].policies.values())
        assert len(policy.deleted_groups) == records


@pytest.mark.slow_except(count=[2])
@pytest.mark.parametrize("count", [2, 3])
def test_only_a_majority_of_clocks_expires_points(cluster, count):
    nodes = start(cluster, 1, count)
    leader = cluster.leader()
    write_expiring(leader, HOUR_S)
    assert leader.write("old v=1 1", db="d").status == 400
    leader.clock_offset_s = 2 * DAY_S
    cluster.advance(5)
    assert has_point(leader)
    assert leader.write(f"current v=1 {time.time_ns()}", db="d").status == 204
    assert leader.write("old v=1 1", db="d").status == (400 if count == 3 else 204)
    next(one for one in nodes if one is not leader).clock_offset_s = 2 * DAY_S
    wait_until(lambda: not has_point(leader), "the point has expired")


def test_expired_points_are_rejected_unless_the_clock_has_just_changed(cluster):
    (node,) = cluster.grow(1)
    node.rows("CREATE DATABASE d WITH DURATION 1h")
    limit_s = int(time.time()) - HOUR_S
    answer = node.write(f"m v=1 {limit_s - 5}\nm v=2 {limit_s + 5}", db="d", precision="s")
    assert answer.status == 400 and "dropped=1" in answer.json["error"]
    node.clock_offset_s = 400 * DAY_S
    assert node.write(f"m v=3 {limit_s + 6}", db="d", precision="s").status == 204
    assert [value for _, value in node.rows("SELECT v FROM m", db="d")] == [2, 3]


def test_a_full_disk_brings_the_check_forward_once_a_group_has_expired(disk, cluster):
    (node,) = start(cluster, 28)
    write_expiring(node, 18)
    disk.free = lambda: NEARLY_FULL_BYTES
    cluster.advance(21)
    assert not has_point(node)
    assert counters(node, "retention", "checks") == [1]


def test_dropped_data_is_purged_after_the_configured_time(cluster):
    (node,) = start(cluster, HOUR_S, data=['keep-dropped = "4s"'])
    write_expiring(node, HOUR_S)
    node.rows("DROP DATABASE d")
    cluster.advance(3.9)
    assert dropped(node) == ["d"]
    cluster.advance(2.2)
    assert not dropped(node)
    assert counters(node, "dropped", "checks", "freed", "freedForSpace") == [6, 1, 0]


@pytest.mark.parametrize("needed", [1, 2])
def test_a_full_disk_purges_only_as_much_dropped_data_as_needed_oldest_first(disk, cluster, needed):
    (node,) = cluster.grow(1)
    node.rows("CREATE DATABASE empty; DROP DATABASE empty")
    for name in "abc":
        write_expiring(node, HOUR_S, name)
        node.rows(f"DROP DATABASE {name}")
    store, before = node.call(lambda services: services.storage.require()), dropped(node)
    cluster.advance(2)
    assert dropped(node) == before
    disk.free = lambda: NEARLY_FULL_BYTES if len(store.shards()) > 3 - needed else disk.total
    cluster.advance(8)
    assert dropped(node) == [name for name in before if name not in "abc"[:needed]]
    assert counters(node, "dropped", "freedForSpace") == [needed]
    assert node.log.count("the disk is nearly full") == needed


@pytest.mark.parametrize("is_flushed", [False, True])
def test_expired_groups_of_short_policies_may_use_a_tenth_of_the_disk(disk, cluster, is_flushed):
    (node,) = start(cluster, 1)
    for name in "abc":
        write_expiring(node, HOUR_S, name)
    node.rows("DROP DATABASE a")
    if is_flushed:
        node.call(lambda services: services.storage.require().flush())
    cluster.shift_wall_clocks(2 * HOUR_S)
    cluster.advance(4)
    assert dropped(node) == ["a", "b", "c"]
    shard = node.call(lambda services: services.storage.require().shards()[-1])
    disk.total = 15 * node.call(lambda _: shard.sizes().file_bytes + shard.head_bytes)
    cluster.advance(4)
    assert dropped(node) == ["a", "c"]
    assert "over a tenth of the disk" in node.log and "nearly full" not in node.log


def test_checks_keep_their_interval_while_the_time_is_unknown(cluster):
    (node,) = start(cluster, 7)
    cluster.add(join=[node.meta_address], settings={"meta": ["enabled = false"]}).start().kill()
    cluster.advance(11)
    assert counters(node, "retention", "checks", "errors") == [1, 1]
