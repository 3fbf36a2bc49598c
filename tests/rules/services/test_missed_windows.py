"""Continuous queries report the windows that they cannot keep complete, and never spoil complete windows."""

from __future__ import annotations

import json
import time

import pytest

from dsdbd.meta.commands import PruneShardGroups, RecordBackfill
from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import Daemon, wait_until
from tests.rules.downsampling.history import DAY, HOUR, SETTINGS, START, result
from tests.rules.services.test_continuous_query_corrections import create, hours_ago, start, values, wait_for, write

HOURLY = "SELECT sum(v) INTO o FROM m GROUP BY time(1h)"


def advised(node: Daemon, **params: str) -> list[str]:
    notices = json.loads(node.get("/health", **params).body)["notices"]
    return [one.split("run: ")[-1] for one in notices if "BACKFILL" in one]


@pytest.mark.slow
def test_notice_lasts_on_all_nodes_until_the_backfill(cluster: InProcessCluster) -> None:
    nodes, leader = cluster.grow(3), cluster.leader()
    leader.rows("CREATE DATABASE d WITH REPLICATION 2")
    create(leader, '"my q"', HOURLY)
    cluster.barrier()
    write(leader, f"m v=1 {START + 5}", f"m v=2 {START + DAY}", f"m other=1 {START - DAY}")
    statement = """BACKFILL CONTINUOUS QUERY "my q" ON d FROM '2024-03-29T00:00:00Z' TO '2024-03-30T01:00:00Z'"""
    cluster.advance(11)
    leader.kill()
    successor = cluster.leader()
    leader.start()
    cluster.barrier()
    assert [advised(node) for node in nodes] == [[statement]] * 3
    assert any(statement in one for one in successor.status()["notices"])
    successor.rows(statement.replace("30T01", "29T12"))
    (rest,) = advised(successor)
    assert rest == statement.replace("29T00", "29T12")
    write(successor, f"m v=3 {START + DAY}", consistency="all")  # The backfill includes this unreported point.
    cluster.leader().rows(rest)
    cluster.advance(11)
    assert not any(map(advised, nodes))
    assert values(successor, "SELECT sum FROM o") == {START: 1, START + DAY: 3}


@pytest.mark.slow
def test_notice_survives_a_crash_and_an_earlier_backfill(cluster: InProcessCluster) -> None:
    node = start(cluster)
    create(node, "q", HOURLY)
    earlier = RecordBackfill("d", "q", 0, 2**62, node.call(lambda services: services.node.metadata.state.index))
    write(node, f"m v=1 {START}")
    node.kill()
    node.start()
    wait_until(lambda: advised(node), "the notice appears")
    node.call(lambda services: services.node.metadata.propose(earlier))
    node.rows(*advised(node))
    node.kill()
    node.start()
    cluster.advance(6)
    assert not advised(node)
    assert values(node, "SELECT sum FROM o") == {START: 1}


@pytest.mark.slow
def test_notice_omits_the_windows_between_late_points(cluster: InProcessCluster) -> None:
    node = start(cluster)
    create(node, "q", HOURLY)
    write(node, f"m,h=a v=1 {START + DAY}", f"m,h=b v=2 {START + DAY}")
    node.rows(*wait_until(lambda: advised(node), "the notice appears"))
    node.rows("DROP SERIES FROM m WHERE h = 'b'", db="d")
    for late in (START, START + 2 * DAY):
        write(node, f"m,h=a v=1 {late}")
        cluster.advance(6)
    node.query(*advised(node))
    assert not advised(node)
    assert values(node, "SELECT sum FROM o") == {START: 1, START + DAY: 3, START + 2 * DAY: 1}


def test_resampled_windows_need_no_backfill(cluster: InProcessCluster) -> None:
    node, late = start(cluster), hours_ago(40)
    create(node, "q", HOURLY, "RESAMPLE FOR 3d")
    create(node, "chained", "SELECT max(sum) INTO p FROM o GROUP BY time(1h)")
    write(node, f"m v=1 {late}")
    wait_for(node, "SELECT max FROM p", {late: 1})
    cluster.advance(6)
    assert not advised(node)


def test_only_administrators_see_names(cluster: InProcessCluster) -> None:
    node, admin = cluster.add(settings={"http": ["auth-enabled = true"]}).start(), {"u": "root", "p": "secret"}
    node.rows("CREATE USER root WITH PASSWORD 'secret' WITH ALL PRIVILEGES")
    node.rows(f"CREATE DATABASE d; CREATE CONTINUOUS QUERY payroll ON d BEGIN {HOURLY} END", **admin)
    write(node, f"m v=1 {START}", **admin)
    assert "payroll" not in wait_until(lambda: advised(node), "the notice appears")[0]
    assert "payroll" in advised(node, **admin)[0]


def test_window_longer_than_the_retention_gets_a_warning(cluster: InProcessCluster) -> None:
    node = start(cluster)
    node.rows("CREATE RETENTION POLICY raw ON d DURATION 30d REPLICATION 1")
    for name, call, interval in (("a", "sum(v)", "1mo"), ("b", "difference(sum(v))", "3w"), ("c", "sum(v)", "3w")):
        select = f"SELECT {call} INTO o FROM raw.m GROUP BY time({interval})"
        response = result(node, f"CREATE CONTINUOUS QUERY {name} ON d BEGIN {select} END")
        assert ("longer than the retention" in str(response)) == (name != "c")
    assert ': "b" on "d";' in result(node, "ALTER RETENTION POLICY raw ON d DURATION 31d")["messages"][0]["text"]
    assert "messages" not in result(node, "ALTER RETENTION POLICY autogen ON d DURATION 2w")


def test_expired_points_do_not_spoil_a_complete_result(cluster: InProcessCluster) -> None:
    node, first = start(cluster, **SETTINGS), (int(time.time()) // (4 * DAY) - 3) * 4 * DAY
    node.rows("CREATE RETENTION POLICY raw ON d DURATION INF REPLICATION 1 SHARD DURATION 1d")
    write(node, *(f"m v=1 {first + day * DAY}" for day in range(8)), rp="raw")
    write(node, f"o sum=4 {first}")
    node.rows(f"ALTER RETENTION POLICY raw ON d DURATION {int(time.time()) - first - 50 * HOUR}s SHARD DURATION 1d")
    wait_for(node, "SELECT sum(v) FROM raw.m", {0: 6})
    create(node, "q", "SELECT sum(v) INTO o FROM raw.m GROUP BY time(4d)", "RESAMPLE FOR 40d")
    complete = {first: 4, first + 4 * DAY: 4}
    wait_for(node, "SELECT sum FROM o", complete)

    node.rows("ALTER RETENTION POLICY raw ON d DURATION INF")
    for row in node.rows("SHOW DROPPED"):
        node.rows(f"DROP DROPPED {row[0]}")
    node.call(lambda services: services.node.metadata.propose(PruneShardGroups(2**62)))
    assert "were skipped" in str(result(node, "BACKFILL CONTINUOUS QUERY q ON d FROM 0"))
    assert values(node, "SELECT sum FROM o") == complete
