"""Writes, copies, restores and deletes in time ranges that have summaries."""

import random
import time

import pytest

from tests.inprocess.programs import run_cli
from tests.live.backup.programs import must_run, run
from tests.live.daemons import wait_until
from tests.rules.backup.test_point_in_time import now
from tests.rules.downsampling import history
from tests.rules.downsampling.history import DAY, HOUR, START, is_close, result

FIRST_SPAN = "from 2024-03-29T00:00:00Z to 2024-03-29T00:59:50Z"
FREE = START + 20 * HOUR
"""A time in the downsampled shard group that has no points."""


def dense(key, start=START, hours=16, field="v", seed=0):
    rng = random.Random(seed)
    return [f"{key} {field}={rng.uniform(1, 9)} {second}" for second in range(start, start + hours * HOUR, 10)]


def loaded(cluster, size=1, replication=1):
    """Return nodes on which the databases d and raw have the same points."""
    nodes = cluster.grow(size, settings=history.SETTINGS)
    for database in ("d", "raw"):
        history.create(nodes[0], replication, database)
    write_both(nodes[0], dense("m,host=a") + dense("m,host=b", seed=1))
    return nodes


def downsampled(cluster, size=1, replication=1):
    nodes = loaded(cluster, size, replication)
    history.downsample(*nodes)
    return nodes


def write_both(node, lines):
    for database in ("d", "raw"):
        history.write(node, lines, database)


def totals(node, database="d"):
    return result(node, "SELECT count(*), sum(*), max(*) FROM /.*/ GROUP BY *", database)["series"]


def assert_equal_to_raw(node, database="d"):
    found, raw = totals(node, database), totals(node, "raw")
    assert is_close(found, raw), (found, raw)


def assert_undrop_is_exact(node):
    node.rows("UNDROP RETENTION POLICY autogen ON d")
    assert result(node, "SELECT * FROM /.*/ GROUP BY *") == result(node, "SELECT * FROM /.*/ GROUP BY *", "raw")


def assert_collides(node, line, database="d"):
    response = node.write(line, db=database, precision="s")
    assert (response.status, b"downsampled time range" in response.body) == (400, True), response.body


def purge_raw_points(node):
    node.rows(f"DROP DROPPED {node.rows('SHOW DROPPED')[0][0]}")


def scope(node, database="d"):
    return "-host", node.address, "-database", database


@pytest.mark.slow
@pytest.mark.parametrize(("size", "replication"), [(1, 1), (3, 2)])
def test_only_colliding_points_are_rejected_and_undrop_keeps_the_others(cluster, size, replication):
    nodes = downsampled(cluster, size, replication)
    colliding = [f"m,host=a v=99 {START + second}" for second in (0, 5, HOUR - 10)]
    for n, node in enumerate(nodes):
        free = [f"m,host=a v=1 {START + HOUR - 1 - n}", f"m,host=a v=2 {FREE + n}", f"m,host=a w=3 {START + 1 + n}"]
        free += [f"{key} v=4 {START + n}" for key in ("m", "m,host=c", "m,host=a,room=x", "n,host=a")]
        response = node.write("\n".join(colliding + free), db="d", precision="s")
        assert response.status == 400
        assert all(text in response.json["error"] for text in ("series m,host=a ", FIRST_SPAN, "dropped=3"))
        history.write(node, free, "raw")
    write_both(nodes[0], [f"m,host=a v=50 {FREE}"])
    for node in nodes:
        assert_equal_to_raw(node)
    assert_undrop_is_exact(nodes[-1])


@pytest.mark.slow
def test_replica_that_was_down_gets_only_the_accepted_points(cluster):
    first, second, third = downsampled(cluster, 3, 3)
    third.kill()
    first.wait_down(third)
    cluster.leader()
    free = f"m,host=a v=2 {FREE}"
    assert_collides(first, f"m,host=a v=99 {START + 5}\n{free}")
    assert second.write(free, db="raw", precision="s").status == 204
    third.start()
    wait_until(lambda: not first.call(lambda services: services.handoff.queued()), "the hints are delivered", 60)
    assert_equal_to_raw(third)
    assert_undrop_is_exact(third)


