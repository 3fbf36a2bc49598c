"""The checkers of points accept correct contents and find lost, invented, diverged and resurrected points."""

from __future__ import annotations

from typing import Any

import pyarrow as pa

from tests.fault.checks.points import (
    check_deleted,
    check_equal,
    check_hidden,
    check_invented,
    check_lost,
    check_superseded,
)
from tests.fault.nodes.files import Content, digest
from tests.fault.workload.points import shared_cell, shared_lines, unique_lines

BASE_NS = 20_000 * 86_400 * 10**9
PLACE = (1, "unique", "value")


def content(lines: bytes, version: int = 7) -> Content:
    """Return the content of a node that stored ``lines`` in shard 1."""
    found: dict[tuple[int, str, str], list[tuple[str, int, int, int]]] = {}
    for line in lines.decode().splitlines():
        key, fields, time_ns = line.split(" ")
        measurement, *tags = key.split(",")
        for field in fields.split(","):
            name, _, value = field.partition("=")
            row = (",".join(sorted(tags)), int(time_ns), version, int(value.rstrip("i")))
            found.setdefault((1, measurement, name), []).append(row)
    return {place: table(rows) for place, rows in found.items()}


def table(rows: list[tuple[str, int, int, int]]) -> pa.Table:
    newest = {(series, time_ns): (series, time_ns, version, value) for series, time_ns, version, value in sorted(rows)}
    columns = list(zip(*[newest[key] for key in sorted(newest)], strict=True)) or [[], [], [], []]
    return pa.table(
        {"series": pa.array(columns[0], pa.string())}
        | {
            name: pa.array(column, pa.int64())
            for name, column in zip(("time", "version", "value"), columns[1:], strict=True)
        }
    )


def write(writer: int, first: int, rows: int, outcome: str = "ok", level: str = "quorum") -> dict[str, Any]:
    return {"kind": "write", "writer": writer, "first": first, "rows": rows, "outcome": outcome, "level": level}


def test_a_point_missing_on_one_replica_is_found() -> None:
    full, short = content(unique_lines(BASE_NS, 2, 0, 30)), content(unique_lines(BASE_NS, 2, 0, 29))
    history = [write(2, 0, 20), write(2, 20, 10, "unknown"), write(2, 20, 10, level="one")]
    assert check_lost(history, {1: full, 2: short}, everywhere=True).ok, "the last ten were acknowledged at one only"
    history.append(write(2, 20, 10))
    verdict = check_lost(history, {1: full, 2: short}, everywhere=True)
    assert verdict.figures == {"acknowledged": 30, "lost": 0, "missing": 1}
    assert "missing on node 2, numbers 29 to 29" in verdict.problems[0]
    assert check_lost(history, {1: full, 2: short}, everywhere=False).ok
    assert check_lost(history, {1: short, 2: short}, everywhere=False).figures["lost"] == 1


def test_result_with_missing_or_duplicate_points_is_detected() -> None:
    full = {"kind": "count", "node": 1, "writer": 2, "way": "SQL", "begun": 1.0, "outcome": "ok", "expected": 30}
    full |= {"issued": 40, "doubled": 0}
    history = [{**full, "found": 30}, {**full, "found": 33}, {**full, "outcome": "unknown", "found": 0}]
    assert check_hidden(history).figures == {"answers": 2, "hidden": 0, "warned": 0}
    warned = {**full, "found": 0, "warned": True}
    assert check_hidden([warned]).figures == {"answers": 1, "hidden": 0, "warned": 1}
    assert check_hidden([{**warned, "doubled": 1}]).problems
    verdict = check_hidden([*history, {**full, "found": 0}, {**full, "found": 41}, {**full, "found": 33, "doubled": 3}])
    assert verdict.figures["hidden"] == 3
    assert "node 1 counted 0 points of writer 2" in verdict.problems[0]


def test_an_invented_point_is_found() -> None:
    nodes = {1: content(unique_lines(BASE_NS, 1, 0, 30) + b"\n" + shared_lines(BASE_NS, 100, 0, 30))}
    assert check_invented(BASE_NS, {1: 30}, {100: 30}, nodes).ok
    assert check_invented(BASE_NS, {1: 29}, {100: 30}, nodes).figures["invented"] == 1
    assert check_invented(BASE_NS, {1: 30}, {100: 29}, nodes).figures["invented"] == 2, "the last sets both fields"
    assert check_invented(BASE_NS + 1, {1: 30}, {100: 30}, nodes).figures["invented"] > 30, "times are wrong"
    moved = {PLACE: nodes[1][PLACE].set_column(0, "series", pa.array(["s=3,writer=w9"] * 30))}
    assert check_invented(BASE_NS, {1: 30}, {}, {1: moved}).figures["invented"] == 30


def test_replicas_that_differ_in_a_value_a_version_or_a_row_are_found() -> None:
    full = content(unique_lines(BASE_NS, 1, 0, 30))
    assert check_equal({1: full, 2: dict(full)}, {1: [1, 2]}).ok
    assert digest(full) == digest(content(unique_lines(BASE_NS, 1, 0, 30)))
    for other, rows in (
        (content(unique_lines(BASE_NS, 1, 0, 29)), 1),
        (content(unique_lines(BASE_NS, 1, 0, 30), version=8), 60),
        ({}, 30),
    ):
        verdict = check_equal({1: full, 2: other}, {1: [1, 2]})
        assert verdict.figures["different"] == rows
        assert digest(other) != digest(full)
        assert check_equal({1: full, 2: other}, {1: [1]}).ok, "a node that is no owner does not count"


def test_a_superseded_value_is_found() -> None:
    cell = int(shared_cell(0, 100))
    later = next(number for number in range(3, 10_000, 3) if int(shared_cell(number, 101)) == cell)
    first = {"kind": "shared", "writer": 100, "first": 0, "rows": 1, "begun": 1.0, "t": 2.0, "outcome": "ok"}
    second = {"kind": "shared", "writer": 101, "first": later, "rows": 1, "begun": 3.0, "t": 4.0, "outcome": "ok"}
    old = {1: content(shared_lines(BASE_NS, 100, 0, 1))}
    new = {1: content(shared_lines(BASE_NS, 101, later, 1))}
    assert check_superseded([first, second], new).ok
    assert not check_superseded([first, second], old).ok
    assert check_superseded([first, second | {"begun": 1.5}], old).ok, "either of two concurrent writes may win"
    assert check_superseded([first, second], old, apart_s=1.1).ok, "clocks were set meanwhile"
    assert not check_superseded([first, second], old, apart_s=0.9).ok
    unsure = first | {"outcome": "unknown"}
    assert check_superseded([unsure, first, second], old).ok, "the attempt without an answer may have arrived later"


def test_a_resurrected_point_is_found() -> None:
    nodes = {1: content(b"doomed,s=d1 value=1i 5\ndoomed,s=d2 value=1i 5")}
    gone = {"kind": "delete", "series": 1, "outcome": "unknown"}
    assert check_deleted([gone], nodes).ok
    assert check_deleted([gone | {"outcome": "ok"}], nodes).figures["resurrected"] == 1
    assert check_deleted([gone | {"outcome": "ok", "series": 3}], nodes).ok
