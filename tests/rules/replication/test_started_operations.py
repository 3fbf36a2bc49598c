"""A drain, removal or replacement that the cluster will complete is never reported as refused."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from dsdb_cli.commands import node as node_commands
from dsdbd.meta.commands import CancelMoves
from tests.helpers.databases import create, data_id, owned
from tests.live.daemons import wait_until
from tests.rules.replication.test_add_node import SETTLE_S, done, fill, holdings, moves, node_command, values

if TYPE_CHECKING:
    from tests.inprocess.cluster import InProcessCluster, Node

pytestmark = pytest.mark.slow
FILES, SIZES = "/internal/files", "/internal/sizes"


def three_nodes(cluster: InProcessCluster) -> tuple[list[Node], set[int]]:
    """Return three nodes, starting with the leader, and the values that they store in two replicas."""
    nodes = sorted(cluster.grow(3), key=lambda node: not node.is_leader())
    create(nodes, "d", "REPLICATION 2")
    return nodes, fill(nodes[0], weeks=1, per_week=50)


@pytest.mark.parametrize("op", ["drain", "remove", "replace"])
def test_the_command_outlasts_an_obstacle_that_appears_after_its_start(cluster: InProcessCluster, op: str) -> None:
    (asked, other, leaving), expected = three_nodes(cluster)
    number = data_id(leaving)
    words = [op, number, *([data_id(other)] if op == "replace" else [])]
    with cluster.network.block(None, None, route=FILES):
        command = cluster.background(node_command, asked, *words)
        wait_until(lambda: moves(asked), "the transfers have started")
        silence = cluster.network.drop(asked, other, route=SIZES)
        if op == "drain":  # Unlike a removal, a drain needs the other node only if a transfer has to be planned again.
            asked.call(lambda services: services.node.metadata.propose(CancelMoves(replaces=int(number))))
    with silence:
        wait_until(lambda: command.done() or silence.hits > 4, "the other node seems to be down", SETTLE_S)
    finished = command.result()
    assert finished.returncode == 0, finished.stderr
    assert "waiting: " in finished.stdout and f"dsdb node cancel {number}" in finished.stdout
    assert (number in holdings(asked)) == (op == "drain")
    assert all(number not in owners for owners in owned(asked, "d").values())
    assert values(asked) == expected


def test_a_lasting_obstacle_is_reported_with_the_pending_removal(
    cluster: InProcessCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(node_commands, "MAX_OUTAGE_S", 3.0)
    (asked, other, leaving), _ = three_nodes(cluster)
    number = data_id(leaving)
    pending = f"the removal of data node {number} has already started"
    with cluster.network.drop(asked, other, route=SIZES):
        refused = node_command(asked, "remove", number)
    assert (refused.returncode, pending in refused.stdout, holdings(asked)[number]["draining"]) == (1, False, False)

    with cluster.network.block(None, None, route=FILES):
        command = cluster.background(node_command, asked, "remove", number)
        wait_until(lambda: moves(asked), "the transfers have started")
        silence = cluster.network.drop(asked, other, route=SIZES)
    with silence:
        assert (command.result().returncode, pending in command.result().stderr) == (1, True)
        assert pending in node_command(asked, "remove", number).stdout
        done(asked, "cancel", number)
    cluster.advance(10)
    assert holdings(asked)[number]["state"] == "up"


def test_losing_the_connection_to_the_removed_node_is_explained(
    cluster: InProcessCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(node_commands, "MAX_OUTAGE_S", 0.0)
    monkeypatch.setattr(node_commands, "POLL_S", 10.0)  # The leader completes the removal between two requests.
    (other, _, leaving), _ = three_nodes(cluster)
    number = data_id(leaving)
    finished = node_command(leaving, "remove", number)
    assert number not in holdings(other)
    assert "run 'dsdb node list' on another node to see the result" in finished.stderr
