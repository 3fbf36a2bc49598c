"""`dsdb node` with node names instead of IDs."""

from __future__ import annotations

import pytest

from tests.inprocess.programs import run_cli
from tests.live.daemons import Cluster


@pytest.mark.slow
def test_commands_accept_only_unambiguous_names(cluster: Cluster) -> None:
    first, second, third = cluster.grow(3)
    node = ("node", "-host", first.address)
    ambiguous = run_cli(*node, "remove", "127.0.0.1")
    assert ambiguous.returncode == 1
    assert all(daemon.address in ambiguous.stderr for daemon in cluster.daemons)
    assert "reports no data loss" in run_cli(*node, "acknowledge-loss", second.address).stdout
    third.kill()
    first.wait_down(third)
    done = run_cli(*node, "replace", third.address, second.address)
    assert done.returncode == 0, done
    assert {row["tcp_addr"] for row in first.get("/cluster/nodes").json["nodes"]} == {first.address, second.address}
