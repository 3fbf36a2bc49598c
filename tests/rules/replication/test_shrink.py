"""Shrinking from five nodes to three under load loses no acknowledged points, and retried requests succeed."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import pytest

from tests.helpers.databases import create, data_id, owned
from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import Daemon, wait_until
from tests.rules.replication.test_add_node import SETTLE_S, Client, Writer, done, fill, is_settled, values

if TYPE_CHECKING:
    from collections.abc import Sequence

WEEKS = 2


class Reader(Client):
    """Counts the points through the nodes in turn until it is stopped.

    ``failed`` lists the queries for which all retries failed. ``shrunk`` lists the counts that were lower than an
    earlier count.
    """

    def __init__(self, nodes: Sequence[Daemon], pause_s: float) -> None:
        super().__init__(nodes, pause_s)
        self.shrunk: list[tuple[int, int]] = []
        self.answers = 0

    def _run(self) -> None:
        most = 0
        while not self._is_stopped:
            found = self._count()
            if found is not None:
                if found < most:
                    self.shrunk.append((most, found))
                most = max(most, found)
                self.answers += 1
            time.sleep(self._pause_s)

    def _count(self) -> int | None:
        deadline_s, turn, answer = time.monotonic() + 20.0, 0, ""
        while time.monotonic() < deadline_s:
            nodes = self._nodes
            turn += 1
            try:
                node = nodes[(self.answers + turn) % len(nodes)]
                document = node.query("SELECT count(value) FROM cpu", db="d", consistency="quorum", timeout_s=10)
                return int(document["results"][0]["series"][0]["values"][0][1])
            except (OSError, ValueError, KeyError) as error:
                answer = f"{error!r}"
            time.sleep(0.1)
        self.failed.append(answer)
        return None


@pytest.mark.slow
def test_a_cluster_shrinks_from_five_nodes_to_three_under_load(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(5)
    create(nodes, "d", "REPLICATION 3")
    expected = fill(nodes[0], weeks=WEEKS, per_week=1_000)
    leaving = [node for node in nodes if not node.is_leader()][:2]
    staying = [node for node in nodes if node not in leaving]
    with (
        Writer(nodes, weeks=WEEKS, consistency="quorum", pause_s=by_profile(quick=0.2, full=0.01)) as writer,
        Reader(nodes, pause_s=by_profile(quick=0.5, full=0.05)) as reader,
    ):
        wait_until(
            lambda: len(writer.acknowledged) > 100 and reader.answers > 2, "writes and queries succeed", SETTLE_S
        )
        for node in leaving:
            number = data_id(node)
            # Clients keep using the node while it drains, and switch to other nodes when it exits.
            assert f"node {number} no longer owns any shards" in done(staying[0], "drain", number)
            assert f"node {number} was removed" in done(staying[0], "remove", number)
            assert node.wait_exit(SETTLE_S) == 13
            writer.leave_out(node)
            reader.leave_out(node)
        so_far = len(writer.acknowledged)
        wait_until(lambda: len(writer.acknowledged) > so_far + 200, "writes continue", SETTLE_S)
    assert (writer.failed, reader.failed, reader.shrunk) == ([], [], [])
    cluster.wait_servers(3)
    numbers = {data_id(node) for node in staying}
    assert all(owners == numbers for owners in owned(staying[0], "d").values())
    wait_until(lambda: is_settled(staying), "previous owners have removed their files", SETTLE_S)
    expected |= writer.acknowledged
    # Each remaining node holds every point. Query each node, then query one node with its peers killed.
    for node in staying:
        wait_until(lambda node=node: values(node) == expected, "each node returns every point", SETTLE_S)
    for node in staying[1:]:
        node.kill()
    wait_until(lambda: values(staying[0]) == expected, "one node alone has every point", SETTLE_S)
    assert all("Traceback" not in node.log for node in cluster.daemons)
