"""ShardState returns the values of all small measurements in one table."""

from __future__ import annotations

from pathlib import Path

from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import TagEquals
from dsdbd.storage import Shard, ShardKey
from dsdbd.storage.blocks.tombstone import Tombstone
from tests.storage.storage_model import open_store, put

KEY = ShardKey("db", "autogen", 1)


def values_of(shard: Shard) -> set[tuple]:
    """Return the measurement, field key, type, series key, timestamp, version and value of each stored value."""
    catalog, found = shard.state.catalog, set()
    for number, values in (
        (field, part)
        for table in [shard.state.small_values().values.in_order()]
        for field, part in table.of_fields(sorted(set(table.fields.tolist())))
    ):
        name, key, kind = catalog.fields.field(number)
        cells = values.values().to_arrow().to_pylist()
        keys = catalog.entry(name).keys(values.series)
        rows = zip(keys, values.time_ns.tolist(), values.version.tolist(), cells, strict=True)
        found |= {(name, key, kind, *row) for row in rows}
    return found


def test_small_measurement_values_are_returned_in_one_table(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    put(store, 1, [("a", 10, {"f": 1.5, "s": "x"}), ("b", 11, {"b": True})], KEY, "m")
    put(store, 2, [("", 12, {"i": 7})], KEY, "n")
    store.flush(1)
    put(store, 3, [("a", 10, {"f": 2.5}), ("a", 13, {"s": "y"})], KEY, "m")
    shard = store.shard(1)
    assert shard is not None
    of_m = {
        ("m", "f", FieldType.FLOAT, b"m,host=a,zone=za", 10, 3, 2.5),
        ("m", "s", FieldType.STRING, b"m,host=a,zone=za", 10, 1, "x"),
        ("m", "s", FieldType.STRING, b"m,host=a,zone=za", 13, 3, "y"),
        ("m", "b", FieldType.BOOLEAN, b"m,host=b,zone=zb", 11, 1, True),
    }
    of_n = {("n", "i", FieldType.INTEGER, b"n", 12, 2, 7)}
    assert values_of(shard) == of_m | of_n
    assert shard.state.small_values().apart == frozenset()
    store.delete(KEY, [Tombstone("m", TagEquals("host", "b"), 0, 100, 4)])
    assert values_of(shard) == of_n
    assert shard.state.small_values().apart == {"m"}
    store.close()
