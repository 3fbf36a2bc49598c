"""PromQL during an upgrade, and on the data of earlier releases."""

import pytest

from tests.live.daemons import wait_until
from tests.live.promql.test_mixed_cluster import prefix
from tests.live.released import released_environ
from tests.reference.promql.servers import database_api
from tests.rules.promql.test_cluster import DATA, EXPECTED, WEEK_MS, total

pytestmark = pytest.mark.slow


def test_rolling_upgrade(cluster):
    first, second = cluster.grow(2, environ=released_environ("0.2.0"))
    first.rows("CREATE DATABASE d WITH REPLICATION 1")
    database_api(first.url(""), "d").write(DATA)

    def upgrade(node):
        node.stop()
        node.environ = {}
        node.start()

    upgrade(first)
    assert "upgrade it first" in total(first, "d").text
    upgrade(second)
    wait_until(lambda: total(first, "d").status == 200, "the second node is reachable")
    assert total(first, "d").series == total(second, "d").series == EXPECTED


def test_points_of_the_first_release_are_metrics(cluster):
    (node,) = cluster.grow(1, environ=released_environ("0.1.0"))
    node.rows("CREATE DATABASE d")
    lines = [f"m,n={n} value={n} {week * WEEK_MS}" for n in range(30) for week in range(3)]
    assert node.write("\n".join(lines), db="d", precision="ms").status == 204
    node.stop()
    node.environ = {}
    assert total(node.start(), "d").series == EXPECTED


def test_batches_with_an_owner_that_cannot_draw_examples(cluster):
    (old,) = cluster.grow(1, environ=released_environ("0.3.0"))
    small_limits = "import dsdbd.limits; dsdbd.limits.MAX_PROMQL_SAMPLES = 400"
    new = cluster.add(join=[old.meta_address], installed=True, prefix=prefix(small_limits)).start()
    cluster.wait_servers(2)
    old.rows("CREATE DATABASE d WITH REPLICATION 1")
    database_api(old.url(""), "d").write(DATA)
    assert total(new, "d").series == total(old, "d").series == EXPECTED
    # The old owner cannot compile a list of this length.
    listed = "|".join(f"{n}{'x' * 50 * (n >= 30)}" for n in range(20_000))
    found = database_api(new.url(""), "d").instant(f'sum(sum_over_time(m{{n=~"({listed}).*"}}[4w]))', 3 * WEEK_MS)
    assert found.kind == "error"
