"""A data file that is missing or cannot be opened affects only its own replica, and a missing one is restored."""

import shutil
from pathlib import Path

import pytest

from tests.live.daemons import wait_until
from tests.rules.downsampling import history
from tests.rules.replication.replicas import RARELY, Replicas, select
from tests.rules.replication.test_scrub import flush

LATER_NS = 10**16


def files(node):
    return sorted((node.root / "data" / "d").rglob("*.parquet"), key=lambda path: int(path.parts[-3]))


def close_files(node):
    shards = node.call(lambda services: services.storage.require().shards())
    for file in (file for shard in shards for file in shard.state.files()):
        file.close()


@pytest.mark.slow_except(count=[1], finder=["query"])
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


@pytest.mark.slow_except(count=[1])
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


@pytest.mark.slow_except(is_upgraded=[False], count=[1])
@pytest.mark.parametrize("count", [1, 2])
@pytest.mark.parametrize("is_upgraded", [False, True])
def test_a_removed_shard_is_reported_and_restored(cluster, count, is_upgraded):
    replicas = Replicas(cluster, count)
    node = replicas.owners[-1]
    assert node.stop() == 0
    if is_upgraded:
        shutil.rmtree(node.root / "data" / ".shards")
        assert node.start().stop() == 0
    shutil.rmtree(node.root / "data" / "d")
    node.start()
    found, warning = select(node)
    assert (found, "points may be missing" in warning) == (([], True) if count == 1 else ([0], False))
    expected = "there is no intact replica" if count == 1 else "repair has restored"
    wait_until(lambda: expected in str(node.status()), "the report", 60, 0.5)
    assert "marks a shard directory" in str(node.status())
    assert count == 1 or replicas.stored(node) == [0]


@pytest.mark.parametrize("damage", [Path.unlink, lambda path: path.write_text("{")], ids=["removed", "damaged"])
def test_a_file_that_is_lost_together_with_shard_json_is_reported(cluster, damage):
    replicas = Replicas(cluster, 1)
    node = replicas.meta
    flush(node)
    replicas.plant([node], *range(30_000), names=("large",))
    assert node.stop() == 0
    (lost,) = (path for path in files(node) if path.parent.name == "large")
    lost.unlink()
    damage(lost.parents[1] / "shard.json")
    node.start()
    wait_until(lambda: "has disappeared, and there is no intact replica" in str(node.status()), "the report", 60, 0.5)
    assert select(node, "large")[1]


def test_lost_tombstones_are_not_reported_as_lost_points(cluster):
    node = Replicas(cluster, 1).meta
    node.rows("DELETE FROM m WHERE time = 5", db="d")
    assert node.stop() == 0
    (files(node)[0].parents[1] / "tombstones.json").unlink()
    node.start()
    wait_until(lambda: "deleted points may have reappeared" in str(node.status()), "the report", 60, 0.5)


def test_a_lost_shard_json_is_rebuilt(cluster):
    node = Replicas(cluster, 1).meta
    for damage in (Path.unlink, lambda path: path.write_bytes(b"")):
        assert node.stop() == 0
        damage(files(node)[0].parents[1] / "shard.json")
        assert select(node.start()) == ([0], "")


def test_a_node_with_a_stray_shard_directory_reports_its_health(cluster):
    replicas = Replicas(cluster, 2)
    node = replicas.owners[-1]
    assert node.stop() == 0
    shutil.copytree(directory := files(node)[0].parents[1], directory.with_name("999"))
    assert "ignoring shard directory" in str(node.start().get("/health").json)
    wait_until(lambda: "ignoring shard directory" in str(replicas.meta.status()), "the report", 60, 0.5)


def test_undrop_keeps_the_summaries_of_lost_raw_points(cluster):
    replicas = Replicas(cluster, 1, history.SETTINGS)
    node = replicas.meta
    replicas.plant([node], 1, 2)
    node.rows("ALTER RETENTION POLICY autogen ON d DOWNSAMPLE TO 1h AFTER 1d")
    wait_until(lambda: node.rows("SHOW DROPPED"), "the shard is downsampled", 60, 0.1)
    assert node.stop() == 0
    files(node)[0].unlink()
    undrop = f"UNDROP {node.start().rows('SHOW DROPPED')[0][0]}"
    assert "nothing was restored" in str(node.query(undrop))
    node.rows(f"{undrop} AS detail")
    assert node.rows("SELECT count(v) FROM m", db="d")[0][1] == 3


def test_a_dropped_shard_is_not_listed(cluster):
    node = Replicas(cluster, 1).meta
    flush(node)
    entry = node.root / "data" / ".shards" / files(node)[0].parts[-3]
    assert entry.exists()
    node.rows("DROP DATABASE d NOW")
    wait_until(lambda: not (node.root / "data" / "d").exists(), "the shard is removed", 60)
    assert not entry.exists()


@pytest.mark.slow
@pytest.mark.parametrize("names", [("m",), ("m", "n")], ids=["dedicated", "shared"])
def test_a_running_node_reads_a_file_that_is_put_back(cluster, tmp_path, names):
    replicas = Replicas(cluster, 1)
    node = replicas.meta
    replicas.plant([node], 1, 2, names=names)
    assert node.stop() == 0
    (path,) = files(node)
    path.rename(tmp_path / "away")
    node.start()
    replicas.plant([node], 3, names=names)
    flush(node)
    node.rows("DELETE FROM m WHERE time = 1", db="d")
    assert select(node)[0] == [3]
    (tmp_path / "away").rename(path)
    shutil.rmtree(path.parent / "corrupt")
    wait_until(lambda: select(node) == ([0, 2, 3], ""), "the file is read", 60, 0.1)
    node.kill()
    assert select(node.start()) == ([0, 2, 3], "")
