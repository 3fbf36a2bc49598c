"""A leader's wrong clock expires no data in a cluster, and loses no data permanently on a single node."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import wait_until

if TYPE_CHECKING:
    from tests.live.daemons import Daemon

DAY_S = 86_400
SETTINGS = {"retention": ['check-interval = "1s"']}


def checks(daemon: Daemon, service: str) -> int:
    (series,) = daemon.query(f"SHOW STATS FOR '{service}'")["results"][0]["series"]
    return int(dict(zip(series["columns"], series["values"][0], strict=True))["checks"])


def is_written(daemon: Daemon, line: str) -> bool:
    try:
        return daemon.write(line, db="d").status == 204
    except OSError:
        return False


def days(daemon: Daemon) -> list[int]:
    return sorted(row[1] for row in daemon.rows("SELECT day FROM m", db="d"))


@pytest.mark.slow
def test_leader_with_wrong_clock_expires_only_old_points(cluster: InProcessCluster) -> None:
    leader = cluster.add(settings=SETTINGS).start()
    others = [cluster.add(join=[leader.meta_address]).start() for _ in range(2)]
    cluster.wait_servers(3)
    leader.query("CREATE DATABASE d WITH DURATION 30d REPLICATION 3 SHARD DURATION 1d")
    now_s = int(time.time())
    lines = "\n".join(f"m day={day}i {now_s - day * DAY_S}" for day in range(20))
    assert others[0].write(lines, db="d", precision="s", consistency="all").status == 204

    leader.clock_offset_s = 400 * DAY_S
    wait_until(lambda: "clock is wrong" in leader.log, "the leader detects its wrong clock")
    seen = checks(leader, "retention")
    wait_until(lambda: checks(leader, "retention") >= seen + 2, "two retention checks", pause_s=0.2)
    assert all(days(node) == list(range(20)) for node in cluster.running())
    assert any(check["name"] == "clock" for check in others[0].get("/health").json["checks"])
    assert leader.write("untimed v=1", db="d").status == 204, "the point is within the retention period"
    recent = "SELECT v FROM untimed WHERE time > now() - 1h AND time < now() + 1h"
    assert len(leader.rows(recent, db="d")) == len(others[0].rows(recent, db="d", consistency="quorum")) == 1

    leader.clock_offset_s = -400 * DAY_S
    leader.query("ALTER RETENTION POLICY autogen ON d DURATION 5d")
    wait_until(lambda: all(len(days(node)) < 8 for node in cluster.running()), "old points still expire", pause_s=0.2)
    assert set(range(5)) <= set(days(leader))

    leader.clock_offset_s = 0
    wait_until(
        lambda: "clock agrees with the other nodes again" in leader.log, "the leader detects the corrected clock"
    )
    wait_until(lambda: leader.get("/health").json["status"] == "pass", "the leader is healthy", pause_s=0.2)

    leader.kill()
    leader.clock_offset_s = -400 * DAY_S
    leader.start(wait=False)
    wait_until(lambda: is_written(leader, "first v=1"), "the node accepts a write")
    assert leader.rows("SELECT v FROM first WHERE time > now() - 1h", db="d"), "the point has the cluster time"


def test_clock_jump_on_single_node_loses_no_data(cluster: InProcessCluster) -> None:
    often = {"continuous_queries": ['run-interval = "100ms"']}
    node = cluster.add(settings=SETTINGS | often).start()
    node.query("CREATE DATABASE e")
    node.query("CREATE CONTINUOUS QUERY q ON e BEGIN SELECT count(v) INTO n FROM m GROUP BY time(1s) END")
    now_s = int(time.time())
    ahead = "\n".join(f"m v=1 {now_s + second}" for second in range(20))
    assert node.write(ahead, db="e", precision="s").status == 204
    wait_until(lambda: node.rows("SELECT count FROM n", db="e"), "the query runs", pause_s=0.2)
    node.query("CREATE DATABASE d WITH DURATION 30d REPLICATION 1 SHARD DURATION 1d")
    lines = "\n".join(f"m day={day}i {now_s - day * DAY_S}" for day in range(20))
    assert node.write(lines, db="d", precision="s").status == 204
    node.clock_offset_s = 400 * DAY_S
    assert node.write(lines, db="d", precision="s").status == 204, "no point is rejected as too old"
    assert "cannot delete relative to now()" in node.query("DELETE FROM m WHERE time < now()", db="e")["error"]
    wait_until(lambda: days(node) == [], "all points expire", pause_s=0.2)
    meanwhile_s = int(time.time())
    assert node.write(f"m v=2 {meanwhile_s}", db="e", precision="s").status == 204
    wait_until(lambda: time.time() > meanwhile_s + 3, "its window is over")
    node.clock_offset_s = 0
    for number, *_ in node.rows("SHOW DROPPED"):
        node.rows(f"UNDROP {number}")
    assert days(node) == list(range(20))
    found = f"SELECT count FROM n WHERE time = {meanwhile_s}s"
    wait_until(lambda: node.rows(found, db="e"), "the continuous query resumes", pause_s=0.2)
    node.kill()
    node.clock_offset_s = -now_s
    node.start()
    assert "cannot delete relative to now()" in node.query("DELETE FROM m WHERE time > now() - 1h", db="d")["error"]


def test_first_write_succeeds_after_all_hosts_were_suspended_for_days(cluster):
    nodes = cluster.grow(2)
    nodes[0].rows("CREATE DATABASE d")
    for node in nodes:
        cluster.shift_wall_clocks(2 * 86_400)
        cluster.advance(3)
        assert node.write("m v=1", db="d").status == 204
