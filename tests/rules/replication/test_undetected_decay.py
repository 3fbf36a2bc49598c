"""No operation removes or omits the only intact copy of a file because the digests of a decayed copy still match."""

import json

import pytest

from dsdbd.coordinator.backup.snapshot import BackupSource
from dsdbd.errors import CorruptData, DSDBError
from dsdbd.meta.commands import RemoveShardOwner
from tests.live.backup.programs import must_run, run
from tests.live.daemons import request, wait_until
from tests.rules.downsampling import test_verification as downsampling
from tests.rules.replication.replicas import RARELY, Replicas, select
from tests.rules.replication.test_missing_files import close_files, files
from tests.rules.replication.test_scrub import decay, flush

TIMES = [at**3 for at in range(3000)]


def decay_unnoticed(node, shard):
    flush(node)
    node.call(
        lambda services: BackupSource(services.node, services.storage, services.repair.verdict).digests_at(
            services.node.data_id, shard
        )
    )
    decay(files(node)[0])
    close_files(node)


def with_decayed_first_owner(cluster, count):
    replicas = Replicas(cluster, count)
    replicas.plant(replicas.owners, *TIMES)
    for node in replicas.owners:
        flush(node)
    cluster.advance(5)
    decay_unnoticed(replicas.owners[0], replicas.shard)
    return replicas


def data_id(node):
    return node.call(lambda services: services.node.data_id)


def wait_for_removal(node, shard):
    wait_until(lambda: node.call(lambda services: not services.storage.require().shard(shard)), "the removal", 60, 0.5)


def test_the_intact_replica_is_surplus(cluster):
    replicas = with_decayed_first_owner(cluster, 2)
    decayed, intact = replicas.owners
    decayed.rows("ALTER RETENTION POLICY autogen ON d REPLICATION 1")
    downsampling.propose(decayed, RemoveShardOwner(replicas.shard, data_id(intact)))
    wait_for_removal(intact, replicas.shard)
    assert select(decayed) == (TIMES, "")


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 2])
def test_a_shard_moves(cluster, count):
    replicas = with_decayed_first_owner(cluster, count)
    meta, leaving = replicas.meta, replicas.owners[-1]
    new = cluster.add(join=[meta.meta_address], settings=RARELY | {"meta": ["enabled = false"]}).start()
    body = json.dumps({"op": "drain", "node": data_id(leaving)}).encode()
    wait_until(lambda: request("POST", meta.url("/cluster/apply"), body).json.get("done"), "the move", 120, 0.5)
    wait_for_removal(leaving, replicas.shard)
    if count == 2:
        assert replicas.stored(new) == TIMES
    else:
        assert "corrupt file" in select(new)[1] and any(leaving.root.rglob("corrupt/*.parquet"))


@pytest.mark.slow_except(count=[1], flags=[("-quick",)])
@pytest.mark.parametrize("flags", [(), ("-quick",)], ids=["regular", "quick"])
@pytest.mark.parametrize("count", [1, 2])
def test_a_backup_is_complete_or_fails(cluster, tmp_path, count, flags):
    node = with_decayed_first_owner(cluster, count).meta
    result = run("backup", "-host", node.address, "-database", "d", *flags, tmp_path / "backup")
    if count == 1:
        assert result.code == 1 and "lacks the points of a corrupt file" in result.output
    else:
        must_run("restore", "-host", node.address, "-database", "d", "-newdb", "copy", tmp_path / "backup")
        assert len(node.rows("SELECT v FROM m", db="copy")) == len(TIMES)


def test_a_decayed_replica_is_not_downsampled(cluster):
    (node,) = downsampling.start(cluster, check_interval_s=1800)
    downsampling.store_locally(node, dict.fromkeys(TIMES, 1))
    decay_unnoticed(node, downsampling.RAW_SHARD)
    attempt = downsampling.begin_attempt(node)
    downsampling.step(node, "summarize", attempt)
    with pytest.raises(DSDBError, match="quarantined"):
        downsampling.step(node, "verify", attempt)


@pytest.mark.slow
def test_a_second_file_decays_while_the_first_is_repaired(cluster):
    """The repair of the first file reads the second, whose rows in other digest cells it has not requested."""
    replicas, later = Replicas(cluster, 2), [2 * 86_400 * 10**9 + at for at in TIMES]
    for times in (TIMES[::2] + TIMES[1::4], TIMES[3::4] + later):
        replicas.plant(replicas.owners, *times)
        for node in replicas.owners:
            flush(node)
    cluster.advance(5)
    decay_unnoticed(node := replicas.owners[0], replicas.shard)
    first, second = sorted(files(node))
    for path in (first, second):
        decay(path)
    store = node.call(lambda services: services.storage.require())
    store.shard(replicas.shard).disk_files.quarantine(first, CorruptData("a checksum differs"))
    wait_until(lambda: len(store.quarantine.files) == 2 and not store.quarantine.unrepaired, "the repairs", 60)
    assert replicas.stored(node) == TIMES + later
