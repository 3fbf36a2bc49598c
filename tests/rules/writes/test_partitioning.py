"""A cluster partitions new shard groups by itself, so that a request about one host involves only its owners."""

import itertools
import time

import pytest

from dsdbd.meta.state import Partition
from dsdbd.meta.state.shard_group_times import DAY_NS, HOUR_NS
from tests.live.daemons import wait_until

SETTINGS = {"shard-precreation": ['check-interval = "1s"']}
NAMES = (f"d{number}" for number in itertools.count())


@pytest.fixture(scope="module")
def nodes(shared_cluster):
    found = shared_cluster.grow(5, settings=SETTINGS)
    shared_cluster.advance(6)
    return found


@pytest.fixture
def db(shared_cluster, nodes):
    nodes[0].rows(f"CREATE DATABASE {(name := next(NAMES))} WITH REPLICATION 2 SHARD DURATION 1d")
    shared_cluster.barrier()
    return name


def report(node, db, hosts, *times_ns):
    lines = [f"m{n % 3},host={host},n={n} a=1,b=2,c=3 {at}" for host in hosts for n in range(12) for at in times_ns]
    assert node.write("\n".join(lines), db=db).status == 204


def groups(node, db):
    return node.call(lambda services: services.node.metadata.state.databases[db].policies["autogen"].shard_groups)


@pytest.mark.slow
def test_agent_write_reaches_two_nodes_and_a_week_is_read_from_one(shared_cluster, nodes, db):
    network, hosts = shared_cluster.network, [f"h{n}" for n in range(6)]
    for day, host in itertools.product(range(7), hosts):
        report(nodes[day % 5], db, [host], day * DAY_NS)
    assert [group.partition for group in groups(nodes[0], db)] == [Partition("host")] * 7
    for node in nodes:
        report(node, db, hosts[:1], 0)
    for node, host in itertools.product(nodes, hosts):
        network.requests.clear()
        report(node, db, [host], 0)
        assert network.count("/internal/shards") in (1, 2)
        assert node.rows(f"SELECT sum(a) FROM m0 WHERE host =~ /^{host}$/", db=db, epoch="s") == [[0, 28]]
        assert network.count("/internal/read") <= 1


@pytest.mark.slow
def test_replicas_share_the_reads_of_one_panel(shared_cluster, nodes, db):
    report(nodes[0], db, ["a"], 0)
    shared_cluster.network.requests.clear()
    for node in nodes * 20:
        assert node.rows("SELECT sum(a) FROM m0 WHERE host = 'a'", db=db)
    served = sorted(shared_cluster.network.count("/internal/read", target=node) for node in nodes)
    assert (served[:3], sum(served)) == ([0, 0, 0], 60)
    assert served[3] >= 10


def test_host_is_spread_for_as_long_as_it_is_busy(nodes, db):
    hosts = [f"h{n}" for n in range(40)]
    report(nodes[0], db, hosts, 0)
    report(nodes[0], db, ["h0"], *range(40))
    report(nodes[1], db, hosts, DAY_NS)
    report(nodes[2], db, hosts, 2 * DAY_NS)
    assert [group.partition.spread for group in groups(nodes[2], db)] == [(), ("h0",), ()]
    assert nodes[3].rows("SELECT sum(a) FROM m0 WHERE host = 'h0'", db=db, epoch="s") == [[0, 4 * 42]]


def test_write_keeps_the_previous_partition_if_the_load_cannot_be_read(shared_cluster, nodes, db):
    report(nodes[0], db, ["a"], 0)
    with shared_cluster.network.delay(nodes[0], None, 3, route="/internal/read") as fault:
        assert nodes[0].write(f"other v=1 {DAY_NS}", db=db).status == 204
    assert fault.hits
    assert [group.partition for group in groups(nodes[0], db)] == [Partition("host")] * 2


@pytest.mark.slow
@pytest.mark.parametrize("stray", [0, 1])
def test_first_group_ends_early_so_that_a_wrong_guess_is_corrected(shared_cluster, nodes, db, stray):
    assert not stray or nodes[0].write("old v=1 1", db=db).status == 204
    shared_cluster.shift_wall_clocks(-time.time() % 86_400 + 1_800)
    shared_cluster.advance(2)
    assert nodes[0].write("hello v=1", db=db).status == 204
    report(nodes[1], db, ["a", "b"], time.time_ns())
    shared_cluster.shift_wall_clocks(4_000)
    wait_until(lambda: len(groups(nodes[0], db)) == stray + 2, "the next group is created", pause_s=0.5)
    found = [(group.partition, (group.end_ns - group.start_ns) / HOUR_NS) for group in groups(nodes[0], db)]
    assert found[stray:] == [(None, 2), (Partition("host"), 22)]


def test_invalid_prune_parameter_is_rejected(nodes, db):
    assert "invalid prune" in nodes[0].get("/query", db=db, q="SELECT a FROM m0", prune="maybe").json["error"]
