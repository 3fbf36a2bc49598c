"""Shards on a disk that is missing at startup are read from another replica or not at all, and return intact."""

import contextlib
import time

import pytest

from tests.inprocess.programs import run_cli
from tests.live.daemons import free_port, wait_until
from tests.rules.downsampling import history
from tests.rules.replication.readers import READERS, ReadFailed
from tests.rules.replication.replicas import NO_HINTS, OFTEN, Replicas, select
from tests.storage.test_unreachable import unplugged

DATA_ONLY = {"meta": ["enabled = false"]}
SHOWS = ["SHOW MEASUREMENTS", "SHOW SERIES", "SHOW TAG KEYS", "SHOW FIELD KEYS", "SHOW TAG VALUES WITH KEY = host"]


@contextlib.contextmanager
def without_disk(node, level="d", fault="dangling link"):
    assert node.stop() == 0
    with unplugged(node.root / "data" / level, fault, node.root / "away"):
        yield node.start()
        assert node.stop() == 0
    node.start()


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 2])
@pytest.mark.parametrize("level", ["d", "d/autogen/{shard}/m"])
def test_every_reader_fails_or_uses_another_replica(cluster, tmp_path, count, level):
    node = cluster.add(pgsql_port=free_port()).start()
    if count == 2:
        node = cluster.add(join=[node.meta_address], settings=DATA_ONLY, pgsql_port=free_port()).start()
    node.rows(f"CREATE DATABASE d WITH REPLICATION {count}; CREATE DATABASE e")
    assert node.write(f"m,host=a value=7 {time.time_ns() - 10**10}", db="d", consistency="all").status == 204
    assert node.stop() == 0
    (shard,) = (node.root / "data/d/autogen").iterdir()
    with without_disk(node.start(), level.format(shard=shard.name)):
        for text in SHOWS:
            assert ("series" if count == 2 else "which does not exist") in str(node.query(text, db="d")), text
        for name, read in READERS.items():
            if name == "continuous_query":
                continue  # It reads its result from the same shard.
            if count == 1:
                with pytest.raises(ReadFailed, match="which does not exist"):
                    read(node, "d", {})
            elif name not in ("select_into", "backfill"):  # These also write to the shard.
                assert read(node, "d", {}) == (7, ""), name
        done = run_cli("backup", "-host", node.address, "-database", "d", tmp_path / "backup", timeout_s=600)
        assert done.returncode == 0 if count == 2 else done.returncode and "which does not exist" in done.stderr
        assert (tmp_path / "backup/meta.00").exists() == (count == 2)
        assert "which does not exist" in str(node.status())
        assert node.write("m value=1", db="e").status == 204 and node.get("/metrics").status == 200
    assert READERS["influxql"](node, "d", {}) == (7, "")


@pytest.mark.slow
@pytest.mark.parametrize("settings", [OFTEN, OFTEN | NO_HINTS], ids=["hints", "repair"])
def test_writes_and_deletes_reach_the_disk_when_it_returns(cluster, settings):
    replicas = Replicas(cluster, 3, settings)
    node = replicas.owners[-1]
    with without_disk(node, fault="empty mount point"):
        assert node.write("m v=1 1\nm v=1 2", db="d", consistency="one").status == 204
        assert ("error" in node.query("DELETE FROM m WHERE time < 2", db="d")) == ("hinted-handoff" in settings)
        cluster.advance(10)
        assert select(node) == ([2], "")
    wait_until(lambda: replicas.stored(node) == [2], "the replica catches up", 120, 0.5)


def test_the_only_replica_refuses_writes_and_deletes(cluster):
    node = Replicas(cluster, 1).meta
    with without_disk(node, fault="empty mount point"):
        assert node.write("m v=1 1", db="d").status == 503
        assert "is unexpectedly empty" in str(node.query("DELETE FROM m", db="d"))
    assert select(node) == ([0], "")


@pytest.mark.slow
def test_nothing_is_downsampled(cluster):
    replicas = Replicas(cluster, 1, history.SETTINGS)
    with without_disk(node := replicas.meta):
        node.rows("ALTER RETENTION POLICY autogen ON d DOWNSAMPLE TO 1h AFTER 1d")
        cluster.advance(30)
        assert not node.rows("SHOW DROPPED")
    wait_until(lambda: node.rows("SHOW DROPPED"), "the shard is downsampled", 600, 1)
    assert node.rows("SELECT count(v) FROM m", db="d")[0][1] == 1


@pytest.mark.slow
@pytest.mark.parametrize("choose", [min, max], ids=["dropped", "newer"])
def test_undrop_loses_nothing(cluster, choose):
    node = Replicas(cluster, 1).meta
    node.rows("DROP DATABASE d; CREATE DATABASE d")
    assert node.write("m v=1 1", db="d").status == 204
    ((entry, *_),) = node.rows("SHOW DROPPED")
    assert node.stop() == 0
    shard = choose((node.root / "data/d/autogen").iterdir(), key=lambda path: int(path.name))
    with without_disk(node.start(), f"d/autogen/{shard.name}"):
        assert "which does not exist" in str(node.query(f"UNDROP {entry}"))
    assert select(node) == ([0], "")
    assert node.rows("SELECT v FROM m", db=f"d_since_{entry}", epoch="ns") == [[1, 1]]


def test_undrop_keeps_the_summaries_of_unreachable_raw_points(cluster):
    replicas = Replicas(cluster, 1, history.SETTINGS)
    (node := replicas.meta).rows("ALTER RETENTION POLICY autogen ON d DOWNSAMPLE TO 1h AFTER 1d")
    ((entry, *_),) = wait_until(lambda: node.rows("SHOW DROPPED"), "the shard is downsampled", 60, 0.1)
    with without_disk(node, f"d/autogen/{replicas.shard}"):
        assert "nothing was restored" in str(node.query(f"UNDROP {entry}"))
        assert node.rows("SELECT count(v) FROM m", db="d")[0][1] == 1


@pytest.mark.slow
def test_a_new_replica_waits_for_the_disk(cluster):
    replicas = Replicas(cluster, 1, OFTEN)
    with without_disk(node := replicas.meta):
        other = cluster.add(join=[node.meta_address], settings=OFTEN | DATA_ONLY).start()
        node.rows("ALTER RETENTION POLICY autogen ON d REPLICATION 2")
        cluster.advance(30)
        assert "which does not exist" in select(other)[1]
    wait_until(lambda: replicas.stored(other) == [0], "the shard is copied", 300, 1)
