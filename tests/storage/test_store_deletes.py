"""Deletes through the WAL: version ordering, restarts, and the removal of series, fields and field types."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.errors import FieldTypeConflict, ShardUnavailable
from dsdbd.limits import LATE_BATCH_NS
from dsdbd.model.columns import Batch, Points
from dsdbd.model.predicate import EVERY_SERIES, TagEquals, TagMatches, matches
from dsdbd.model.scan import ScanRequest
from dsdbd.storage import ShardKey, Store
from dsdbd.storage.background.tombstone_gc import ArrivalHorizon
from dsdbd.storage.blocks.tombstone import Tombstone
from tests.helpers.examples import examples
from tests.storage.blocks.test_rows import batches
from tests.storage.storage_model import (
    KEY,
    MAX_NS,
    MIN_NS,
    Model,
    make_batch,
    open_store,
    put,
    put_samples,
    scan,
    series_of,
    whole,
)

PREDICATES = [
    None,
    TagEquals("host", "a"),
    TagEquals("host", "a", negated=True),
    TagEquals("host", ""),
    TagMatches("zone", "z[ab]"),
]
TIMES = st.sampled_from([(MIN_NS, MAX_NS), (MIN_NS, 1), (2, MAX_NS), (1, 2), (0, 0)])
# Versions follow the model's clock, minus a random delay that simulates late writes and deletes.
steps = st.lists(
    st.one_of(
        st.tuples(st.just("write"), batches.map(lambda many: [rows for _, rows in many]), st.integers(0, 6)),
        st.tuples(st.just("delete"), st.sampled_from(PREDICATES), TIMES, st.integers(0, 6)),
        st.sampled_from([("flush",), ("merge",), ("purge",), ("reopen",), ("forget",)]),
    ),
    min_size=3,
    max_size=16,
)


class DeletingModel(Model):
    """A model that records every write by version. Each cell has the newest value that no tombstone hides."""

    def __init__(self) -> None:
        super().__init__()
        self.deletions: list[Tombstone] = []
        self.writes: list[tuple[int, list]] = []

    def settle(self) -> Model:
        left = Model()
        for version, rows in self.writes:
            left.write(version, [row for row in rows if not self._is_deleted(version, row)])
        return left

    def _is_deleted(self, version: int, row: tuple) -> bool:
        return any(
            version < one.version
            and one.min_ns <= row[1] <= one.max_ns
            and (one.predicate is None or matches(one.predicate, series_of(row[0])))
            for one in self.deletions
        )


def delete(store: Store, version: int, predicate=None, low: int = MIN_NS, high: int = MAX_NS, name: str = "m") -> None:
    store.delete(KEY, [Tombstone(name, predicate, low, high, version)])


@pytest.mark.slow
def test_deletes_in_several_shards_share_one_wal_fsync(tmp_path: Path) -> None:
    keys = [ShardKey("db", "rp", number) for number in range(1, 21)]
    store = open_store(tmp_path)
    for key in keys:
        put(store, 1, [("a", 1, {"f": 1.0}), ("b", 2, {"f": 2.0})], key)
    tombstones = [Tombstone("m", TagEquals("host", "a"), MIN_NS, MAX_NS, 5)]
    before = store.stats()["groups"]
    store.delete_all([(key, tombstones) for key in keys])
    # The first record may be committed alone while the rest are queued.
    assert store.stats()["groups"] - before <= 2
    store.close()
    store = open_store(tmp_path)
    for key in keys:
        assert len(scan(store.shard(key.shard_id))) == 1
    store.close()


def test_failed_delete_does_not_undo_earlier_shards(tmp_path: Path) -> None:
    keys = [ShardKey("db", "rp", number) for number in (1, 2, 3)]
    store = open_store(tmp_path)
    for key in keys:
        put(store, 1, [("a", 1, {"f": 1.0})], key)
        store.flush()
    broken = store.shard(2)
    (broken.directory / "tombstones.json.tmp").mkdir()
    before = store.stats()["groups"]
    with pytest.raises(ShardUnavailable, match="cannot store the delete in shard 2"):
        store.delete_all([(key, [Tombstone("m", None, MIN_NS, MAX_NS, 5)]) for key in keys])
    assert store.stats()["groups"] - before == 1, "the record of the first is in the log"
    assert [len(scan(store.shard(number))) for number in (1, 2, 3)] == [0, 1, 1]
    store.close()


def purge(store: Store) -> int:
    return store.shard(1).purge(1 << 62)


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(60))
@given(steps)
def test_random_sequences_with_late_writes_and_deletes_match_model(
    tmp_path_factory: pytest.TempPathFactory, sequence: list
) -> None:
    check_sequence(tmp_path_factory, sequence, lambda _: put)


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(60))
@given(steps, st.sets(st.integers(0, 40)))
def test_samples_are_stored_like_other_points(
    tmp_path_factory: pytest.TempPathFactory, sequence: list, others: set[int]
) -> None:
    """``others`` holds the indices of the writes that are sent as points rather than as samples."""
    only_f = [
        ("write", [[(host, at, {"f": cells.get("f", 7.0)}) for host, at, cells in rows] for rows in step[1]], step[2])
        if step[0] == "write"
        else step
        for step in sequence
    ]
    check_sequence(tmp_path_factory, only_f, lambda number: put if number in others else put_samples)


def check_sequence(
    tmp_path_factory: pytest.TempPathFactory, sequence: list, way_of: Callable[[int], Callable[..., None]]
) -> None:
    """Run the steps against a store and the model. ``way_of`` maps a write's index to the write function."""
    home = tmp_path_factory.mktemp("store")
    model = DeletingModel()
    store = open_store(home, merge_files=2, wal_segment_bytes=2_000)
    version = 10
    try:
        for place, step in enumerate(sequence):
            version += 2
            # Use a unique version for each write or delete, because equal versions of a cell have no defined order.
            first = version * 1_000 + place * 10
            if step[0] == "write":
                for number, rows in enumerate(step[1]):
                    at = first - step[2] * 2_000 + number
                    way_of(len(model.writes))(store, at, rows)
                    model.writes.append((at, rows))
            elif step[0] == "delete":
                at = first - step[3] * 2_000 + 9
                delete(store, at, step[1], *step[2])
                model.deletions.append(Tombstone("m", step[1], *step[2], at))
            elif step[0] == "flush":
                store.flush()
            elif step[0] == "reopen":
                store.close()
                store = open_store(home, merge_files=2, wal_segment_bytes=2_000)
            elif (shard := store.shard(1)) is not None:
                if step[0] == "merge":
                    shard.merge()
                elif step[0] == "purge":
                    purge(store)
                else:
                    # A WAL replay may restore any row, so no version is old enough to expire.
                    shard.expire_tombstones(0)
            left = model.settle().rows()
            shard = store.shard(1)
            assert scan(shard) == left
            if shard is not None:
                series = {row[0] for row in left}
                assert set(whole(shard).series("m", EVERY_SERIES).parsed()) == series
                assert whole(shard).measurements() == (["m"] if left else [])
                assert whole(shard).summary("m").tags == {key for one in series for key, _ in one.tags}
                assert whole(shard).summary("m").fields.keys() == {key for row in left for key in row[2]}
        assert store.problems() == []
    finally:
        store.close()
        shutil.rmtree(home)


