"""Continuous queries correct themselves after late writes, and can be backfilled."""

from __future__ import annotations

import json
import random
import re
import time

import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import Daemon, wait_until

OFTEN = {"continuous_queries": ['run-interval = "100ms"']}
HOUR = 3600


def start(cluster: InProcessCluster, /, **settings: list[str]) -> Daemon:
    (node,) = cluster.grow(1, settings=OFTEN | settings)
    node.rows("CREATE DATABASE d")
    return node


def create(node: Daemon, name: str, select: str, resample: str = "") -> None:
    node.rows(f"CREATE CONTINUOUS QUERY {name} ON d {resample} BEGIN {select} END")


def write(node: Daemon, *lines: str, **params: str) -> None:
    response = node.write("\n".join(lines), db="d", precision="s", **params)
    assert response.status == 204, response.body


def values(node: Daemon, select: str) -> dict[int, float] | None:
    """Return the result by timestamp, or None while the cluster cannot run the query."""
    (result,) = node.query(select, db="d", epoch="s").get("results", [{"error": ""}])
    return None if "error" in result else dict(row for one in result.get("series", ()) for row in one["values"])


def wait_for(node: Daemon, select: str, expected: dict[int, float] | None) -> None:
    assert expected
    wait_until(lambda: values(node, select) == expected, f"{select} returns {expected}", 40.0, pause_s=0.1)


def corrections(node: Daemon, name: str) -> int:
    entries = [json.loads(line) for line in node.log.splitlines() if "continuous query corrected" in line]
    return sum(entry["name"] == name for entry in entries)