@pytest.mark.slow
def test_write_is_retryable_if_no_replica_can_be_asked(cluster):
    first, *_ = downsampled(cluster, 3)
    lines = "\n".join(f"m,host={host} v=99 {START + 5}" for host in "abcdefghijkl")
    with cluster.network.drop(first, None, route="/internal/read") as fault:
        assert first.write(lines, db="d", precision="s", consistency="any").status == 503
        assert fault.hits
    cluster.advance(5)
    assert_equal_to_raw(first)


@pytest.mark.slow
def test_write_cancels_an_attempt(cluster):
    node, _ = loaded(cluster, 2)
    with cluster.network.delay(None, None, 1, route="/internal/downsample"):
        history.enable(node)
        wait_until(lambda: node.status()["downsampling"][0]["is_running"], "an attempt is running", 60, 0.1)
        write_both(node, [f"m,host=a v=99 {START + 10}"])
    history.wait_finished(node)
    assert_equal_to_raw(node)


def test_write_that_downsampling_overtakes_is_retryable_and_leaves_no_hint(cluster):
    nodes = cluster.grow(
        2, settings={**history.SETTINGS, "cluster": ['shard-writer-timeout = "30s"', 'write-timeout = "30s"']}
    )
    nodes[0].rows("CREATE DATABASE d WITH REPLICATION 1 SHARD DURATION 1d")
    history.write(nodes[0], [f"m v=1 {START}"])
    options = {"db": "d", "precision": "s", "consistency": "any", "timeout_s": 60}
    with cluster.network.block(None, None, route="/internal/shards"):
        writes = [cluster.background(one.write, f"m v=2 {FREE}", **options) for one in nodes]
        wait_until(lambda: any(one.done() for one in writes), "the owner has stored its own write")
        history.downsample(*nodes)
    assert sorted(one.result().status for one in writes) == [204, 503]


@pytest.mark.slow
def test_copies_are_repeatable_and_protected_in_raw_groups(cluster):
    first, second = loaded(cluster, 2)
    history.downsample(first, second, interval="2h")
    first.rows("CREATE DATABASE copy WITH REPLICATION 1 SHARD DURATION 4h")
    history.write(first, [f"m,host=a v=99 {START + 5}"], "copy")
    copy = "SELECT * INTO copy..m FROM m GROUP BY *"
    error = result(first, copy)["error"]
    assert all(text in error for text in ("series m,host=a ", "00:00:00Z to 2024-03-29T01:59:50Z", "dropped=1"))
    assert first.rows("SELECT count(v) FROM m", db="copy")[0][1] == 30 * 360 + 1
    first.rows("DELETE FROM m WHERE v = 99", db="copy")
    for node in (first, second):
        node.rows(copy, db="d")
        assert_collides(node, f"m,host=b v=99 {START + 5}", "copy")
    assert "part of the interval" in result(first, f"DELETE FROM m WHERE time < {START + HOUR}s", "copy")["error"]
    assert_equal_to_raw(second, "copy")

    history.write(first, [f"n v=1i {START}"], "raw")
    assert (
        "downsampled time range" in result(first, "SELECT * INTO d..:MEASUREMENT FROM m, n GROUP BY *", "raw")["error"]
    )
    first.rows("SELECT * INTO d..m FROM m GROUP BY *", db="copy")
    assert_equal_to_raw(first)
    assert_undrop_is_exact(first)

    history.write(first, [f"m,host=a v=1 {FREE}", f"m,host=b v=1 {FREE}"], "copy")
    with cluster.network.drop(None, None, route="/internal/read"):
        history.write(first, [f"m,host=h{n} v=1 {FREE + 1}" for n in range(20)], "copy")


def test_summaries_that_were_put_back_survive_undrop(cluster):
    (node,) = downsampled(cluster)
    history.create(node, database="saved")
    node.rows("SELECT * INTO saved..m FROM m GROUP BY *", db="d")
    node.rows("DROP SERIES FROM m WHERE host = 'a'", db="d")
    node.rows("SELECT * INTO d..m FROM m GROUP BY *", db="saved")
    assert_equal_to_raw(node)
    node.rows("UNDROP RETENTION POLICY autogen ON d")
    assert_equal_to_raw(node)
    assert_collides(node, f"m,host=a v=99 {START + 5}")


