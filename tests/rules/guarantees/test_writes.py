"""The guarantees for acknowledged and failed writes."""

import errno
import itertools

import pytest

from tests.helpers.disk import Crash
from tests.inprocess.power import ClusterWithDisks
from tests.live.daemons import wait_until
from tests.rules.guarantees.statements import guarantee

WRITES = "/internal/shards/"


@pytest.fixture
def cluster(tmp_path):
    with ClusterWithDisks(tmp_path) as made:
        yield made


def write(node, value, level=""):
    """Overwrite the only point, and return the status."""
    return node.write(f'm v="{value}" 1', db="d", consistency=level, timeout_s=60).status


def read(node, **options):
    return [value for _, value in node.rows("SELECT v FROM m", db="d", **options)]


def owners_first(cluster, count, replicas):
    """Start a cluster, write the point, and return its owners followed by the other nodes."""
    nodes = cluster.grow(count)
    nodes[0].rows(f"CREATE DATABASE d WITH REPLICATION {replicas}")
    assert write(nodes[0], "initial", "all") == 204
    owners = cluster.holders("initial", "wal")
    assert len(owners) == replicas
    return sorted(nodes, key=lambda node: node not in owners)


@guarantee("is on stable storage on a majority of the shard's owners", "the write is on stable storage on every owner")
@pytest.mark.parametrize(("replicas", "majority"), [(2, 2), (3, 2), (4, 3)])
def test_a_write_is_acknowledged_as_soon_as_enough_owners_have_synced_it(cluster, replicas, majority):
    nodes = owners_first(cluster, max(3, replicas), replicas)
    for place, node in enumerate(nodes, 1):
        cluster.slow_down(node, 0.05 * place, "*.wal")
    levels = {"one": 1, "quorum": majority, "all": replicas, "": replicas}
    for coordinator, level in itertools.product(nodes, levels):
        value = f"level '{level}' through {coordinator}"
        assert write(coordinator, value, level) == 204
        assert cluster.holders(value, "wal") == set(nodes[: levels[level]]), value
        cluster.advance(0.05 * len(nodes))


@guarantee("is on stable storage on a majority of the shard's owners")
def test_one_of_two_owners_is_not_a_quorum(cluster):
    first, second = owners_first(cluster, 2, 2)
    with cluster.disks[second].failing(errno.ENOSPC, "*.wal"):
        assert [write(node, "alone", "quorum") for node in (first, second)] == [504, 504]
    second.kill()
    assert [write(first, "alone", level) for level in ("quorum", "all", "one")] == [504, 504, 204]


@guarantee("a copy queued on a third node (a hint) counts toward the quorum")
@pytest.mark.parametrize("through_owner", [True, False])
def test_a_synced_hint_on_a_third_node_completes_the_quorum(cluster, through_owner):
    owner, down, third = owners_first(cluster, 3, 2)
    coordinator = owner if through_owner else third
    cluster.cut_power(down)
    with cluster.disks[third].failing(errno.ENOSPC, "*.wal"):
        assert write(coordinator, "no hint", "quorum") == 504
    assert write(coordinator, "not all", "all") == 504
    cluster.slow_down(third, 0.1)
    assert write(coordinator, "hinted", "quorum") == 204
    assert cluster.holders("hinted", "wal") == {owner} and third in cluster.holders("hinted", "hh")
    cluster.cut_power(owner, third)
    cluster.restart(down, third)
    wait_until(lambda: down in cluster.holders("hinted", "wal"), "the hint is delivered", pause_s=0.5)


@guarantee("A write at either level survives any crash or power failure")
@pytest.mark.parametrize("level", ["quorum", "all"])
def test_acknowledged_writes_survive_a_crash_of_all_nodes(cluster, level):
    nodes = cluster.grow(3)
    nodes[0].rows("CREATE DATABASE d WITH REPLICATION 3")
    written = []
    for week, crash in enumerate([Crash.POWER, Crash.POWER_KEEPING_NAMES, Crash.KILL]):
        for place, node in enumerate(nodes, 1):
            cluster.slow_down(node, 0.02 * place)
        line = f'm v="{crash.name}" {week * 168}'
        assert nodes[week].write(line, db="d", precision="h", consistency=level).status == 204
        written.append(crash.name)
        cluster.cut_power(*nodes, crash=crash)
        cluster.restart(*nodes)
        cluster.advance(1)
        assert read(nodes[-1], consistency="quorum") == written


@guarantee("survives the permanent loss of one node, or of one of three zones")
@pytest.mark.parametrize("zones", ["abc", "aaabc"], ids=["node", "zone"])
def test_a_quorum_write_survives_the_loss_of_its_fastest_owners(cluster, zones):
    for place, zone in enumerate(reversed(zones)):
        meta = ["enabled = false"] if place >= 3 else []
        join = [node.meta_address for node in cluster.daemons[:1]]
        cluster.add(join=join, settings={"cluster": [f'zone = "{zone}"'], "meta": meta}).start()
    survivors, lost = cluster.daemons[:2], cluster.daemons[2:]
    lost[0].rows("CREATE DATABASE d WITH REPLICATION 3")
    for node, delay_s in zip(survivors, (0.1, 60), strict=True):
        cluster.slow_down(node, delay_s, "*.wal")
    lines = "\n".join(f"m,host=h{number} v={number} {number}" for number in range(30))
    assert lost[0].write(lines, db="d", consistency="quorum").status == 204
    cluster.cut_power(*cluster.daemons)
    cluster.restart(*survivors)
    cluster.advance(1)
    assert read(survivors[1], consistency="quorum") == list(range(30))


@guarantee(
    "a write is acknowledged when every reachable owner has stored it",
    "At least one owner is required",
    "A subsequent query on any node returns the written points",
)
def test_the_default_level_needs_all_reachable_owners_and_at_least_one(cluster):
    nodes = fast, slow, other = owners_first(cluster, 3, 2)
    cluster.slow_down(slow, 0.3, "*.wal")
    for node in nodes:
        assert write(node, node.address) == 204
        assert cluster.holders(node.address, "wal") == {fast, slow}
        assert [read(reader) for reader in nodes] == [[node.address]] * 3
    slow.kill()
    assert write(other, "one owner") == 204
    assert read(fast) == read(other) == ["one owner"]
    fast.kill()
    other.wait_down(fast)
    assert write(other, "no owner") == 503
    assert not cluster.holders("no owner", "hh")


@guarantee(
    "A write that failed or timed out may still have been stored",
    "Retrying it is safe if its points have timestamps",
    "so it can be stored twice",
)
def test_a_retry_duplicates_only_points_without_a_timestamp(cluster):
    first, second = owners_first(cluster, 2, 2)

    def attempt():
        return first.write('m v="timed" 1\nm v="untimed"', db="d", consistency="all").status

    with cluster.network.drop(first, second, WRITES, responses=True):
        assert attempt() == 504
    assert read(second) == ["timed", "untimed"]
    cluster.advance(2)
    assert attempt() == 204
    assert read(first) == read(second) == ["timed", "untimed", "untimed"]


def test_a_write_whose_sync_fails_is_not_acknowledged_and_stops_the_node(cluster):
    (node,) = owners_first(cluster, 1, 1)
    with cluster.disks[node].failing(errno.EIO, "*.wal"):
        assert write(node, "unsynced") == 504
    assert node.wait_exit() == 16
    cluster.cut_power(node)
    assert read(node.start()) == ["initial"]
