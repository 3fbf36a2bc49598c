"""SQL in a cluster whose nodes run different releases."""

import pytest

from tests.live.daemons import Cluster
from tests.live.released import released_environ
from tests.rules.sql.test_aggregates import sql_rows

pytestmark = pytest.mark.slow


def test_pushdown_falls_back_to_scan_for_owner_on_previous_release(cluster: Cluster) -> None:
    old = cluster.add(environ=released_environ("0.2.0")).start()
    new = cluster.add(join=[old.meta_address]).start()
    cluster.wait_servers(2)
    new.query("CREATE DATABASE db WITH REPLICATION 1")
    hosts = [f"h{number}" for number in range(8)]  # enough hosts that each node's shard gets some
    lines = [f"cpu,host={host} other=1 1\ncpu,host={host}x v=2 1\ncpu,host={host}x other=1 2" for host in hosts]
    assert new.write("\n".join(lines), db="db").status == 204
    text = "SELECT host, count(*) AS rows, max(v) AS v FROM cpu GROUP BY host ORDER BY host"
    expected = [row for host in hosts for row in ((host, 1, None), (host + "x", 2, 2))]
    assert [tuple(row.values()) for row in sql_rows(new, text)] == expected
    assert new.rows("SHOW STATS FOR 'rowReads'") == [[0, 0, 1]]  # aggregates, limited scans, scans
    assert sql_rows(old, "SELECT sum(v) AS v FROM cpu") == [{"v": 16}]