@pytest.mark.slow
def test_restores_and_imports_add_what_does_not_collide(cluster, tmp_path):
    (node,) = loaded(cluster)
    must_run("backup", *scope(node), tmp_path / "raw")
    history.downsample(node)
    must_run("backup", *scope(node), tmp_path / "summaries")
    rejected = run("restore", *scope(node), tmp_path / "raw")
    assert (rejected.code, rejected.output.count("series m,host=")) == (1, 1), rejected.output
    must_run("restore", *scope(node), tmp_path / "summaries")

    node.rows("CREATE DATABASE long WITH SHARD DURATION 520w")
    for database in ("long", "raw", "d"):
        history.write(node, [f"m,host=a v=1 {FREE}"], database)
    for _ in range(2):
        must_run("restore", *scope(node), "-newdb", "long", tmp_path / "summaries")
        assert_equal_to_raw(node, "long")
    assert_collides(node, f"m,host=a v=99 {START + 5}", "long")

    for command in (("export", tmp_path / "lines"), ("import", tmp_path / "lines")):
        done = run_cli(command[0], *scope(node), *command[1:])
        assert done.returncode == 0, done
    assert_equal_to_raw(node)
    assert_undrop_is_exact(node)


@pytest.mark.slow
@pytest.mark.parametrize("afterwards", ["SHOW DROPPED", "DROP DROPPED {}", "UNDROP {}"])
@pytest.mark.parametrize("is_backed_up_raw", [True, False])
def test_backups_have_the_points_written_after_downsampling(cluster, tmp_path, is_backed_up_raw, afterwards):
    (node,) = loaded(cluster) if is_backed_up_raw else downsampled(cluster)
    must_run("backup", *scope(node), tmp_path / "backups")
    history.downsample(node)
    history.write(node, [f"m,host=a v=1 {FREE}"])
    moment, then = now(), totals(node)
    history.write(node, [f"m,host=a v=2 {FREE + 1}"])
    node.rows(afterwards.format(node.rows("SHOW DROPPED")[0][0]))
    must_run("backup", *scope(node), tmp_path / "backups")
    for name, options, expected in (("past", ("-at", moment), then), ("latest", (), totals(node))):
        must_run("restore", *scope(node), *options, "-newdb", name, tmp_path / "backups")
        assert is_close(totals(node, name), expected)


@pytest.mark.slow
def test_restore_reports_late_points_that_a_rename_has_made_inseparable(cluster, tmp_path):
    (node,) = downsampled(cluster)
    purge_raw_points(node)
    must_run("backup", *scope(node), tmp_path / "backups")
    moment = now()
    history.write(node, [f"m,host=a v=1 {FREE}"])
    node.rows("ALTER MEASUREMENT m RENAME TO n", db="d")
    must_run("backup", *scope(node), tmp_path / "backups")
    done = run("restore", *scope(node), "-at", moment, "-newdb", "past", tmp_path / "backups")
    assert "together with later points" in done.output
    assert_equal_to_raw(node, "past")


@pytest.mark.slow
@pytest.mark.parametrize("has_raw_points", [True, False])
def test_large_backfill_is_downsampled_too(cluster, has_raw_points):
    nodes = node, _ = downsampled(cluster, 2, 2)
    if not has_raw_points:
        purge_raw_points(node)
    write_both(node, [line for host in range(18) for line in dense(f"n,host={host}", seed=host)])
    before = node.rows("SHOW SHARD GROUPS")
    wait_until(lambda: node.rows("SHOW SHARD GROUPS") != before, "the group is reopened", 60, 0.5)
    cluster.barrier()
    history.wait_finished(*nodes)
    assert_collides(node, f"n,host=0 v=99 {START + 5}")
    assert_equal_to_raw(node)
    if has_raw_points:
        assert_undrop_is_exact(node)
    else:
        node.rows("UNDROP RETENTION POLICY autogen ON d")
        assert_collides(node, f"m,host=a v=99 {START + 5}")
        assert_equal_to_raw(node)


