"""Delaying one node slows its traffic in both directions, and does not affect other nodes."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.fault.machine import sandbox
from tests.fault.marks import IN_SANDBOX

pytestmark = [pytest.mark.slow, *IN_SANDBOX, pytest.mark.timeout(200)]


def test_packets_of_one_node_are_delayed_in_both_directions(tmp_path: Path) -> None:
    code = sandbox.run("tests.fault.machine.round_trips", [str(tmp_path)], tmp_path, 120.0)
    if code == 3:
        pytest.skip("the kernel has no NFQUEUE")
    assert code == 0, (tmp_path / "output").read_text()
    figures = json.loads((tmp_path / "round_trips.json").read_text())
    # A round trip has two delays, each up to 25% shorter than nominal. Host load can only add to that.
    least_s = 2 * 0.75 * figures["delay_ms"] / 1000
    for name in ("to", "from", "still", "large"):
        connected_s, answered_s = figures[name]
        assert connected_s >= least_s, name
        assert answered_s >= least_s, name
    # On a busy host, some undelayed round trips may be equally slow, but not all of them.
    assert min(sum(figures[name]) for name in ("before", "beside", "after")) < least_s
