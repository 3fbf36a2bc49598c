"""The time after which an unreachable node is considered dead."""

from __future__ import annotations

import pytest

from dsdbd.replication.transfer.operations import is_dead


@pytest.mark.parametrize(
    ("down_since_s", "dead"),
    [(None, False), (0.0, False), (1.5, False), (9.9, False), (10.0, True), (3_600.0, True)],
)
def test_node_is_dead_only_after_ten_seconds_down(down_since_s: float | None, dead: bool) -> None:
    assert is_dead(down_since_s) is dead