@pytest.mark.slow_except(rows=[3])
@pytest.mark.parametrize("flushed_before", [False, True])
@pytest.mark.parametrize("rows", [3, 40_000])
def test_deleted_field_and_tag_do_not_return_after_tombstone_expiry(
    tmp_path: Path, rows: int, flushed_before: bool
) -> None:
    """Flushes and compactions write a column for a field or tag key whose rows they omit."""
    store = open_store(tmp_path)
    put(store, 1, [("", at, {"f": 1.0}) for at in range(rows)] + [("a", 1, {"i": 1}), ("", rows, {"s": "kept"})])
    if flushed_before:
        store.flush()
    delete(store, 2, TagEquals("host", "a"))

    def schema() -> tuple[set[str], set[str]]:
        summary = whole(store.shard(1)).summary("m")
        return set(summary.fields), set(summary.tags)

    assert schema() == ({"f", "s"}, set())
    store.flush()
    purge(store)
    assert store.shard(1).expire_tombstones(1 << 62) == 0
    assert schema() == ({"f", "s"}, set())
    store.close()
    shutil.rmtree(tmp_path / "wal")  # a replay of the WAL would restore the tombstone
    store = open_store(tmp_path)
    assert store.shard(1).tombstones() == ()
    assert schema() == ({"f", "s"}, set())
    assert len(scan(store.shard(1))) == rows + 1
    store.close()


def retyped(version: int, rows: list) -> Batch:
    """Build a batch from single-field rows, renaming that field to ``f`` and preserving its type."""
    (points,) = make_batch(version, rows).points
    (column,) = points.fields.values()
    return Batch(version, (Points("m", points.series, points.series_index, points.time_ns, {"f": column}),))


