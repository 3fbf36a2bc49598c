"""Tests for the data and queries of benchmarks.household."""

from __future__ import annotations

import re

from hypothesis import given
from hypothesis import strategies as st

from benchmarks.household.data import MONDAY_NS, WEEK_S, bodies_by_series, bodies_by_time, item_name, sparse_bodies
from benchmarks.household.queries import household_queries
from benchmarks.tsbs.bodies import Body
from benchmarks.tsbs.generator import Workload

WEEK_NS = WEEK_S * 10**9


def household(items: int, weeks: int, points_a_week: int) -> Workload:
    return Workload(items, weeks * points_a_week, WEEK_S // points_a_week, start_ns=MONDAY_NS, seed=3)


def lines_of(bodies: list[Body]) -> list[str]:
    return b"".join(bytes(body.data) for body in bodies).decode().splitlines()


def time_ns(line: str) -> int:
    return int(line.rpartition(" ")[2])


workloads = st.builds(household, st.integers(1, 25), st.integers(1, 4), st.integers(1, 5))


@given(workload=workloads, rows=st.integers(1, 12))
def test_both_orders_contain_identical_points(workload: Workload, rows: int) -> None:
    by_series, by_time = (lines_of(list(make(workload, rows))) for make in (bodies_by_series, bodies_by_time))
    assert len(by_series) == workload.rows
    assert by_series == sorted(by_series, key=lambda line: (int(line.split(",")[0][5:]), time_ns(line)))
    assert by_time == sorted(by_time, key=time_ns)
    assert sorted(by_series) == sorted(by_time)


def test_each_item_has_its_points_in_each_week() -> None:
    weeks = [
        (line.split(",")[0], (time_ns(line) - MONDAY_NS) // WEEK_NS)
        for line in lines_of(list(bodies_by_time(household(20, 3, 4), 100)))
    ]
    assert sorted(set(weeks)) == sorted((item_name(item), week) for item in range(20) for week in range(3))
    assert len(weeks) == 4 * len(set(weeks))


def test_one_in_ten_items_is_string_and_one_is_boolean() -> None:
    value_of = {
        line.split(",")[0]: line.split("=")[2].split(" ")[0]
        for line in lines_of(list(bodies_by_series(household(20, 1, 2), 100)))
    }
    assert {name for name, value in value_of.items() if value.startswith('"')} == {"item_8", "item_18"}
    assert {name for name, value in value_of.items() if value in ("true", "false")} == {"item_9", "item_19"}


def test_sparse_body_has_distinct_field_per_line() -> None:
    (body,) = sparse_bodies(Workload(500, 1), 500)
    assert len(set(re.findall(rb"(f\d+)=", body.data))) == body.rows == 500


@given(workload=workloads, turn=st.integers(0, 300))
def test_single_item_queries_select_numeric_items(workload: Workload, turn: int) -> None:
    for question in household_queries(workload):
        for found in re.findall(r'"item_(\d+)"', question.text(workload, turn)):
            assert int(found) < workload.hosts
            assert int(found) % 10 < 8
