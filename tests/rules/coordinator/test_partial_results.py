"""Nodes exchange aggregates as partial results, whose size depends on the result and not on the point count."""

from __future__ import annotations

import re

import pytest

from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import META_ONLY

HOUR_NS = 3_600_000_000_000
HOSTS, HOURS = 20, 12
DOUBLE_GROUPBY = f"SELECT mean(v) FROM m WHERE time >= 0 AND time < {HOURS}h GROUP BY time(1h), host"


def bytes_that_came(node: Node) -> int:
    lines = [row[0] for row in node.rows(f"EXPLAIN ANALYZE {DOUBLE_GROUPBY}", db="d")]
    (line,) = [line for line in lines if re.search(r": \d+ select requests? for ", line)]
    found = re.search(r", (\d+) bytes received", line)
    assert found is not None, line
    return int(found[1])


def write(node: Node, step_ns: int, offset_ns: int) -> int:
    lines = [
        f"m,host=h{host} v={time_ns % 977} {time_ns}"
        for host in range(HOSTS)
        for time_ns in range(offset_ns, HOURS * HOUR_NS, step_ns)
    ]
    assert node.write("\n".join(lines), db="d").status == 204
    return len(lines)


@pytest.mark.slow
def test_coordinator_receives_partial_results_instead_of_points(cluster: InProcessCluster) -> None:
    owner = cluster.add().start()
    asker = cluster.add(join=[owner.meta_address], settings=META_ONLY).start()
    owner.query("CREATE DATABASE d")
    points = write(owner, HOUR_NS // 10, 0)
    few = bytes_that_came(asker)
    answer = asker.query(DOUBLE_GROUPBY, db="d")
    assert answer == owner.query(DOUBLE_GROUPBY, db="d")
    rows = sum(len(series["values"]) for series in answer["results"][0]["series"])
    assert rows == HOSTS * HOURS

    points += write(owner, HOUR_NS // 100, 1)
    many = bytes_that_came(asker)
    assert asker.rows("SELECT count(v) FROM m", db="d")[0][1] == points > 50 * rows
    # Ten times as many points yield the same windows and groups. Only the encoded size of integers may differ.
    assert many < 1.2 * few
    assert many < 64 * rows, "a window of a group is a few numbers"
