"""The service checkers detect unavailability, decreasing counters, leaks and unexpected exits."""

from __future__ import annotations

from typing import Any

from tests.fault.checks.service import (
    check_alive,
    check_available,
    check_bounded,
    check_counters,
    check_last,
    check_launches,
    majority_times,
)


def probe(t: float, outcome: str = "ok") -> dict[str, Any]:
    return {"kind": "probe", "level": "quorum", "outcome": outcome, "t": t}


def state(t: float, node: int, healthy: bool) -> dict[str, Any]:
    return {"kind": "state", "t": t, "node": node, "healthy": healthy}


def link(t: float, source: int, to: int, healthy: bool) -> dict[str, Any]:
    return {"kind": "link", "t": t, "source": source, "to": to, "healthy": healthy}


def test_only_time_with_a_healthy_majority_counts_as_unavailable() -> None:
    calm = [probe(float(t)) for t in range(11)]
    assert check_available(calm, [1, 2, 3], 1.5).figures["worst_s"] == 1.0
    gap = [one for one in calm if not 3 < one["t"] < 8]
    assert check_available(gap, [1, 2, 3], 1.5).figures["worst_s"] == 5.0
    assert not check_available(gap, [1, 2, 3], 1.5).ok
    one_down = sorted([*gap, state(3.5, 1, False), state(7.5, 1, True)], key=lambda one: one["t"])
    assert not check_available(one_down, [1, 2, 3], 1.5).ok, "two of three are a majority"
    assert check_available(one_down, [1, 2, 3], 1.5, replicas=2).ok, "the quorum of two replicas is both"
    assert not check_available(gap, [1, 2, 3], 1.5, replicas=2).ok
    two_down = sorted([*one_down, state(3.4, 2, False), state(7.6, 2, True)], key=lambda one: one["t"])
    assert check_available(two_down, [1, 2, 3], 1.5).figures["worst_s"] == 1.0
    assert not check_available([probe(1.0, "unknown")], [1, 2, 3], 1.5).ok, "nothing was ever acknowledged"


def test_one_way_partition_breaks_majority() -> None:
    history = [link(2, 1, 2, False), link(3, 3, 2, False), link(4, 1, 3, False), link(6, 1, 3, True)]
    assert majority_times(history, [1, 2, 3], 0, 10) == [(0, 4), (6, 10)]
    two_of_five = [state(1, 4, False), state(2, 5, False)]
    assert majority_times(two_of_five, range(1, 6), 0, 9) == [(0, 2)], "they may be two of the three owners of a shard"
    left = [state(1, 3, False), state(2, 2, False), {"kind": "member", "t": 4, "node": 3, "joined": False}]
    assert majority_times([*left, state(5, 2, True)], [1, 2, 3], 0, 9) == [(0, 2), (5, 9)]


def test_decreasing_counters_and_exceeded_limits_are_detected() -> None:
    def sample(pid: int, value: int) -> dict[str, Any]:
        return {
            "kind": "sample",
            "node": 1,
            "pid": pid,
            "counters": {"write.req": value},
            "memory": 1 << 20,
            "files": 9,
        }

    assert check_counters([sample(1, 5), sample(1, 5), sample(2, 0)]).ok
    assert not check_counters([sample(1, 5), sample(1, 4)]).ok
    assert check_bounded([sample(1, 5)], 1 << 20, 9).ok
    assert not check_bounded([sample(1, 5)], (1 << 20) - 1, 9).ok
    assert not check_bounded([sample(1, 5)], 1 << 20, 8).ok
    assert not check_bounded([sample(1, 5), {"kind": "oom", "node": 1, "kills": 1}], 1 << 20, 9).ok


def test_a_node_that_fails_the_last_operations_is_found() -> None:
    def last(node: int, outcome: str = "ok") -> dict[str, Any]:
        return {"kind": "last", "node": node, "op": "write", "outcome": outcome, "why": "503"}

    assert check_last([last(1), last(2)], [1, 2], 1).ok
    assert not check_last([last(1)], [1, 2], 1).ok
    assert not check_last([last(1), last(2, "unknown")], [1, 2], 1).ok


def test_exits_unready_nodes_and_invented_values_are_detected() -> None:
    assert check_alive([{"kind": "exit", "node": 1, "code": 10, "log": ""}], frozenset({10})).ok
    assert not check_alive([{"kind": "exit", "node": 1, "code": -6, "log": ""}], frozenset({10})).ok
    assert not check_alive([{"kind": "fault", "name": "kill", "nodes": [1], "ready": False}]).ok
    assert not check_alive([{"kind": "read", "node": 1, "invented": 5}]).ok
    assert not check_alive([{"kind": "stuck", "why": "drain is not carried out"}]).ok
    assert check_alive([{"kind": "read", "node": 1, "invented": None}]).ok


def test_slow_launch_is_found() -> None:
    kill = {"kind": "fault", "name": "kill", "struck": 1.0, "launch_s": 4.0, "ready_s": 5.0}
    assert check_launches([kill], 4.0).ok
    assert check_launches([kill], 3.0).problems == ["kill at 1.000: the daemon opened its ports after 4 s"]
