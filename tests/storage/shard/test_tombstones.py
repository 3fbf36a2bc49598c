"""Tombstones hide rows immediately, compaction removes the rows, and the tombstones then expire."""

from __future__ import annotations

import shutil
from pathlib import Path

import pyarrow.parquet as pq
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from dsdbd.errors import CorruptData, Overloaded
from dsdbd.limits import MAX_SHARD_TOMBSTONES
from dsdbd.model.predicate import AllOf, AnyOf, TagEquals, TagMatches
from dsdbd.storage.blocks.tombstone import (
    Tombstone,
    add_tombstones,
    after_merge,
    after_restart,
    decode_tombstones,
    encode_tombstones,
    without_expired,
)
from tests.helpers.examples import examples
from tests.storage.blocks.test_rows import HOSTS, batches
from tests.storage.storage_model import KEY, MAX_NS, MIN_NS, Model, open_store, put, scan, series_of

steps = st.lists(
    st.one_of(
        batches.map(lambda many: ("write", [rows for _, rows in many])),
        st.tuples(st.just("delete"), st.sampled_from([*HOSTS, None]), st.integers(0, 3), st.integers(0, 3)),
        st.sampled_from([("flush",), ("merge",), ("reopen",), ("forget",)]),
    ),
    min_size=2,
    max_size=14,
)


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(40))
@given(steps)
def test_random_sequences_with_deletes_match_model(tmp_path_factory: pytest.TempPathFactory, sequence: list) -> None:
    home = tmp_path_factory.mktemp("store")
    model = Model()
    store = open_store(home, merge_files=2, wal_segment_bytes=2_000)
    version = 1
    try:
        put(store, 1, [("a", 0, {"i": 1})])
        model.write(1, [("a", 0, {"i": 1})])
        for step in sequence:
            version += 1
            shard = store.shard(1)
            if step[0] == "write":
                for rows in step[1]:
                    version += 1
                    put(store, version, rows)
                    model.write(version, rows)
            elif step[0] == "delete":
                _, host, *times = step
                predicate = None if host is None else TagEquals("host", host)
                shard.delete(Tombstone("m", predicate, min(times), max(times), version))
                for series, time_ns in list(model.cells):
                    if host in (None, series.tag("host")) and min(times) <= time_ns <= max(times):
                        del model.cells[series, time_ns]
            elif step[0] == "flush":
                store.flush()
            elif step[0] == "merge":
                shard.merge()
            elif step[0] == "forget":
                # A WAL replay may still restore any unflushed row.
                shard.expire_tombstones(0 if shard.oldest_wal() is not None else version)
            elif step[0] == "reopen":
                store.close()
                store = open_store(home, merge_files=2, wal_segment_bytes=2_000)
            assert scan(store.shard(1)) == model.rows()
        assert store.problems() == []
    finally:
        store.close()
        shutil.rmtree(home)


def test_tombstone_expires_after_compaction_removes_its_rows(tmp_path: Path) -> None:
    store = open_store(tmp_path, merge_files=2)
    for version in (1, 2):
        put(store, version, [("a", version, {"i": 1}), ("b", version, {"i": 1})])
        store.flush()
    shard = store.shard(1)
    shard.delete(Tombstone("m", TagEquals("host", "a"), MIN_NS, MAX_NS, 10))
    assert scan(shard) == [(series_of("b"), 1, {"i": 1}), (series_of("b"), 2, {"i": 1})]
    assert shard.expire_tombstones(20) == 1
    assert shard.merge() == 1
    (path,) = shard.directory.rglob("*.parquet")
    assert pq.read_table(path).num_rows == 2
    assert shard.expire_tombstones(9) == 1
    assert shard.expire_tombstones(10) == 0
    put(store, 3, [("a", 5, {"i": 3})])
    assert len(scan(shard)) == 3
    store.close()


