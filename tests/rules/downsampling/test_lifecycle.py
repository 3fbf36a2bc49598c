"""The DOWNSAMPLE clause and its job, together with writes, deletes, schema changes, UNDROP and failures."""

import contextlib
import itertools
import math
import random
import time

import pytest

from dsdbd.replication.transfer.file_server import tree_bytes
from tests.inprocess.programs import run_cli
from tests.live.daemons import request, wait_until
from tests.live.offline.imports import run_import, take_shards
from tests.rules.downsampling import history
from tests.rules.downsampling.history import DAY, OLD_DAYS, RAW_FROM, START, is_close, result

TOTALS = "SELECT count(*), sum(*), stddev(*), first(*) FROM /.*/ GROUP BY *"


def loaded(cluster, size=1, settings=history.SETTINGS, databases=("d", "raw")):
    nodes = cluster.grow(size, settings=settings)
    for database in databases:
        history.create(nodes[0], min(size, 2), database)
        history.write_regular(nodes[0], database)
    return nodes


def slow_down_disks(nodes):
    """Make attempts last long enough for a test to interfere with them."""
    for node in nodes:
        node.on_sync = lambda _: time.sleep(0.01)


def assert_equal_to_raw(node, text=TOTALS):
    found, raw = result(node, text), result(node, text, "raw")
    assert is_close(found["series"], raw["series"]), (found, raw)


def test_invalid_rules_change_nothing(cluster):
    (node,) = cluster.grow(1)
    node.rows("CREATE DATABASE d")
    create = "CREATE RETENTION POLICY p ON d DURATION 90d REPLICATION 1 SHARD DURATION 1d DOWNSAMPLE TO 2h AFTER 30d"
    node.rows(create)
    node.rows(create)
    before = node.rows("SHOW RETENTION POLICIES ON d")
    assert [row[-2:] for row in before] == [["", ""], ["2h0m0s", "720h0m0s"]]
    assert "already exists" in result(node, create.replace("2h", "1h"))["error"]
    for options, reason in {
        "REPLICATION 2 DOWNSAMPLE TO 7h AFTER 30d": "does not divide the shard duration",
        "SHARD DURATION 3h": "does not divide the shard duration",
        "DOWNSAMPLE TO 1h AFTER 90d": "not shorter than the retention period",
        "DURATION 7d": "not shorter than the retention period",
        "DOWNSAMPLE TO 500ms AFTER 1d": "whole number of seconds",
    }.items():
        assert reason in result(node, f"ALTER RETENTION POLICY p ON d {options}")["error"]
    assert "divide" in result(node, "EXPLAIN ALTER RETENTION POLICY p ON d DOWNSAMPLE TO 7h AFTER 1d")["error"]
    assert node.rows("SHOW RETENTION POLICIES ON d") == before
    node.rows("ALTER RETENTION POLICY p ON d DOWNSAMPLE OFF")
    assert node.rows("SHOW RETENTION POLICIES ON d") == [row[:-3] for row in before]


def test_explain_status_late_writes_and_undrop(cluster):
    (node,) = loaded(cluster, settings={})
    for database in ("d", "raw"):
        history.write(node, [f"dense v={math.sin(second)} {START + second}" for second in range(50_000)], database)
    *groups, (count, before, after, saved) = node.rows(
        f"EXPLAIN ALTER RETENTION POLICY autogen ON d {history.clause()}"
    )
    assert len(groups) == count == OLD_DAYS
    assert 0 < after == before - saved < before / 2
    assert node.status()["downsampling"] == []
    assert "percentile" in str(node.query("EXPLAIN ALTER RETENTION POLICY autogen ON d DOWNSAMPLE TO 1h AFTER 9999d"))

    history.downsample(node)
    newest = sorted(row[0] for row in node.rows("SHOW SHARDS") if row[1] == "d")[-OLD_DAYS:]
    assert after == pytest.approx(sum(tree_bytes(node.root / f"data/d/autogen/{one}") for one in newest), rel=0.2)
    assert (
        "downsample d.autogen: 4 of 4 old shard groups, up to date" in run_cli("-host", node.address, "status").stdout
    )
    late = node.write(f"dense v=1 {START}\nm v=1 {RAW_FROM}", db="d", precision="s")
    assert late.status == 400
    assert "downsampled" in late.json["error"]
    assert "dropped=1" in late.json["error"]
    history.write(node, [f"m v=1 {RAW_FROM}"], "raw")
    assert_equal_to_raw(node)

    assert [row[1:3] for row in node.rows("SHOW DROPPED")] == [["raw points", "d.autogen"]]
    assert "downsampling is now off" in node.rows("UNDROP RETENTION POLICY autogen ON d")[0][0]
    assert node.rows("SHOW DROPPED") == node.status()["downsampling"] == []
    for database in ("d", "raw"):
        history.write(node, [f"m v=1 {START}"], database)
    assert_equal_to_raw(node, "SELECT * FROM m")


