"""Downsampling starts only after a rolling upgrade has finished."""

import pytest

from tests.live.daemons import wait_until
from tests.live.released import released_environ
from tests.rules.downsampling import history
from tests.rules.downsampling.history import result
from tests.rules.downsampling.test_lifecycle import assert_equal_to_raw

pytestmark = pytest.mark.slow


def test_clause_waits_until_every_node_is_upgraded(cluster):
    nodes = cluster.grow(2, environ=released_environ("0.2.0"), settings=history.SETTINGS)
    for database in ("d", "raw"):
        history.create(nodes[0], 2, database)
        history.write_regular(nodes[0], database)
    statement = f"ALTER RETENTION POLICY autogen ON d {history.clause()}"
    for node, is_rejected in zip(nodes, (True, False), strict=True):
        node.stop()
        node.environ = {}
        node.start()
        cluster.leader()
        if is_rejected:
            assert "upgrade the remaining nodes" in result(node, statement)["error"]
    wait_until(lambda: "error" not in str(nodes[0].query(statement)), "the clause is accepted", 60, 0.2)
    history.wait_finished(*nodes)
    assert_equal_to_raw(nodes[1])


def test_late_writes_wait_for_the_last_node_of_0_3_0(cluster):
    first, second = nodes = cluster.grow(2, environ=released_environ("0.3.0"), settings=history.SETTINGS)
    history.create(first, 2)
    history.write_regular(first)
    history.downsample(*nodes)

    def write(key):
        return first.write(f"{key} v=1 {history.START}", db="d", precision="s")

    def upgrade(node):
        node.stop()
        node.environ = {}
        node.start()
        cluster.leader()

    upgrade(first)
    response = write("m,host=new")
    assert (response.status, b"upgrade the remaining nodes" in response.body) == (503, True), response.body
    upgrade(second)
    wait_until(lambda: write("m,host=new").status == 204, "the new series is accepted", 60, 0.2)
    wait_until(lambda: write("m,host=a").status == 400, "the summarized series is rejected", 60, 0.2)