def test_flush_omits_deleted_rows(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    put(store, 1, [("a", 1, {"i": 1})])
    shard = store.shard(1)
    shard.delete(Tombstone("m", None, 0, 5, 10))
    put(store, 11, [("a", 1, {"f": 2.0})])
    put(store, 5, [("b", 4, {"i": 9})])
    store.flush()
    (path,) = shard.directory.rglob("*.parquet")
    assert pq.read_table(path).num_rows == 1
    store.close()
    store = open_store(tmp_path)
    put(store, 6, [("b", 5, {"i": 9})])
    assert scan(store.shard(1)) == [(series_of("a"), 1, {"f": 2.0})]
    store.close()


@pytest.mark.slow
def test_thousands_of_single_values_are_deleted(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    put(store, 1, [("a", at, {"i": at}) for at in range(8_000)])
    store.flush()
    shard = store.shard(1)
    path = shard.directory / "tombstones.json"
    shard.delete(*(Tombstone("m", None, at, at, 10 + at) for at in range(0, 4_000, 2)))
    size = path.stat().st_size
    for at in range(4_000, 4_100, 2):
        shard.delete(Tombstone("m", TagEquals("host", "a"), at, at, 10 + at))
    assert path.stat().st_size < 1.1 * size, "later ones are appended"
    left = [at for at in range(8_000) if at % 2 or at >= 4_100]
    assert [row[1] for row in scan(shard)] == left
    store.close()
    with path.open("ab") as file:
        file.write(b'\n{"format":1,"tombstones":[["m",null,0,80')  # simulate a crash while a tombstone is appended
    store = open_store(tmp_path)
    assert [row[1] for row in scan(store.shard(1))] == left
    assert store.problems() == []
    store.shard(1).merge(full=True)
    store.shard(1).purge(1 << 60)
    assert store.shard(1).expire_tombstones(1 << 60) == 0
    assert [row[1] for row in scan(store.shard(1))] == left
    store.close()


def test_corrupt_tombstone_file_is_quarantined_and_reported(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    put(store, 1, [("a", 1, {"i": 1})])
    store.flush()
    store.shard(1).delete(Tombstone("m", None, 0, 5, 10))
    path = store.shard(1).directory / "tombstones.json"
    store.close()
    path.write_bytes(b"{}")
    store = open_store(tmp_path)
    assert len(scan(store.shard(1))) == 1
    (problem,) = store.problems()
    assert str(path) in problem and (path.parent / "corrupt" / path.name).exists()
    store.close()


@pytest.mark.slow
def test_the_number_of_tombstones_is_bounded(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    put(store, 1, [("a", 1, {"i": 1})], key=KEY)
    shard = store.shard(1)
    for number in range(3):
        shard.delete(Tombstone("m", None, 0, number, 10 + number))
    assert shard.expire_tombstones(0) == 1, "the widest and newest covers the others"
    many = [Tombstone("m", None, at, at, 1) for at in range(MAX_SHARD_TOMBSTONES)]
    (shard.directory / "tombstones.json").write_bytes(encode_tombstones(many))
    store.close()
    store = open_store(tmp_path)
    with pytest.raises(Overloaded, match=f"shard 1 has reached the limit of {MAX_SHARD_TOMBSTONES} tombstones"):
        store.shard(1).delete(Tombstone("m", None, -5, -5, 1))
    store.close()


predicates = st.recursive(
    st.one_of(
        st.builds(TagEquals, st.text(max_size=3), st.text(max_size=3), st.booleans()),
        st.builds(TagMatches, st.text(max_size=3), st.text(max_size=3), st.booleans()),
    ),
    lambda inner: st.one_of(
        st.builds(AllOf, st.lists(inner, max_size=3).map(tuple)),
        st.builds(AnyOf, st.lists(inner, max_size=3).map(tuple)),
    ),
    max_leaves=5,
)
ranges = st.frozensets(st.tuples(st.integers(1, 9), st.integers(1, 9)), max_size=3)
tombstones = st.builds(
    Tombstone,
    st.sampled_from("mn"),
    st.none() | predicates,
    st.integers(MIN_NS, MAX_NS),
    st.integers(MIN_NS, MAX_NS),
    st.integers(0, 9),
    ranges,
)


@pytest.mark.slow
@given(st.lists(tombstones, max_size=5))
def test_tombstones_are_decoded_as_encoded(many: list[Tombstone]) -> None:
    assert decode_tombstones(encode_tombstones(many)) == tuple(many)


@given(st.binary(max_size=50))
def test_invalid_tombstone_bytes_are_rejected(data: bytes) -> None:
    with pytest.raises(CorruptData):
        decode_tombstones(data)


@pytest.mark.slow
@given(st.lists(tombstones, max_size=5), tombstones)
def test_adding_a_tombstone_never_shows_a_hidden_row(many: list[Tombstone], new: Tombstone) -> None:
    kept = add_tombstones(many, [new])
    for one in (*many, new):
        assert any(other.covers(one) for other in kept)
    assert any(new.files <= one.files for one in kept if one.covers(new))


@pytest.mark.slow
@given(st.lists(tombstones, max_size=9), st.lists(tombstones, max_size=9))
def test_bulk_add_matches_adding_one_at_a_time(many: list[Tombstone], more: list[Tombstone]) -> None:
    one_by_one = known = add_tombstones((), many)
    for one in more:
        one_by_one = add_tombstones(one_by_one, [one])
    together = add_tombstones(known, more)
    assert {replace(one, files=frozenset()) for one in together} == {
        replace(one, files=frozenset()) for one in one_by_one
    }
    for one in together:
        assert not any(other.covers(one) for other in together if other is not one)


def test_tombstone_is_retained_for_compacted_file_it_missed() -> None:
    old, new = (Tombstone("m", None, 0, 9, version, frozenset({(1, 1), (2, 2)})) for version in (5, 6))
    kept = after_merge((old, new), (old,), frozenset({(1, 1), (2, 2)}), (1, 2))
    assert without_expired(kept, "m", [(1, 2)], 9) == (Tombstone("m", None, 0, 9, 6, frozenset({(1, 2)})),)
    # After a crash before that update, the compacted file must be assumed to contain the deleted rows of its inputs.
    (again,) = after_restart((new,), {"m": [(1, 2), (3, 3)], "n": [(1, 2)]})
    assert again.files == {(1, 2)}