@pytest.mark.slow
def test_schema_changes_keep_the_summaries(cluster):
    nodes = loaded(cluster, 3)
    history.downsample(*nodes)
    changes = ("RENAME FIELD v TO w", 'DROP FIELD "on"', "RENAME TAG host TO h", "RENAME TAG h VALUE 'a' TO 'z'")
    for change in (*changes, "RENAME TO n"):
        for database in ("d", "raw"):
            nodes[0].rows(f"ALTER MEASUREMENT m {change}", db=database, timeout_s=60)
        assert_equal_to_raw(nodes[1])
    nodes[0].rows("UNDROP RETENTION POLICY autogen ON d")
    assert_equal_to_raw(nodes[1], "SELECT * FROM /.*/")


@pytest.mark.slow
@pytest.mark.parametrize("dropped", ["DATABASE d", "RETENTION POLICY autogen ON d"])
def test_successor_does_not_change_the_raw_points_of_a_dropped_object(cluster, dropped):
    (node,) = cluster.grow(1, settings=history.SETTINGS)
    for database in ("d", "raw"):
        history.create(node, database=database)
        history.write(node, [f"m v={n},w=1 {START + n}" for n in range(100)], database)
    history.downsample(node)
    node.rows(f"DROP {dropped}")
    is_database = dropped == "DATABASE d"
    node.rows(f"CREATE {dropped}" + ("" if is_database else " DURATION INF REPLICATION 1 DEFAULT"))
    history.write(node, [f"m v=1 {START}"])
    for change in ("v TO w", "w TO x"):
        node.rows(f"ALTER MEASUREMENT m RENAME FIELD {change}", db="d")
    if is_database:
        node.rows("DELETE FROM m", db="d")
    for text in (f"DROP {dropped} NOW", f"UNDROP {dropped}", "UNDROP RETENTION POLICY autogen ON d"):
        node.rows(text)
    assert_equal_to_raw(node, "SELECT * FROM m")


@pytest.mark.slow
def test_job_waits_for_a_replica_that_missed_writes(cluster):
    first, second, third = loaded(cluster, 3)
    third.kill()
    first.wait_down(third)
    for database in ("d", "raw"):
        lines = "\n".join(f"m,host=h{number} v=1 {START + number}" for number in range(20))
        assert first.write(lines, db=database, precision="s", consistency="one").status == 204
    history.enable(first)
    wait_until(lambda: any("is down" in one for one in first.status()["notices"]), "the status has the reason")
    assert first.status()["downsampling"][0]["downsampled"] == 0
    third.start()
    history.wait_finished(first, second, third)
    assert_equal_to_raw(third)


@pytest.mark.slow
@pytest.mark.parametrize("size", [1, pytest.param(3, marks=pytest.mark.slow)])
def test_crashes_during_an_attempt_lose_nothing(cluster, size):
    nodes, rng = loaded(cluster, size), random.Random(size)
    slow_down_disks(nodes)
    history.enable(nodes[0])
    for _ in range(2):
        leader = cluster.leader()
        wait_until(
            lambda: [one for one in nodes[0].status()["downsampling"] if one["is_running"] or not one["pending"]],
            "an attempt is running",
            60,
            0.02,
        )
        victim = rng.choice([leader, *nodes])
        victim.kill()
        victim.start()
    history.wait_finished(*nodes)
    for node in nodes:
        assert_equal_to_raw(node)