def test_present_gets_its_raw_points_back_when_the_clock_is_corrected(cluster):
    (node,) = loaded(cluster)
    recent = int(time.time()) // DAY * DAY
    write_both(node, dense("m,host=a", recent) + dense("m,host=b", recent))
    node.rows("ALTER RETENTION POLICY autogen ON d DOWNSAMPLE TO 1h AFTER 30d")
    history.wait_finished(node)
    cluster.shift_wall_clocks(60 * DAY)
    wait_until(lambda: node.status()["downsampling"][0]["downsampled"] > 1, "the present is downsampled", 60)
    history.wait_finished(node)
    cluster.shift_wall_clocks(-60 * DAY)
    write_both(node, [f"m,host=a v=1 {recent + 17 * HOUR}"])
    wait_until(lambda: node.status()["downsampling"][0]["downsampled"] == 1, "only the past is downsampled", 60)
    text = f"SELECT * FROM m WHERE time >= {recent}s GROUP BY *"
    assert result(node, text) == result(node, text, "raw")


@pytest.mark.slow
def test_deletes_remove_raw_points_and_whole_summaries(cluster):
    (node,) = downsampled(cluster)
    write_both(node, [f'm,host=c v={n * 50},s="{n}" {START + n}' for n in range(9)])
    for condition in (
        f"time > {START}s",
        f"time < {START + HOUR - 10}s",
        f"time = {START + 15}s",
        "v > 8.9",
        "v = 5",
        "v != 5",
        "v * 2 > 17.9",
        "v > 8.9 OR s = '1'",
        f"v > 0 AND time < {START + 60}s",
    ):
        error = result(node, f"DELETE FROM m WHERE host = 'a' AND ({condition})").get("error", "")
        assert "series m,host=a is downsampled" in error, condition
    assert_equal_to_raw(node)
    for condition in (
        f"host = 'c' AND time = {START + 1}s",
        "v > 380",
        "100 = v OR v < 0.5",
        "s =~ /3/",
        "s = '4' AND v > 5",
        f"host = 'a' AND time <= {START + HOUR - 10}s",
        f"v > 0 AND v < 10 AND time < {START + 2 * HOUR - 5}s",
    ):
        before = totals(node)
        for database in ("d", "raw"):
            node.rows(f"DELETE FROM m WHERE {condition}", db=database)
        assert totals(node) != before
        assert_equal_to_raw(node)
    write_both(node, [f"m,host=a v=1 {START + 5}"])
    assert_undrop_is_exact(node)


def test_delete_by_string_needs_summaries_that_are_known_to_be_constant(cluster):
    (node,) = cluster.grow(1)
    history.create(node)
    summary = "__summary_rows_3600s__=9i,__summary_count_string__s=9i,__summary_firstage_string__s=8i"
    constant = f'{summary},__summary_steps_string__s="constant"'
    rows = [f'k=a s="on",{constant}', f'k=b s="off",{constant}', f'k=c s="off",{summary}']
    history.write(node, [f"m,{row} {START + 1}" for row in rows])
    assert "series m,k=c is downsampled" in result(node, "DELETE FROM m WHERE s = 'on'")["error"]
    node.rows("DELETE FROM m WHERE s = 'on' AND k != 'c'", db="d")
    assert node.rows("SHOW SERIES", db="d") == [["m,k=b"], ["m,k=c"]]


def test_an_import_does_not_advise_copying_summaries_to_convert_a_field(cluster, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    (node,) = downsampled(cluster)
    history.write(node, [f"m rain=1i {history.END}"])
    (tmp_path / "m.csv").write_text(f"time,rain\n{history.END + 1},0.5\n")
    done = run_cli("import", "-host", node.address, "-database", "d", tmp_path / "m.csv")
    assert done.returncode == 1
    assert done.stderr.replace('"', "").endswith("ALTER MEASUREMENT m RENAME FIELD rain TO rain_integer\n")
