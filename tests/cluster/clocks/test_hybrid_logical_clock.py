"""Versions increase strictly despite clock changes, other coordinators and restarts."""

from __future__ import annotations

from typing import TYPE_CHECKING

from hypothesis import given
from hypothesis import strategies as st

from dsdbd.cluster.clocks.hybrid_logical_clock import (
    FAR_NS,
    NO_VERSION,
    NODE_BITS,
    NODES,
    HybridLogicalClock,
    SettledVersions,
    is_far_ahead,
)
from dsdbd.cluster.clocks.version_clock import CeilingFile

if TYPE_CHECKING:
    from pathlib import Path

times = st.integers(0, 2**62)
nodes = st.integers(0, 2 * NODES)


@given(st.lists(st.tuples(st.booleans(), times)), nodes)
def test_version_exceeds_all_issued_and_observed_versions(steps: list[tuple[bool, int]], node: int) -> None:
    clock, newest = HybridLogicalClock(), -1
    for seen, value in steps:
        if seen:
            clock.observe(value)
            newest = max(newest, value)
        else:
            version = clock.next(value, node)
            assert version > newest
            assert version >> NODE_BITS >= value >> NODE_BITS
            assert version % NODES == node % NODES
            newest = version


@given(st.lists(st.tuples(st.integers(0, 4), times), max_size=60))
def test_versions_are_unique_across_nodes(steps: list[tuple[int, int]]) -> None:
    clocks = [HybridLogicalClock() for _ in range(5)]
    given_versions = [clocks[node].next(now_ns, node) for node, now_ns in steps]
    assert len(set(given_versions)) == len(given_versions)


@given(st.lists(st.tuples(st.sampled_from(("give", "see", "store", "crash")), times), max_size=80))
def test_versions_increase_across_crash(steps: list[tuple[str, int]]) -> None:
    """A version is released only if it is below the stored ceiling. The wall clock may be set back at any time."""
    clock, stored, newest_out = HybridLogicalClock(), 0, -1
    for kind, value in steps:
        if kind == "give":
            version = clock.next(value)
            assert version > newest_out
            if clock.is_reserved(version):
                newest_out = version
        elif kind == "see":
            clock.observe(value)
        elif kind == "store":
            ceiling = clock.wanted_ceiling()
            if ceiling is not None:
                stored = max(stored, ceiling)
                clock.reserve(ceiling)
            assert clock.is_reserved(clock.last)
        else:
            clock = HybridLogicalClock(stored)


def test_ceiling_file_survives_torn_slot(tmp_path: Path) -> None:
    path = tmp_path / "versions"
    assert CeilingFile(path).load() == 0
    file = CeilingFile(path)
    for ceiling in (5, 9, 7 << 40):
        file.store(ceiling)
        assert CeilingFile(path).load() == ceiling
    whole = path.read_bytes()
    newest = whole.index((7 << 40).to_bytes(8, "little"))
    for at in range(newest, newest + 12):
        path.write_bytes(whole[:at] + bytes([whole[at] ^ 0xFF]) + whole[at + 1 :])
        again = CeilingFile(path)
        assert again.load() == 9
        again.store(8 << 40)
        assert CeilingFile(path).load() == 8 << 40, "the damaged place is the one that was written"
        assert (9).to_bytes(8, "little") in path.read_bytes()


NOW_NS, HOUR_NS = 1_700_000_000 * 10**9, 3_600 * 10**9


def test_clock_is_far_ahead_only_if_day_ahead_of_all_reachable_peers() -> None:
    never, day_s = float("-inf"), FAR_NS / 1e9
    assert not is_far_ahead([], never), "nobody to compare with"
    assert is_far_ahead([(1.0, -day_s - 1), (2.0, -2 * day_s)], never)
    assert not is_far_ahead([(1.0, -day_s - 1), (2.0, -day_s + 1)], never), "one agrees"
    assert not is_far_ahead([(1.0, day_s + 1)], never), "it is the other one that is ahead"
    assert is_far_ahead([(1.0, 0.0)], 1.5), "looked at before it jumped"
    assert not is_far_ahead([(1.0, 0.0), (2.0, -10.0)], 1.5)
    assert is_far_ahead([(1.0, 0.0), (2.0, -day_s - 1)], 1.5)
    assert not HybridLogicalClock(NO_VERSION - 1).is_reserved(NO_VERSION)


@given(st.lists(st.tuples(st.floats(0.0, 3.0), st.integers(0, 10**9)), min_size=1, max_size=60), st.booleans())
def test_settled_versions_are_older_than_settle_time(steps: list[tuple[float, int]], ahead: bool) -> None:
    """This also applies if versions are an hour ahead of the wall clock, which then cannot indicate their age."""
    settled, now_s, last = SettledVersions(2.0), 0.0, NOW_NS + (HOUR_NS if ahead else -HOUR_NS)
    given_versions: list[tuple[float, int]] = []
    for pause_s, more in steps:
        now_s += pause_s
        last += more + 1
        given_versions.append((now_s, last))
        below = settled.look(now_s, NOW_NS, last)
        if ahead:
            assert all(version >= below for at_s, version in given_versions if now_s - at_s < 2.0)
        else:
            assert below == NOW_NS - 2 * 10**9
    below = [settled.look(now_s + pause_s, NOW_NS, last) for pause_s in (1.0, 2.0, 3.0, 4.0)][-1]
    assert not ahead or below == last + 1, "after a pause all of them"