@pytest.mark.slow
def test_concurrent_writes_deletes_and_queries(cluster):
    nodes = loaded(cluster, 3, databases=["d"])
    history.write(
        nodes[0],
        [f"gone,n={n} v=1 {START + day * DAY + s}" for n in range(200) for day in range(OLD_DAYS) for s in (1, 2)],
    )
    text = "SELECT count(v), sum(total) FROM m"
    expected = nodes[0].rows(text, db="d")

    def while_running(action, limit=3000):
        return [action(n) for n in itertools.takewhile(lambda _: not history.is_finished(nodes[0]), range(limit))]

    def running_day():
        """Wait briefly for an attempt, and return the day that it most likely covers."""
        with contextlib.suppress(AssertionError):
            wait_until(lambda: nodes[0].status()["downsampling"][0]["is_running"], "an attempt is running", 1.2, 0.02)
        return nodes[0].status()["downsampling"][0]["downsampled"]

    def write(n):
        line = f"late,n={n} v=1 {START + (running_day() + n % 2) * DAY}"
        return nodes[n % 3].write(line, db="d", precision="s").status

    def delete(n):
        running_day()
        return nodes[n % 3].rows(f"DELETE FROM gone WHERE n = '{n}'", db="d")

    def read(n):
        cluster.advance(0.05)
        return nodes[n % 3].rows(text, db="d") == expected

    slow_down_disks(nodes)
    history.enable(nodes[0])
    writes, deletes = cluster.background(while_running, write, 40), cluster.background(while_running, delete, 4)
    assert all(while_running(read))
    assert writes.result() and deletes.result()
    history.wait_finished(*nodes)
    stored = {int(row[1]) for row in nodes[1].rows("SELECT n, v FROM late", db="d")}
    assert {n for n, status in enumerate(writes.result()) if status == 204} <= stored
    assert 400 not in writes.result()
    assert nodes[2].rows("SELECT count(v) FROM gone", db="d")[0][1] == (200 - len(deletes.result())) * OLD_DAYS * 2


@pytest.mark.parametrize("has_metadata", [True, False])
@pytest.mark.slow
def test_offline_import_reads_either_the_raw_points_or_the_summaries(cluster, has_metadata):
    (node,) = loaded(cluster)
    history.downsample(node)
    node.stop()
    target = cluster.add().start()
    done = run_cli("-host", target.address, "import", *(() if has_metadata else ("-meta-dir", "none")), node.root)
    assert ("it is downsampled" in done.stdout + done.stderr) != has_metadata, done
    assert_equal_to_raw(target)
    assert target.write(f"m,host=a v=1 {START}", db="d", precision="s").status == (400 if has_metadata else 204)


@pytest.mark.slow
def test_offline_import_keeps_the_summaries_next_to_a_shard_of_sparse_series(cluster):
    node = cluster.add(settings=history.SETTINGS).start()
    history.create(node)
    node.rows("ALTER RETENTION POLICY autogen ON d SHARDS 3")
    history.write_regular(node)
    history.write(node, [f"m,host=sparse{number} v=1 {START + DAY // 2}" for number in range(20)])
    history.downsample(node)
    for number, *_ in node.rows("SHOW DROPPED"):
        node.rows(f"DROP DROPPED {number}")
    live = {str(row[0]) for row in node.rows("SHOW SHARDS")}
    wait_until(lambda: {one.name for one in (node.root / "data/d/autogen").iterdir()} <= live, "the raw files are gone")
    expected = result(node, TOTALS)
    node.stop()
    target = cluster.add().start()
    run_import(target, node.root, "-meta-dir", "none")
    assert is_close(result(target, TOTALS)["series"], expected["series"])


@pytest.mark.slow
def test_offline_import_into_the_same_cluster_recovers_the_summaries(cluster, tmp_path):
    (node,) = loaded(cluster)
    history.downsample(node)
    take_shards(node, tmp_path / "data")
    assert not node.rows("SELECT count(v) FROM m", db="d")
    done = run_cli("-host", node.address, "import", "-meta-dir", "none", "-wal-dir", "none", tmp_path / "data")
    assert done.returncode == 0 and "downsampling has replaced its points" in done.stderr, done
    assert_equal_to_raw(node)


