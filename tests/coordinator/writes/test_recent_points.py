"""Recent write rates by client and measurement, counted in bounded memory."""

from __future__ import annotations

from collections import Counter

import numpy as np
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.coordinator.writes.recent_points import SLICES, RecentCounts, RecentPoints
from dsdbd.limits import MAX_COUNTED_NAME_CHARS, MAX_COUNTED_NAMES
from dsdbd.model.line_protocol.parser import parse_lines
from dsdbd.model.samples import Samples, Target


def test_rates_cover_most_recent_slices() -> None:
    counts: RecentCounts[str] = RecentCounts()
    counts.add("old", 1_000)
    counts.end_slice(2.0)
    for _ in range(SLICES - 1):
        counts.add("a", 6)
        counts.add("b", 10)
        counts.end_slice(2.0)
    assert counts.rates(2) == {"old": 100.0, "b": 4.0}
    counts.add("a", 6)
    assert "a" in counts.rates(9), "the present slice is not complete, but there are earlier ones"
    counts.end_slice(2.0)
    assert counts.rates(9) == {"b": 4.0, "a": 3.0}


def test_rates_are_empty_without_writes() -> None:
    counts: RecentCounts[str] = RecentCounts()
    assert counts.rates(5) == {}
    counts.end_slice(2.0)
    assert counts.rates(5) == {}


@given(st.lists(st.tuples(st.sampled_from("abcdef"), st.integers(1, 9))), st.integers(1, 7))
def test_few_names_are_counted_exactly(writes: list[tuple[str, int]], most: int) -> None:
    counts: RecentCounts[str] = RecentCounts()
    expected: Counter[str] = Counter()
    for name, points in writes:
        counts.add(name, points)
        expected[name] += points
    counts.end_slice(1.0)
    rates = counts.rates(most)
    assert list(rates.values()) == [count for _, count in expected.most_common(most)]
    assert rates.items() <= expected.items()


def test_busiest_name_is_retained_when_limit_is_exceeded() -> None:
    counts: RecentCounts[int] = RecentCounts()
    for number in range(20 * MAX_COUNTED_NAMES):
        counts.add(number, 1)
        if number % 100 == 0:
            counts.add(-1, 1)
    counts.end_slice(1.0)
    assert next(iter(counts.rates(1))) == -1
    assert len(counts.rates(10**9)) == MAX_COUNTED_NAMES


def test_points_are_counted_by_database_and_measurement() -> None:
    recent = RecentPoints()
    long = "m" * (MAX_COUNTED_NAME_CHARS + 1)
    recent.add(
        "d", parse_lines(f"cpu v=1 1\ncpu v=2 2\n{long} v=1 1".encode(), precision="ns", default_time_ns=0).points
    )
    recent.end_slice(1.0)
    assert recent.measurements.rates(5) == {("d", "cpu"): 2.0, ("d", long[:-1]): 1.0}


def test_sampled_counts_approximate_rates() -> None:
    """Eight clients take turns writing, each to a separate measurement."""
    recent = RecentPoints()
    clients = [
        Samples.of(
            [Target(f"c{client}", b"c,n=%d" % client, f"f{number}") for number in range(100)], index, index, ones
        )
        for index, ones in [(np.arange(100, dtype=np.int32), np.ones(100))]
        for client in range(8)
    ]
    rounds = 1_000
    for _ in range(rounds):
        for samples in clients:
            recent.add("d", samples)
    recent.end_slice(1.0)
    rates = recent.measurements.rates(9)
    assert len(rates) == 8
    assert all(abs(rate / (rounds * 100) - 1) < 0.05 for rate in rates.values())
