"""On NFS and SMB, a file that is open cannot be removed yet."""

import errno
import os

import pytest

from tests.live.daemons import wait_until
from tests.rules.cluster.test_storage_tables import in_store


@pytest.fixture
def busy(monkeypatch):
    """The suffixes of the files that another program has open."""
    suffixes, real = [], os.unlink

    def unlink(path, **options):
        if str(path).endswith(tuple(suffixes)):
            raise OSError(errno.EBUSY, os.strerror(errno.EBUSY), str(path))
        real(path, **options)

    monkeypatch.setattr(os, "unlink", unlink)
    return suffixes


def flush(node, *values):
    for value in values:
        assert node.write(f"m v={value} 1", db="d").status == 204
        node.call(lambda services: services.storage.opened.flush())


def segments(node):
    return list(node.root.glob("data/d/**/*.parquet"))


@pytest.mark.parametrize("restarts", [False, True])
def test_the_removal_of_a_dropped_shard_is_repeated(cluster, busy, restarts):
    node = cluster.add().start()
    node.rows("CREATE DATABASE d")
    flush(node, 1)
    busy.append(".parquet")
    node.rows("DROP DATABASE d NOW")
    cluster.advance(2)
    if restarts:
        node.stop()
        node.start()
    cluster.advance(125)
    assert "still use disk space" in node.get("/health").body.decode()
    busy.clear()
    wait_until(lambda: not (node.root / "data/d").exists(), "the files are gone")
    assert node.get("/health").json["status"] == "pass"


def test_the_removal_of_compacted_segments_is_repeated(cluster, busy):
    node = cluster.add().start()
    node.rows("CREATE DATABASE d")
    busy.append(".parquet")
    flush(node, 1, 2)
    in_store(node, lambda store: [shard.merge(full=True) for shard in store.shards()])
    cluster.advance(70)
    assert len(segments(node)) == 3
    busy.clear()
    wait_until(lambda: len(segments(node)) == 1, "the inputs are gone")
    assert node.rows("SELECT v FROM m", db="d", epoch="ns") == [[1, 2]]
