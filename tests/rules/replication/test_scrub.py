"""A restart trusts stored digests, and the scrub finds the files that have decayed since."""

import os

import pytest

from tests.live.daemons import wait_until
from tests.rules.replication.replicas import RARELY, Replicas, select, statistics


def flush(node):
    node.call(lambda services: services.storage.require().flush())


def decay(path):
    """Change the pages of a file, but not its size, modification time or footer."""
    stat = path.stat()
    with path.open("r+b") as file:
        file.write(bytes(stat.st_size // 3))
    os.utime(path, ns=(stat.st_atime_ns, stat.st_mtime_ns))


@pytest.mark.slow
@pytest.mark.parametrize("names", [("m",), ("m", "n")], ids=["dedicated", "shared"])
@pytest.mark.parametrize("count", [1, 2])
def test_a_decayed_file_is_quarantined_and_restored_from_a_replica(cluster, count, names):
    replicas = Replicas(cluster, count, RARELY | {"data": ['scrub-interval = "5s"']})
    node, times = replicas.owners[-1], [at**3 for at in range(3000)]
    replicas.plant(replicas.owners, *times, names=names)
    flush(node)
    wait_until(lambda: statistics(node, "scrub")["files"], "a check of the intact file", 60, 1)
    assert statistics(node, "scrub")["corrupt"] == 0
    (path,) = (node.root / "data" / "d").rglob("*.parquet")
    decay(path)
    wait_until(lambda: statistics(node, "scrub")["corrupt"], "the next pass", 60, 1)
    assert (path.parent / "corrupt" / path.name).exists()
    if count == 1:
        assert "no intact replica" in str(node.status()["problems"])
    else:
        wait_until(lambda: "repair has restored" in str(node.status()["notices"]), "the repair", 60, 0.5)
        assert replicas.stored(node) == times and select(node) == (times, "")


@pytest.mark.slow
def test_a_crashed_replica_does_not_read_the_files_that_it_had_flushed(cluster):
    replicas = Replicas(cluster, 2)
    node = replicas.owners[1]
    replicas.plant(replicas.owners, *(at**3 for at in range(3000)))
    flush(node)
    cluster.advance(5)
    node.kill()
    (path,) = (node.root / "data" / "d").rglob("*.parquet")
    decay(path)
    node.start()
    wait_until(lambda: statistics(node)["compared"], "the comparison", 60, 0.5)
    assert path.exists() and statistics(node)["different"] == 0


def test_a_restart_continues_the_pass(cluster):
    replicas = Replicas(cluster, 1, {"data": ['scrub-interval = "5s"']})
    (node,) = replicas.owners
    for at in range(3):
        replicas.plant([node], at)
        flush(node)
    assert node.stop() == 0
    first, *others = sorted((node.root / "data" / "d").rglob("*.parquet"))
    (node.root / "data" / ".scrub.json").write_text(f'{{"began_ns":1,"position":[{replicas.shard},"m/{first.name}"]}}')
    node.start()
    wait_until(lambda: statistics(node, "scrub")["passes"], "the end of the pass", 60, 0.5)
    assert statistics(node, "scrub")["files"] == len(others) == 2


@pytest.mark.slow
def test_status_warns_until_a_restarted_replica_is_compared(cluster):
    replicas = Replicas(cluster, 2)
    first, second = replicas.owners
    assert first.status()["status"] == "pass"
    replicas.restart_without_comparison(second)
    assert first.status()["status"] == "warn" and "1 replica is unverified" in str(first.status()["problems"])
    assert statistics(second)["unverified"] == 1
    cluster.network.heal()
    wait_until(lambda: first.status()["status"] == "pass", "the comparison", 60, 0.5)
