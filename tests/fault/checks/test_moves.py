"""The checker of moves accepts only a cluster that comes to rest in time."""

from __future__ import annotations

import pytest

from tests.fault.checks.moves import check_moves_stop


@pytest.mark.parametrize(
    ("samples", "ok"),
    [
        ({101: "", 120: ""}, True),
        ({101: "moving", 150: "moving", 170: ""}, True),
        ({101: "", 161: "moving", 180: ""}, False),
        ({101: "paused"}, False),
        ({}, False),
    ],
)
def test_activity_must_end_within_the_limit(samples: dict[int, str], ok: bool) -> None:
    history = [{"kind": "balancing", "t": t, "activity": activity} for t, activity in samples.items()]
    assert check_moves_stop(history, 100, 60).ok == ok


def test_moves_are_counted_across_restarts() -> None:
    history = [
        {"kind": "sample", "node": 1, "pid": pid, "counters": {"balancing.movesStarted": count}}
        for pid, count in [(7, 1), (7, 4), (8, 2)]
    ]
    assert check_moves_stop(history, 0, 60).figures["automatic"] == 6
