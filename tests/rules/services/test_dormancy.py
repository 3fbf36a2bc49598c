"""A single node slows its periodic checks down, and reacts to every change as fast as before."""

import shutil

import pytest

from tests.live.daemons import wait_until


def dormant(cluster, **options):
    node = cluster.add(**options).start()
    node.rows("CREATE DATABASE d")
    cluster.advance(20)
    assert node.call(lambda services: services.node.solitude.is_dormant and services.node.idleness.is_dormant)
    return node


def test_an_idle_node_wakes_up_rarely(cluster):
    node = dormant(cluster)
    wakeups = []

    def count(services):
        for loop in (services.node.metadata._loop, services.node.metadata.raft.loop):
            loop._run_once = lambda run=loop._run_once: (wakeups.append(1), run())

    node.call(count)
    cluster.advance(120)
    assert 0 < len(wakeups) < 500  # Raft's heartbeats alone would be 1,200.


@pytest.mark.slow
def test_an_idle_node_does_not_write_its_raft_journal(cluster):
    node = cluster.add(monitored=True).start()
    cluster.advance(80)
    journal = node.root / "meta/raft/raft.journal"
    before = journal.read_bytes()
    cluster.advance(130)
    assert journal.read_bytes() == before


@pytest.mark.slow
def test_a_dormant_node_admits_peers_and_notices_their_failure(cluster):
    first = dormant(cluster)
    began_s = cluster.now_s
    _, third = (cluster.add(join=[first.meta_address]).start() for _ in range(2))
    wait_until(lambda: first.rows("SHOW RETENTION POLICIES ON d")[0][3] == 3, "the replication factor follows", 10)
    assert cluster.now_s - began_s < 15
    assert "process was paused" not in first.log
    cluster.advance(20)
    third.kill()
    began_s = cluster.now_s
    first.wait_down(third)
    assert cluster.now_s - began_s < 3


@pytest.mark.slow
def test_a_dormant_node_runs_a_new_continuous_query_on_time(cluster):
    node = dormant(cluster)
    node.rows("CREATE CONTINUOUS QUERY c ON d BEGIN SELECT count(v) INTO n FROM m GROUP BY time(2s) END")
    assert node.write("m v=1", db="d").status == 204
    for count in (2, 3):
        cluster.advance(25)
        assert node.write("m v=1", db="d").status == 204
        cluster.advance(4)
        assert len(node.rows("SELECT count FROM n", db="d")) == count


def test_a_write_makes_a_dormant_node_check_its_disks(cluster):
    node = dormant(cluster)
    assert node.write("m v=1", db="d").status == 204
    cluster.advance(20)
    shutil.rmtree(node.root / "hh")
    node.call(lambda services: services.node.idleness.wake())
    assert node.wait_exit(1.5) == 1
