"""``wal-sync-interval`` and ``wal-fsync-delay`` save syncs, and lose no more than they promise."""

import errno
from collections import Counter

import pytest

from tests.helpers.disk import Crash
from tests.inprocess.power import ClusterWithDisks
from tests.inprocess.programs import run_cli
from tests.rules.guarantees.statements import guarantee

INTERVAL = 'wal-sync-interval = "10s"'


@pytest.fixture
def cluster(tmp_path):
    with ClusterWithDisks(tmp_path) as made:
        yield made


def start(cluster, setting=INTERVAL, count=1):
    nodes = cluster.grow(count, settings={"data": [setting]})
    nodes[0].rows("CREATE DATABASE d")
    assert nodes[0].write("m v=0 0", db="d", consistency="all").status == 204
    return nodes


def times(node, measurement="m"):
    return [at for at, _ in node.rows(f"SELECT v FROM {measurement}", db="d", epoch="ns")]


def count_syncs(cluster, node):
    counts = Counter()
    cluster.disks[node].before_sync = lambda path: counts.update([path.suffix or path.name])
    return counts


@guarantee("a power failure can lose the writes below quorum of the last interval")
@pytest.mark.parametrize(
    ("wait_s", "crash", "expected"), [(0, Crash.KILL, [0, 1]), (9, Crash.POWER, [0]), (10.1, Crash.POWER, [0, 1])]
)
def test_only_a_power_failure_within_the_interval_loses_a_write(cluster, wait_s, crash, expected):
    (node,) = start(cluster)
    assert node.write("m v=1 1", db="d").status == 204
    cluster.advance(wait_s)
    cluster.cut_power(node, crash=crash)
    assert times(node.start()) == expected


def test_a_restart_syncs_what_a_crash_has_left_in_the_page_cache(cluster):
    (node,) = start(cluster)
    assert node.write("m v=1 1", db="d").status == 204
    node.kill()
    cluster.cut_power(node.start())
    assert times(node.start()) == [0, 1]


@pytest.mark.slow_except(count=[1])
@pytest.mark.parametrize("count", [1, 3])
def test_steady_writes_share_one_sync_per_interval(cluster, count):
    nodes = start(cluster, count=count)
    syncs = count_syncs(cluster, nodes[-1])
    for number in range(1, 51):
        assert nodes[0].write(f"m v=1 {number}", db="d").status == 204
        cluster.advance(0.5)
    assert syncs[".wal"] == 2
    assert syncs["versions"] <= 3
    assert times(nodes[-1]) == list(range(51))


@pytest.mark.parametrize("level", ["quorum", "all"])
def test_a_strong_consistency_level_still_waits_for_the_sync(cluster, level):
    (node,) = start(cluster)
    assert node.write("m v=1 1", db="d", consistency=level).status == 204
    cluster.cut_power(node)
    assert times(node.start()) == [0, 1]


def test_a_copy_is_synced_before_its_source_can_be_removed(cluster):
    (node,) = start(cluster)
    node.rows("SELECT v INTO copy FROM m", db="d")
    cluster.cut_power(node)
    assert times(node.start(), "copy") == [0]


def test_an_owner_without_the_setting_syncs_every_write(cluster):
    first = cluster.add(settings={"data": [INTERVAL]}).start()
    second = cluster.add(join=[first.meta_address]).start()
    first.rows("CREATE DATABASE d WITH REPLICATION 2")
    assert first.write("unsynced v=1 1", db="d").status == 204
    assert cluster.holders("unsynced", "wal") == {second}


def test_a_failed_sync_stops_the_node(cluster):
    (node,) = start(cluster)
    with cluster.disks[node].failing(errno.EIO, "*.wal"):
        assert node.write("m v=1 1", db="d").status == 204
        cluster.advance(11)
    assert node.wait_exit() != 0


def test_a_share_that_is_full_rejects_the_writes_after_its_first_sync(cluster):
    (node,) = start(cluster)
    with cluster.disks[node].failing(errno.ENOSPC, "*.wal"):
        assert node.write("m v=1 1", db="d").status == 204
        cluster.advance(10.1)
        assert node.write("m v=1 2", db="d").status == 503
    assert node.write("m v=1 3", db="d").status == 204
    node.stop()
    assert times(node.start()) == [0, 1, 3]


def test_a_delay_combines_syncs_and_loses_nothing(cluster):
    (node,) = start(cluster, 'wal-fsync-delay = "400ms"')
    syncs = count_syncs(cluster, node)

    def write(number):
        cluster.advance(number / 25)
        return node.write(f"m v=1 {number}", db="d").status

    assert cluster.map(write, range(1, 21)) == [204] * 20
    assert syncs[".wal"] <= 3
    cluster.cut_power(node)
    assert times(node.start()) == list(range(21))


def test_a_delay_that_would_time_out_is_shortened(cluster):
    (node,) = start(cluster, 'wal-fsync-delay = "60s"')
    assert "set [data] wal-sync-interval" in node.log
    assert "wait 500ms" in run_cli("status", "-host", node.address).stdout


def test_the_status_shows_the_interval_and_passes(cluster):
    (node,) = start(cluster)
    done = run_cli("status", "-host", node.address)
    assert done.returncode == 0
    assert "wal-sync-interval is 10s" in " ".join(done.stdout.split())


def test_statistics_are_synced_rarely_but_clients_of_that_database_always(cluster):
    node = cluster.add(monitored=True).start()
    cluster.advance(130)
    syncs = count_syncs(cluster, node)
    cluster.advance(250)
    assert syncs[".wal"] == 2
    assert not syncs["versions"]
    assert node.write("client v=1", db="_internal").status == 204
    stored = node.rows('SELECT count(req) FROM "write"', db="_internal")
    cluster.cut_power(node)
    assert node.start().rows('SELECT count(req) FROM "write"', db="_internal") == stored
    assert node.rows("SELECT v FROM client", db="_internal")
