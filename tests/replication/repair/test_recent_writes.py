"""Tracking of recent writes for repair after a coordinator crash, and the order in which shards are repaired."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from dsdbd.replication.repair.coordinator_crash import RecentWrites, nodes_by_shard

seconds = st.floats(0, 100)


@given(st.lists(st.tuples(st.integers(1, 9), seconds), max_size=30), seconds)
def test_recently_written_shards_are_listed_newest_first(writes: list[tuple[int, float]], at_s: float) -> None:
    recent = RecentWrites()
    last: dict[int, float] = {}
    for shard_id, now_s in sorted(writes, key=lambda one: one[1]):
        recent.note_write(shard_id, now_s)
        last[shard_id] = now_s
    found = recent.shards(at_s)
    assert sorted(found) == sorted(shard for shard, took_s in last.items() if took_s >= at_s)
    assert [last[shard] for shard in found] == sorted((last[shard] for shard in found), reverse=True)


@given(st.lists(st.integers(0, 50), min_size=1, max_size=80), st.floats(0, 90))
def test_later_versions_are_never_below_the_recorded_one(steps: list[int], ago_s: float) -> None:
    """This is true regardless of how far versions jump ahead of the wall clock."""
    recent, version = RecentWrites(), 1000
    given_at: list[tuple[float, int]] = []
    for second, step in enumerate(steps):
        recent.record_version(version, float(second))
        version += step + 1
        given_at.append((float(second), version))
    since_s = len(steps) - ago_s
    bound = recent.version(since_s)
    assert all(one > bound for given_s, one in given_at if given_s >= since_s)
    if since_s < 0:
        assert bound <= 1000 + since_s * 1e9 + 1


def test_old_writes_are_forgotten() -> None:
    recent = RecentWrites()
    for second in range(2000):
        recent.note_write(second, float(second))
        recent.record_version(second, float(second))
    assert len(recent.shards(0.0)) <= 121
    assert recent.version(1999.0 - 120.0) == 1999 - 120
    assert len(recent._versions) <= 242


@given(st.dictionaries(st.integers(1, 5), st.lists(st.integers(1, 40), unique=True), max_size=5))
def test_shards_are_pulled_from_their_writers_newest_first(
    found: dict[int, list[int]],
) -> None:
    turns = nodes_by_shard(found)
    assert {(node, shard) for shard, nodes in turns.items() for node in nodes} == {
        (node, shard) for node, shards in found.items() for shard in shards
    }
    best = {shard: min(shards.index(shard) for shards in found.values() if shard in shards) for shard in turns}
    assert [best[shard] for shard in turns] == sorted(best.values())


def test_versions_before_the_history_are_extrapolated() -> None:
    recent = RecentWrites()
    assert recent.version(5.0) == 0
    for second in range(10, 252):
        recent.note_write(second, second)
        recent.record_version(second * 10**12, second)
    assert [recent.version(second) for second in (9, 11)] == [11 * 10**12 - 2 * 10**9, 11 * 10**12]
    assert recent.shards(0.0) == recent.shards(131.0) == list(range(251, 130, -1))