@pytest.mark.slow
def test_row_count_after_dropping_a_field_is_exact(cluster):
    (node,) = loaded(cluster, databases=["d"])
    history.write(node, [f"sparse {'ab'[n % 2]}={2 + math.sin(n)} {START + n}" for n in range(1000)])
    history.downsample(node)

    def count(argument, table):
        return request("POST", node.url("/sql", db="d"), f"SELECT count({argument}) FROM {table}".encode()).json

    assert count("*", "sparse")["rows"] == [[1000]]
    node.rows("ALTER MEASUREMENT m DROP FIELD v", db="d")
    node.rows("ALTER MEASUREMENT sparse DROP FIELD b", db="d")
    assert count("*", "m")["rows"] == count("total", "m")["rows"] == [[2 * history.DAYS * 1440]]
    assert count("a", "sparse")["rows"] == [[500]]
    assert count("*", "sparse")["rows"] == [[500]]


@pytest.mark.slow
def test_undrop_never_merges_summaries_with_raw_points(cluster):
    (node,) = loaded(cluster)
    shard = next(row[0] for row in node.rows("SHOW SHARDS") if row[1] == "d")
    node.rows(f"DROP SHARD {shard}")
    history.write_regular(node)
    history.downsample(node)
    assert "another name with AS" in result(node, f"UNDROP SHARD {shard}")["error"]

    node.rows("ALTER RETENTION POLICY autogen ON d DURATION 60d DOWNSAMPLE OFF")
    wait_until(lambda: all(row[1] != "d" for row in node.rows("SHOW SHARDS")), "the shard groups have expired")
    (raw,) = (row[0] for row in node.rows("SHOW DROPPED") if row[1] == "raw points")
    assert "older than the retention period" in result(node, f"UNDROP {raw}")["error"]
    node.rows("UNDROP RETENTION POLICY autogen ON d")
    assert_equal_to_raw(node)
    node.rows(f"UNDROP {raw}")
    assert_equal_to_raw(node, "SELECT * FROM m")


@pytest.mark.slow
@pytest.mark.parametrize("select", ["median(v) INTO results.o FROM m", "last(v) INTO results.o FROM (SELECT * FROM m)"])
def test_backfill_passes_downsampled_windows_without_matching_points(cluster, select):
    (node,) = loaded(cluster, databases=["d"])
    history.write(node, [f"m,host=new v=3 {RAW_FROM}"])
    history.downsample(node)
    node.rows("CREATE RETENTION POLICY results ON d DURATION INF REPLICATION 1")
    node.rows(f"CREATE CONTINUOUS QUERY c ON d BEGIN SELECT {select} WHERE host = 'new' GROUP BY time(1d) END")
    node.rows("BACKFILL CONTINUOUS QUERY c ON d FROM '2024-03-29' TO '2024-04-04'")
    assert node.rows("SELECT * FROM results.o", db="d", epoch="s") == [[RAW_FROM, 3]]


def test_group_keeps_its_files_if_the_new_files_are_larger(cluster, monkeypatch):
    for name in ("_MAX_RATIO", "_MAX_TOTAL_RATIO"):
        monkeypatch.setattr(f"dsdbd.query.downsampling.savings.{name}", 10**6)
    (node,) = cluster.grow(1, settings=history.SETTINGS)
    history.create(node)
    history.write(node, [f"m v={math.sin(n % 1001)} {START + n}" for n in range(20_000)])
    before = history.result(node, "SELECT v FROM m")
    history.downsample(node, interval="15s")
    assert history.result(node, "SELECT v FROM m") == before
    assert node.rows("SHOW DROPPED") == []
    history.write(node, [f"m v=1 {START}"])


@pytest.mark.slow
def test_expression_with_a_field_that_was_added_later_is_an_error(cluster):
    (node,) = loaded(cluster, databases=["d"])
    history.downsample(node)
    history.write(node, [f"m,host=a x=1 {second}" for second in range(START, START + 86_400, 60)])
    assert "missing from some points" in history.result(node, "SELECT x + v FROM m")["error"]