@pytest.mark.slow
@pytest.mark.parametrize("flushed", [False, True])
@pytest.mark.parametrize("reopened", [False, True])
def test_deleted_field_can_be_recreated_with_different_type(tmp_path: Path, flushed: bool, reopened: bool) -> None:
    store = open_store(tmp_path)
    put(store, 1, [("a", 1, {"f": 1.0}), ("b", 2, {"f": 2.0})])
    if flushed:
        store.flush()
    with pytest.raises(FieldTypeConflict):
        store.submit(KEY, retyped(2, [("a", 1, {"s": "x"})])).result(20)
    delete(store, 10)
    assert (whole(store.shard(1)).measurements(), list(tmp_path.rglob("*.parquet"))) == ([], [])
    assert store.shard(1).head_bytes == 0
    if reopened:
        store.close()
        store = open_store(tmp_path)
    # A late write that predates the delete has the old type, and must be ignored entirely.
    put(store, 3, [("a", 9, {"f": 3.0})])
    store.submit(KEY, retyped(11, [("c", 1, {"s": "x"})])).result(20)
    put(store, 4, [("a", 9, {"f": 3.0})])
    for _ in range(2):
        assert scan(store.shard(1)) == [(series_of("c"), 1, {"f": "x"})]
        assert whole(store.shard(1)).summary("m").fields["f"].value == "string"
        store.close()
        store = open_store(tmp_path)
    store.flush()
    assert scan(store.shard(1)) == [(series_of("c"), 1, {"f": "x"})]
    assert store.problems() == []
    store.close()


def test_series_whose_rows_are_all_deleted_are_not_listed(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    put(store, 1, [("a", time_ns, {"f": 1.0}) for time_ns in range(10)])
    store.flush()
    put(store, 2, [("a", 5, {"f": 1.0}), ("b", 5, {"f": 1.0})])
    store.flush()
    shard = store.shard(1)

    def hosts() -> list[str]:
        return sorted(one.tag("host") for one in whole(shard).series("m", EVERY_SERIES).parsed())

    delete(store, 10, TagEquals("host", "a"), 0, 4)
    delete(store, 11, TagEquals("host", "a"), 5, 8)
    assert hosts() == ["a", "b"], "the row at 9 is left"
    delete(store, 12, TagEquals("host", "a"), 9, 9)
    assert hosts() == ["b"]
    put(store, 20, [("a", 3, {"f": 1.0})])
    assert hosts() == ["a", "b"]
    delete(store, 21, TagMatches("host", "."))
    assert (hosts(), whole(shard).measurements(), whole(shard).summary("m").tags) == ([], [], frozenset())
    assert purge(store) == 2 and list(tmp_path.rglob("0*.parquet")) == []
    store.close()


def test_purge_removes_deleted_rows_while_readers_pin_the_old_file(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    put(store, 1, [("a", 1, {"f": 1.0}), ("b", 1, {"f": 2.0})])
    store.flush()
    shard = store.shard(1)
    reader = whole(shard).scan(
        ScanRequest(measurement="m", predicate=EVERY_SERIES, min_ns=MIN_NS, max_ns=MAX_NS, fields=["f"])
    )
    first = next(reader)
    delete(store, 10, TagEquals("host", "a"))
    assert (shard.purge(10), shard.purge(11), shard.purge(11)) == (0, 1, 0)
    assert [path.name for path in sorted(tmp_path.rglob("0*.parquet"))] == ["00000001.parquet", "00000002.parquet"]
    assert len(first.time_ns) == 2
    reader.close()
    assert [path.name for path in tmp_path.rglob("0*.parquet")] == ["00000002.parquet"]
    assert scan(shard) == [(series_of("b"), 1, {"f": 2.0})]
    assert (shard.expire_tombstones(11), shard.tombstone_count) == (0, 0)
    assert [one.tag("host") for one in whole(shard).series("m", EVERY_SERIES).parsed()] == ["b"]
    store.close()


def test_tombstone_is_retained_while_older_rows_exist_or_may_arrive(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    put(store, 1, [("a", 1, {"f": 1.0}), ("b", 1, {"f": 2.0})])
    delete(store, 10, TagEquals("host", "a"))
    shard = store.shard(1)
    assert shard.expire_tombstones(100) == 1
    store.flush()
    put(store, 50, [("b", 2, {"f": 2.0})])
    assert shard.expire_tombstones(9) == 1
    assert shard.expire_tombstones(100) == 0
    assert scan(shard) == [(series_of("b"), 1, {"f": 2.0}), (series_of("b"), 2, {"f": 2.0})]
    store.close()


def test_horizon_waits_for_wal_files_that_may_replay_older_rows() -> None:
    hour = LATE_BATCH_NS
    horizon = ArrivalHorizon()
    assert horizon.update([3], 10 * hour) == -hour
    assert horizon.update([3, 4], 20 * hour) == -hour, "nobody knows when 3 was begun"
    assert horizon.update([4], 21 * hour) == 9 * hour, "4 was begun after the look before it was seen"
    assert horizon.update([4, 5], 30 * hour) == 9 * hour
    assert horizon.update([5], 31 * hour) == 20 * hour
    assert horizon.update([], 31 * hour) == 30 * hour
