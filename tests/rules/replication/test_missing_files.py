"""A data file that is missing or cannot be opened affects only its own replica, and a missing one is restored."""

import pytest

from tests.live.daemons import wait_until
from tests.rules.replication.replicas import RARELY, Replicas, select
from tests.rules.replication.test_scrub import flush

LATER_NS = 10**16


def files(node):
    return sorted((node.root / "data" / "d").rglob("*.parquet"), key=lambda path: int(path.parts[-3]))


def close_files(node):
    shards = node.call(lambda services: services.storage.require().shards())
    for file in (file for shard in shards for file in shard.state.files()):
        file.close()


@pytest.mark.parametrize("finder", ["query", "scrub", "restart"])
@pytest.mark.parametrize("count", [1, 2])
def test_a_removed_file_is_reported_and_restored(cluster, count, finder):
    replicas = Replicas(cluster, count, RARELY | ({"data": ['scrub-interval = "5s"']} if finder == "scrub" else {}))
    node, times = replicas.owners[-1], list(range(3000))
    replicas.plant(replicas.owners, *times)
    flush(node)
    if finder == "restart":
        assert node.stop() == 0
    files(node)[0].unlink()
    if finder == "restart":
        node.start()
    elif finder == "query":
        close_files(node)
        found, warning = select(node)
        assert (found, bool(warning)) == (([], True) if count == 1 else (times, False))
    expected = "has disappeared, and " + ("there is no intact replica" if count == 1 else "repair has restored")
    wait_until(lambda: expected in str(node.status()), "the report", 60, 0.5)
    assert count == 1 or replicas.stored(node) == times


@pytest.mark.parametrize("count", [1, 2])
def test_an_unreadable_file_excludes_only_its_shard(cluster, count):
    replicas = Replicas(cluster, count)
    assert replicas.meta.write(f"m v=1 {LATER_NS}", db="d", consistency="all").status == 204
    for node, at in zip(replicas.owners, (1, 0), strict=False):
        flush(node)
        path = files(node)[at]
        path.unlink()
        path.symlink_to(path.name)  # Unlike permissions, a loop also stops the superuser.
        close_files(node)
    found, error = select(replicas.meta)
    if count == 1:
        assert error.startswith(f"shard {path.parts[-3]} of d cannot be read") and str(path) in error
    else:
        assert (found, error) == ([0, LATER_NS], "")
    assert not (path.parent / "corrupt").exists()
