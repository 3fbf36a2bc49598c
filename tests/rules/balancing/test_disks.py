"""Shards leave a disk that is filling up."""

import os
from pathlib import Path

import pytest

from dsdbd.replication.transfer.file_server import tree_bytes
from dsdbd.system.disk.free_space import MIN_RESERVE_BYTES
from tests.live.daemons import wait_until
from tests.rules.balancing.growing import Growing

STEP = 2000


@pytest.fixture
def set_free(monkeypatch):
    """Give a node its own disk, whose free space then follows the size of the data directory."""
    capacities, real = {}, os.statvfs

    def statvfs(path):
        for root, capacity in capacities.items():
            if Path(path).is_relative_to(root):
                free = capacity - tree_bytes(root / "data")
                return os.statvfs_result((1, 1, 40 * STEP, free, free, *real(path)[5:]))
        return real(path)

    monkeypatch.setattr(os, "statvfs", statvfs)
    return lambda node, free: capacities.update({node.root: free + tree_bytes(node.root / "data")})


@pytest.mark.slow
def test_only_as_many_shards_leave_as_necessary_and_none_returns(set_free, cluster):
    world = Growing(cluster, 1, "WITH REPLICATION 1")
    world.write_weeks(16)
    second = world.join()
    world.wait()
    set_free(second, 2 * MIN_RESERVE_BYTES + STEP)
    wait_until(lambda: world.replicas()[1] < 8, "shards leave", 60)
    world.wait()
    placed = world.shards()
    assert world.replicas()[1] >= 4
    cluster.advance(80)
    assert world.shards() == placed
    world.check_points()


@pytest.mark.slow
def test_full_nodes_report_the_missing_space_and_new_nodes_take_the_writes(set_free, cluster):
    world = Growing(cluster, 3, voters=3)
    world.write_weeks(3)
    world.write(0, 600)
    world.first.rows("DELETE FROM m WHERE host = 'none'", db="d")
    placed = world.shards()
    for node in world.nodes:
        set_free(node, MIN_RESERVE_BYTES - 1_000_000)
    world.wait("limited")
    assert world.first.write("m,host=h1 v=1i", db="d").status >= 500
    assert sum("18 MB more space is needed" in one for one in world.status()["problems"]) == 3
    assert world.shards() == placed

    world.join(3)
    wait_until(lambda: world.replicas(world.current().shards) == [0, 0, 0, 1, 1, 1], "the writes move", 60, 0.5)
    world.write(0, consistency="all")
    wait_until(lambda: world.replicas()[:3] == [0, 0, 0], "the shards move", 120, 0.5)
    world.check_points()


def test_shards_leave_a_disk_that_has_no_space_to_flush_them(set_free, cluster):
    world = Growing(cluster, 2, "WITH REPLICATION 1")
    world.write_weeks(3)
    set_free(world.nodes[1], 1_500_000)
    wait_until(lambda: world.replicas() == [6, 0], "the shards move", 90, 0.5)
    world.check_points()


@pytest.mark.slow
def test_reserved_blocks_do_not_make_a_disk_look_full(cluster, monkeypatch):
    total, real = 100 << 30, os.statvfs
    blocks = total, total * 9 // 10, total // 10
    monkeypatch.setattr(os, "statvfs", lambda path: os.statvfs_result((1, 1, *blocks, *real(path)[5:])))
    world = Growing(cluster, 1, "WITH REPLICATION 1")
    world.write_weeks(6)
    world.join(1)
    world.wait()
    assert world.replicas() == [3, 3]


def test_the_advice_to_expand_a_disk_ends_when_it_has_space(set_free, cluster, monkeypatch):
    world = Growing(cluster, 2, "WITH REPLICATION 2")
    world.write_weeks(1)
    set_free(world.nodes[1], 1_500_000)
    monkeypatch.setattr("dsdbd.services.placement.balancer._CHECK_S", 3600.0)
    world.wait("limited")
    assert "cannot relieve the disk" in str(world.status()["problems"])
    set_free(world.nodes[1], 100 * MIN_RESERVE_BYTES)
    wait_until(lambda: "cannot relieve" not in str(world.status()["problems"]), "the advice ends", 5, 0.5)
