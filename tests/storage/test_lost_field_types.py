"""Replicas that disagree about the first type of a field, as they can after ``dsdbd recover``."""

from __future__ import annotations

from pathlib import Path

import pytest
from msgspec import structs

from dsdbd.model.columns import Batch
from dsdbd.storage import Store
from dsdbd.storage.shard.replica import Replica
from tests.storage.storage_model import KEY, make_points, put_samples, scan

_FIELD_OF_TYPE = {int: "i", str: "s", float: "f"}


def open_recovered(home: Path) -> Store:
    store = Store(data_dir=home / "data", wal_dir=home / "wal", accepts_any_type=lambda: True)
    store.open(lambda text: None)
    return store


def put_value(store: Store, version: int, time_ns: int, value: object, key: str = "f") -> None:
    points = make_points([("a", time_ns, {_FIELD_OF_TYPE[type(value)]: value})])
    (column,) = points.fields.values()
    store.submit(KEY, Batch(version, (structs.replace(points, fields={key: column}),))).result(20)


def replica(store: Store) -> Replica:
    return store.make_replica(KEY, 0, 100)


def pull(store: Store, source: Store) -> int:
    """Store the missing rows as repair does, and return their number."""
    missing = [found for points in replica(source).export("m") if (found := replica(store).missing(points))]
    for points in missing:
        store.submit(KEY, Batch(points.newest_version(0), (points,))).result(20)
    return sum(map(len, missing))


def values(store: Store) -> list[object]:
    return [value for _, _, fields in scan(store.shard(KEY.shard_id)) for value in fields.values()]


@pytest.mark.parametrize("flushed", [False, True])
def test_replicas_converge_and_retain_both_types(tmp_path: Path, flushed: bool) -> None:
    homes = [tmp_path / name for name in ("first", "second", "empty")]
    first, second, empty = stores = [open_recovered(home) for home in homes]
    put_value(first, 1, 1, 7)
    put_value(second, 2, 2, "text")
    assert (pull(first, second), pull(second, first), pull(empty, second)) == (1, 1, 2)
    for store in stores:
        # This is the key that a coordinator uses for integers if the field's first type in the metadata is string.
        put_value(store, 3, 1, 8, key="f\rinteger")
        put_samples(store, 4, [("a", 3, {"f": 0.5})])
        if flushed:
            store.flush()
        store.close()

    first, second, empty = stores = [open_recovered(home) for home in homes]
    assert (pull(first, second), pull(second, first), pull(empty, first)) == (0, 0, 0)
    assert len({replica(store).digests()["m"].total for store in stores}) == 1
    for store in stores:
        assert values(store) == [8, "text", 0.5]
        store.close()
