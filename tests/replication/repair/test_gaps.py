"""What repair concludes about the rows of corrupt files, and what the ``storage`` check reports."""

import pytest

from dsdbd.errors import ShardUnavailable
from dsdbd.replication.repair.messages import EXPORT_PATH, SUMMARIES_PATH
from dsdbd.storage.quarantine import GapState
from tests.replication.repair.owners import simulated


def quarantine(owners, number, shard, name):
    path = owners.directory / str(number) / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(b"corrupt" * 10)
    owners.store(number).quarantine.add(path, shard)
    return path


def states(owners, path):
    return {gap.shard_id: gap.state for gap in owners.store(1).quarantine.files[path]}


def report(owners):
    health = owners[1].node.health
    return str([health.failed(), health.notices()])


@simulated
async def test_each_gap_is_settled_by_the_first_intact_owner_or_the_last_corrupt_one(owners):
    owners.assign({7: (1, 2, 3)})
    lost, restored = (quarantine(owners, 1, 7, f"{name}/corrupt/1.parquet") for name in "mn")
    for peer in (2, 3):
        quarantine(owners, peer, 7, "m/corrupt/1.parquet")
    owners.faults[3, SUMMARIES_PATH] = 0.5
    await owners.start()
    assert (states(owners, lost), states(owners, restored)) == ({7: "open"}, {7: "repaired"})
    assert "has not restored" in report(owners) and "has restored" in report(owners)
    await owners.until(1)
    assert states(owners, lost) == {7: "lost"} and "no intact replica of shard 7" in report(owners)
    owners.assign({})
    assert "no existing shard is affected" in report(owners)


@simulated
async def test_a_peer_that_finds_corruption_during_the_repair_is_not_intact(owners):
    owners.assign({7: (1, 2)})
    owners.write([2], 7, 1)
    path = quarantine(owners, 1, 7, "m/corrupt/1.parquet")
    owners.faults[2, EXPORT_PATH] = lambda: quarantine(owners, 2, 7, "m/corrupt/1.parquet")
    await owners.start()
    assert states(owners, path) == {7: "lost"}


@pytest.mark.parametrize("is_enabled", [False, True])
@simulated
async def test_an_unreadable_wal_file_affects_the_shards_that_are_owned_or_stored(owners, is_enabled):
    owners.is_enabled = is_enabled
    owners.assign({1: (1,), 7: (1, 2), 8: (2,), 9: (2,)})
    owners.write([1], 8, 1)
    path = quarantine(owners, 1, None, "1.wal")
    path.unlink()
    assert "is not in quarantine yet" in report(owners) and "has not restored" in report(owners)
    await owners.start()
    assert states(owners, path) == {1: "open", 7: "repaired" if is_enabled else "open", 8: "open"}
    assert "no intact replica of shard 1," in report(owners)
    owners.assign({8: (1, 2)})
    assert "has not restored" in report(owners)
    owners[1].storage.opened = None
    assert "corrupt" not in report(owners)


@simulated
async def test_a_peer_is_not_compared_until_it_knows_the_shards_of_its_corrupt_wal_file(owners):
    owners.assign({7: (1, 2)})
    path, wal = quarantine(owners, 1, 7, "m/corrupt/1.parquet"), quarantine(owners, 2, None, "corrupt/1.wal")
    await owners.start()
    assert states(owners, path) == {7: "open"}
    owners.store(2).quarantine.assign(wal, [])
    await owners.until(1.5)
    assert states(owners, path) == {7: "repaired"}


@simulated
async def test_only_a_new_replica_inherits_gaps_and_it_must_record_them(owners):
    owners.assign({7: (1, 2), 8: (2,), 9: (2,)})
    for shard in (7, 8, 9):
        quarantine(owners, 2, shard, f"m/corrupt/{shard}.parquet")
    for shard, expected in ((7, []), (8, [GapState.OPEN])):
        await owners.pull(shard)
        assert [gap.state for gap in owners.store(1).quarantine.gaps(shard)] == expected
    (owners.directory / "1/data/d/p/9").touch()
    with pytest.raises(ShardUnavailable, match="cannot write to the local replica of shard 9"):
        await owners.pull(9)
