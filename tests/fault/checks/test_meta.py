"""The metadata checkers detect stale register reads, and lost or resurrected databases."""

from __future__ import annotations

from itertools import permutations
from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from tests.fault.checks.meta import Operation, check_declared, check_registers, why_not_linearizable


def is_linearizable(operations: list[Operation]) -> bool:
    """Check linearizability by brute force: try all orders, with and without each uncertain write."""
    certain = [one for one in operations if one[3] < float("inf")]
    unsure = [one for one in operations if one[3] == float("inf")]
    for chosen in range(1 << len(unsure)):
        ops = certain + [one for number, one in enumerate(unsure) if chosen >> number & 1]
        if any(_is_valid_order(order) for order in permutations(ops)):
            return True
    return False


def _is_valid_order(order: tuple[Operation, ...]) -> bool:
    held = 0
    for number, (kind, value, begun_s, _) in enumerate(order):
        if any(later[3] < begun_s for later in order[number + 1 :]):
            return False
        if kind == "read" and value != held:
            return False
        held = value if kind == "write" else held
    return True


@st.composite
def histories(draw: st.DrawFn) -> list[Operation]:
    operations: list[Operation] = []
    for number in range(draw(st.integers(0, 6))):
        # Use distinct times, because simultaneous calls have no defined order.
        begun_s = draw(st.integers(0, 12)) + number / 100
        ended_s = begun_s + draw(st.integers(0, 8)) + 0.005
        if draw(st.booleans()):
            lost = draw(st.integers(0, 4)) == 0
            operations.append(("write", number + 1, begun_s, float("inf") if lost else ended_s))
        else:
            operations.append(("read", draw(st.integers(0, 6)), begun_s, ended_s))
    return operations


@given(histories())
def test_the_linearizability_check_agrees_with_brute_force(operations: list[Operation]) -> None:
    assert (why_not_linearizable(operations) == "") == is_linearizable(operations)


def test_a_stale_read_is_found() -> None:
    def did(op: str, value: int, begun: float, t: float, outcome: str = "ok") -> dict[str, Any]:
        return {"kind": "register", "key": "r", "op": op, "value": value, "begun": begun, "t": t, "outcome": outcome}

    history = [did("write", 1001, 1, 2), did("read", 1001, 3, 4), did("write", 1002, 5, 6), did("read", 1002, 7, 8)]
    assert check_registers(history).ok
    assert check_registers(history).figures == {"keys": 1, "operations": 4}
    assert not check_registers([*history, did("read", 1001, 9, 10)]).ok
    assert not check_registers([*history, did("read", 0, 9, 10)]).ok
    assert check_registers([*history, did("read", 1003, 9, 10), did("write", 1003, 1, 2, "unknown")]).ok
    assert not check_registers([*history, did("read", 1003, 9, 10), did("write", 1003, 1, 2, "refused")]).ok


def test_lost_and_resurrected_databases_are_found() -> None:
    def did(name: str, op: str, outcome: str) -> dict[str, Any]:
        return {"kind": "declare", "name": name, "op": op, "outcome": outcome}

    history = [
        did("a", "create", "ok"),
        did("b", "create", "ok"),
        did("b", "drop", "ok"),
        did("c", "create", "unknown"),
    ]
    history += [did("d", "create", "ok"), did("d", "drop", "unknown")]
    assert check_declared(history, {1: ["a"], 2: ["a", "c", "d"]}).ok
    assert "misses" in check_declared(history, {1: ["a"], 2: []}).problems[0]
    assert "dropped" in check_declared(history, {1: ["a"], 2: ["a", "b"]}).problems[0]
