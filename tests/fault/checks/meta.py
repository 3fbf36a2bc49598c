"""Metadata checkers: registers are linearizable, and no acknowledged CREATE or DROP DATABASE is lost."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import pairwise
from typing import Any

from tests.fault.checks.verdict import Verdict
from tests.fault.workload.history import OK, REFUSED

_EVER = float("inf")
Operation = tuple[str, int, float, float]
"""A tuple of ``read`` or ``write``, the value, the call time, and the response time (infinity if none)."""


def why_not_linearizable(operations: Iterable[Operation], initial: int = 0) -> str:
    """Return why the operations on a register with unique values are not linearizable, or "" if they are.

    Uses the zones of Gibbons and Korach (Testing shared memories, 1997): the operations on a value span a zone from
    their earliest finish to their latest start. Forward zones must not overlap, and must not contain a backward zone.
    """
    writes: dict[int, tuple[float, float]] = {initial: (-_EVER, -_EVER)}
    least_end: dict[int, float] = {initial: -_EVER}
    greatest_begin: dict[int, float] = {initial: -_EVER}
    known = list(operations)
    for kind, value, begun_s, ended_s in known:
        if kind == "write":
            if value in writes:
                raise ValueError(f"value {value} was written twice; the check needs unique values")
            writes[value] = (begun_s, ended_s)
            least_end[value], greatest_begin[value] = ended_s, begun_s
    for kind, value, begun_s, ended_s in known:
        if kind != "read":
            continue
        if value not in writes:
            return f"value {value} was read and never written"
        if ended_s < writes[value][0]:
            return f"value {value} was read before its write began"
        least_end[value] = min(least_end[value], ended_s)
        greatest_begin[value] = max(greatest_begin[value], begun_s)
    # An unacknowledged write whose value was never read may not have taken effect.
    values = [value for value in writes if least_end[value] < _EVER]
    forward = sorted((least_end[v], greatest_begin[v], v) for v in values if least_end[v] < greatest_begin[v])
    for (_, end_s, value), (begin_s, _, other) in pairwise(forward):
        if begin_s < end_s:
            return f"values {value} and {other} were both read or written before and after the other"
    for value in values:
        low_s, high_s = greatest_begin[value], least_end[value]
        if low_s > high_s:
            continue
        for begin_s, end_s, other in forward:
            if begin_s < low_s and high_s < end_s:
                return f"value {value} came and went while {other} was the register's value all the time"
    return ""


def check_registers(history: Iterable[dict[str, Any]]) -> Verdict:
    """Check that every register is linearizable. A write with an unknown outcome may take effect at any later time."""
    verdict = Verdict("not linearizable")
    keys: dict[str, list[Operation]] = {}
    done = 0
    for record in history:
        if record["kind"] != "register" or record["outcome"] == REFUSED:
            continue
        certain = record["outcome"] == OK
        if record["op"] == "read" and not certain:
            continue
        done += certain
        ended_s = record["t"] if certain else _EVER
        keys.setdefault(record["key"], []).append((record["op"], record["value"], record["begun"], ended_s))
    for key, operations in sorted(keys.items()):
        why = why_not_linearizable(operations)
        if why:
            verdict.problems.append(f"register {key} ({len(operations)} operations): {why}")
    verdict.figures = {"keys": len(keys), "operations": done}
    return verdict


def check_declared(history: list[dict[str, Any]], databases: Mapping[int, Iterable[str]]) -> Verdict:
    """Check that every node reflects all acknowledged CREATE and DROP DATABASE statements.

    ``databases`` holds the names that each node lists at the end. A name is created once and dropped at most once.
    """
    verdict = Verdict("metadata lost")
    outcomes = {(record["name"], record["op"]): record["outcome"] for record in history if record["kind"] == "declare"}
    names = {name for name, _ in outcomes}
    expected, forbidden = set(), set()
    for name in names:
        dropped = outcomes.get((name, "drop"))
        created = outcomes.get((name, "create"))
        if dropped == OK and created == OK:
            forbidden.add(name)
        elif dropped in (None, REFUSED) and created == OK:
            expected.add(name)
    for number, shown in sorted(databases.items()):
        if lost := expected - set(shown):
            verdict.problems.append(f"node {number} misses databases that were created: {sorted(lost)[:5]}")
        if resurrected := forbidden & set(shown):
            verdict.problems.append(f"node {number} has databases that were dropped: {sorted(resurrected)[:5]}")
    verdict.figures = {"databases": len(names), "certain": len(expected) + len(forbidden)}
    return verdict