def hours_ago(hours: int) -> int:
    return (int(time.time()) // HOUR - hours) * HOUR


@pytest.mark.slow
def test_only_windows_with_late_points_are_recomputed(cluster: InProcessCluster) -> None:
    node, early, late = start(cluster), hours_ago(20), hours_ago(2)
    create(node, "hours", "SELECT sum(v) AS v INTO hours FROM minutes GROUP BY time(1h)")
    create(node, "minutes", "SELECT sum(v) AS v INTO minutes FROM m GROUP BY time(1m) fill(0)")
    create(node, "own", "SELECT sum(v) AS total INTO m FROM m GROUP BY time(1m)")
    create(node, "cycle", "SELECT sum(v) AS v INTO c FROM c GROUP BY time(1m)")
    create(node, "marker", "SELECT sum(v) INTO marked FROM marker GROUP BY time(1m)")
    write(node, f"m v=9 {hours_ago(26)}", f"m v=1 {early}", f"m v=2 {late}", f"c v=1 {late + 1}")
    past = f"WHERE time < {late + HOUR}s"
    wait_for(node, f"SELECT v FROM hours {past}", {early: 1, late: 2})
    wait_for(node, "SELECT total FROM m", {early: 1, late: 2})
    write(node, f"m v=5 {late + 59}")
    wait_for(node, f"SELECT v FROM hours {past}", {early: 1, late: 7})
    wait_for(node, "SELECT total FROM m", {early: 1, late: 7})
    for value in range(3):
        write(node, f"marker v={value} {late}")
        wait_for(node, "SELECT sum FROM marked", {late: value})
        if value == 1:
            node.stop()
            node.start()
    assert [corrections(node, name) for name in ("minutes", "own", "cycle")] == [3, 3, 0]


def test_source_named_by_the_default_alias_is_corrected(cluster: InProcessCluster) -> None:
    node, late = start(cluster), hours_ago(3)
    create(node, "q", 'SELECT sum(v) INTO n FROM "default".m GROUP BY time(1m)')
    write(node, f"m v=1 {late}")
    wait_for(node, "SELECT sum FROM n", {late: 1})


def test_cycle_through_the_default_alias_is_detected(cluster: InProcessCluster) -> None:
    node, backfill = start(cluster), "BACKFILL CONTINUOUS QUERY q ON d FROM now() - 1h"
    create(node, "q", 'SELECT sum(v) AS v INTO "default".m FROM autogen.m GROUP BY time(1m)')
    assert "reads its own results" in node.query(backfill)["results"][0]["error"]
    node.rows('CREATE RETENTION POLICY "default" ON d DURATION INF REPLICATION 1')
    assert "error" not in node.query(backfill)["results"][0]


def test_renamed_points_are_not_late(cluster: InProcessCluster) -> None:
    node, early, late = start(cluster), hours_ago(5), hours_ago(3)
    write(node, f"m,h=a v=1 {early}")
    create(node, "q", "SELECT count(v) INTO n FROM m GROUP BY time(1m)")
    node.rows("ALTER MEASUREMENT m RENAME TAG h VALUE 'a' TO 'b'", db="d")
    write(node, f"m,h=b v=1 {late}")
    wait_for(node, "SELECT count FROM n", {late: 1})


def test_rename_does_not_duplicate_results(cluster: InProcessCluster) -> None:
    node, late = start(cluster), hours_ago(3)
    select = "SELECT sum(v) INTO n FROM m GROUP BY time(1h), *"
    renames = [f"ALTER MEASUREMENT {name} RENAME TAG h VALUE 'a' TO 'b'" for name in "mn"]
    create(node, "q", select)
    write(node, f"m,h=a v=100 {late}")
    wait_for(node, "SELECT sum(sum) FROM n", {0: 100})
    for rename in renames:
        assert '"q" on "d"' in node.query(rename, db="d")["results"][0]["error"]
    node.rows(";".join(["DROP CONTINUOUS QUERY q ON d", *renames]), db="d")
    create(node, "q", select)
    write(node, f"m,h=c v=1 {late}")
    wait_for(node, "SELECT sum(sum) FROM n", {0: 101})
    assert '"q" on "d"' in node.query("ALTER MEASUREMENT m RENAME TO o", db="d")["results"][0]["messages"][0]["text"]


def test_correction_repeats_overlapping_runs(cluster: InProcessCluster) -> None:
    node = start(cluster)
    hours = range(hours_ago(12), hours_ago(0), HOUR)
    create(node, "q", "SELECT sum(v) INTO n FROM m GROUP BY time(1h) fill(previous)", "RESAMPLE FOR 3h")
    for value in (1, 2):
        write(node, f"m v={value} {hours[0]}")
        wait_for(node, "SELECT sum FROM n", dict.fromkeys(hours[:3], value))


def test_late_points_survive_a_crash_before_the_correction(cluster: InProcessCluster) -> None:
    node, late = start(cluster, continuous_queries=['run-interval = "1h"']), hours_ago(3)
    create(node, "q", "SELECT count(v) INTO n FROM m GROUP BY time(1m)")
    write(node, f"m v=1 {late}")
    node.kill()
    node.settings = OFTEN
    wait_for(node.start(), "SELECT count FROM n", {late: 1})


@pytest.mark.slow
def test_results_converge_across_nodes_and_a_leader_failure(cluster: InProcessCluster) -> None:
    rng, nodes = random.Random(36), cluster.grow(3, settings=OFTEN)
    leader = cluster.leader()
    leader.rows("CREATE DATABASE d WITH REPLICATION 1")
    create(leader, "q", "SELECT sum(v) INTO n FROM m GROUP BY time(1s)")

    def write_and_sum() -> dict[int, float] | None:
        for _ in range(60):
            at_s = int(time.time()) - rng.randrange(rng.choice((2, 20, 2000)))
            write(rng.choice(nodes), f"m,h={rng.randrange(9)} v={rng.randrange(1000)} {at_s}")
        return values(leader, "SELECT sum(v) FROM m GROUP BY time(1s) fill(none)")

    wait_for(leader, "SELECT sum FROM n", write_and_sum())
    expected = write_and_sum()
    leader.kill()
    successor = cluster.leader()
    leader.start()
    wait_for(successor, "SELECT sum FROM n", expected)


def test_partly_expired_windows_keep_their_results(cluster: InProcessCluster) -> None:
    node, now_s = start(cluster), int(time.time())
    node.rows("CREATE RETENTION POLICY short ON d DURATION 1h REPLICATION 1")
    end_s = now_s - 60
    select = f"SELECT sum(v) INTO n FROM short.m GROUP BY time(6h, {end_s % (6 * HOUR)}s)"
    create(node, "q", select, "RESAMPLE EVERY 1s FOR 18h")
    wait_until(lambda: "continuous query executed" in node.log, "the first run")
    write(node, f"n sum=100 {end_s - 6 * HOUR}")
    write(node, f"m v=1 {end_s - 1}", f"m v=2 {end_s}", rp="short")
    wait_until(lambda: "continuous query not corrected" in node.log, "the window is skipped")
    (result,) = node.query("BACKFILL CONTINUOUS QUERY q ON d FROM 0")["results"]
    assert "were skipped" in result["messages"][0]["text"]
    wait_for(node, "SELECT sum FROM n", {end_s - 6 * HOUR: 100, end_s: 2})


@pytest.mark.slow
def test_backfill_computes_whole_windows_within_query_limits(cluster: InProcessCluster) -> None:
    node = start(cluster, cluster=["max-select-buckets = 12"])
    node.rows("ALTER RETENTION POLICY autogen ON d SHARD DURATION 100d")
    write(node, *(f"m v=1 {1704063600 + hour * HOUR}" for hour in range(366 * 24)))
    for name, interval in (("months", "1mo"), ("days", "1d")):
        create(node, name, f"SELECT count(v) INTO {name} FROM m GROUP BY time({interval}) tz('Europe/Berlin')")
    assert node.rows("BACKFILL CONTINUOUS QUERY months ON d FROM '2024-02-15' TO '2024-04-01'")[0][1] == 2
    assert list(values(node, "SELECT count FROM months").values()) == [29 * 24, 31 * 24 - 1]
    assert node.rows("BACKFILL CONTINUOUS QUERY days ON d FROM '1700-01-01' TO '2262-01-01'")[0][1] == 366
    assert sorted(values(node, "SELECT count FROM days").values()) == [23, *[24] * 364, 25]
    monthly = "SELECT count(v) FROM m WHERE time < '2025-01-01' {} GROUP BY time(1mo)"
    assert sum(values(node, monthly.format("")).values()) == 366 * 24 - 1
    assert "(13/12)" in str(node.query(monthly.format("AND time >= '2023-12-31'"), db="d"))

    create(node, "cycle", "SELECT sum(v) AS v INTO m FROM m GROUP BY time(1h)")
    for rest, error in (
        ("missing ON d FROM 0", "continuous query not found"),
        ("days ON d FROM now() TO 0", "FROM must be before TO"),
        ("days ON d FROM 'yesterday'", "'yesterday'"),
        ("cycle ON d FROM 0", "reads its own results"),
    ):
        assert error in node.query(f"BACKFILL CONTINUOUS QUERY {rest}")["results"][0]["error"]

    create(node, "slow", "SELECT count(v) INTO n FROM m GROUP BY time(1s)")
    running = cluster.background(node.query, "BACKFILL CONTINUOUS QUERY slow ON d FROM 0")
    (row,) = wait_until(lambda: [row for row in node.rows("SHOW QUERIES") if "BACKFILL" in row[1]], "it is listed")
    node.rows(f"KILL QUERY {row[0]}")
    assert re.search(r"interrupted; .* repeat it with FROM '202", running.result()["results"][0]["error"])


def test_backfill_requires_the_privileges_of_the_stored_query(cluster: InProcessCluster) -> None:
    node, admin = cluster.add(settings={"http": ["auth-enabled = true"]}).start(), {"u": "root", "p": "secret"}
    node.rows("CREATE USER root WITH PASSWORD 'secret' WITH ALL PRIVILEGES")
    node.rows(
        "CREATE USER ann WITH PASSWORD 'secret'; CREATE DATABASE d; CREATE DATABASE s; CREATE DATABASE t", **admin
    )
    node.rows("CREATE CONTINUOUS QUERY q ON d BEGIN SELECT sum(v) INTO t..n FROM s..m GROUP BY time(1h) END", **admin)
    for privileges in ("READ READ WRITE", "ALL WRITE WRITE", "ALL READ READ", "ALL READ WRITE"):
        for privilege, database in zip(privileges.split(), "dst", strict=True):
            node.rows(f"REVOKE ALL ON {database} FROM ann; GRANT {privilege} ON {database} TO ann", **admin)
        response = node.query("BACKFILL CONTINUOUS QUERY q ON d FROM 0", u="ann", p="secret")
        assert ("written" if privileges == "ALL READ WRITE" else "not authorized") in str(response)
