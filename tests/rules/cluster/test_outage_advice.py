"""Advice that is hard to undo is given only for a node that has been down for a long time."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import pytest

from dsdbd.cluster.membership.detection import failure_detector
from tests.helpers.databases import create, data_id
from tests.inprocess.programs import run_cli
from tests.live.daemons import wait_until
from tests.rules.cluster.test_open_join import host
from tests.rules.replication.test_add_node import done, fill, node_command

if TYPE_CHECKING:
    from tests.inprocess.cluster import InProcessCluster, Node

pytestmark = pytest.mark.slow
HARD_TO_UNDO = re.compile(r"node (replace|remove)|FORCE|remove (it|them)")
LONG_S = 20.0


@pytest.fixture(autouse=True)
def shorter_outage(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failure_detector, "LONG_OUTAGE_S", LONG_S)


def status(node: Node) -> str:
    return run_cli("status", "-host", node.address).stdout


def test_advice_waits_for_a_long_outage(cluster: InProcessCluster) -> None:
    first = host(cluster).start()
    second, third = (host(cluster, first).start() for _ in range(2))
    cluster.wait_servers(3)
    create([first, second, third], "d", "REPLICATION 1")
    fill(first, weeks=1, per_week=50)
    number = data_id(third)
    third.kill()
    first.wait_down(third)
    said = {
        "is unreachable": status(first),
        "is down": first.get("/health").body.decode(),
        "start an owner first": node_command(first, "remove", number).stdout,
        "needs every node": str(first.query("ALTER MEASUREMENT cpu RENAME TO other", db="d")),
        "cannot take part": node_command(first, "renew-secret").stderr,
    }
    for cause, text in said.items():
        assert cause in text and not HARD_TO_UNDO.search(text), text
    assert not any(row["is_long_outage"] for row in first.status()["nodes"])

    cluster.advance(LONG_S)
    assert f"if it is permanently lost, run: dsdb node replace {number} NEW" in status(first)
    assert f"DROP DATA SERVER {number} FORCE" in node_command(first, "remove", number).stdout
    assert [row["tcp_addr"] for row in first.status()["nodes"] if row["is_long_outage"]] == [third.address]

    third.start()
    wait_until(lambda: first.status()["status"] == "pass", "the node is back")
    third.kill()
    first.wait_down(third)
    assert not HARD_TO_UNDO.search(status(first)), "each outage counts separately"


def test_a_pause_does_not_count_as_an_outage(cluster: InProcessCluster) -> None:
    first, _, third = cluster.grow(3)
    done(first, "pause", data_id(third), "-for", f"{LONG_S + 5:g}s")
    third.kill()
    cluster.advance(LONG_S + 10)
    assert "is unreachable" in status(first) and not HARD_TO_UNDO.search(status(first))
    cluster.advance(LONG_S)
    assert "dsdb node replace" in status(first)
