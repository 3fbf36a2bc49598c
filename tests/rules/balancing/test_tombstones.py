"""The successor of a shard group receives only the tombstones that apply to all of its points."""

import pytest

from dsdbd.coordinator.balancing.later_rows import common_tombstones
from dsdbd.storage.blocks.tombstone import Tombstone
from tests.rules.balancing.growing import Growing
from tests.rules.balancing.test_group_ends import wait_for_end


def test_a_tombstone_is_common_if_every_shard_has_or_covers_it():
    shared, narrow, wide = Tombstone("n", None, 0, 9, 5), Tombstone("m", None, 3, 4, 5), Tombstone("m", None, 0, 9, 7)
    assert common_tombstones([[shared, wide], [shared, narrow]]) == [shared, narrow]
    assert common_tombstones([[shared, wide], []]) == []


@pytest.mark.slow
def test_the_tombstones_of_one_shard_do_not_hide_the_restored_points_of_another(cluster, tmp_path):
    world = Growing(cluster, 2, "WITH REPLICATION 1 PARTITION OFF")
    world.write(0, 600)
    assert world.dsdb("backup", tmp_path / "backup").returncode == 0
    world.first.rows("DELETE FROM m", db="d")
    world.first.rows(f"DROP SHARD {world.shards()[0].id} NOW")
    assert "rows remain deleted" in world.dsdb("restore", "-database", "d", tmp_path / "backup").stderr
    restored = world.first.rows("SELECT host, v FROM m", db="d", epoch="ns")
    assert 0 < len(restored) < 60
    world.points = {(at_ns, host): value for at_ns, host, value in restored}
    world.join()
    wait_for_end(world)
    world.check_points()
