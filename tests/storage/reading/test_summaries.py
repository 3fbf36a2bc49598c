"""Metadata returned to a reader is not mutated by later writes, because readers use it without the lock."""

from dsdbd.model.field_type import FieldType
from dsdbd.storage.catalog.field_numbers import FieldNumbers
from tests.storage.storage_model import make_batch, make_shard, whole


def test_a_summary_does_not_change_when_a_write_adds_a_field(tmp_path):
    shard = make_shard(tmp_path, print)

    def write(version, field):
        batch = make_batch(version, [("a", version, {field: 1})])
        shard.check_types(batch)
        shard.insert(batch, 1, 0.0)

    write(1, "f")
    summary = whole(shard).summary("m")
    write(2, "i")
    assert list(summary.fields) == ["f"]
    assert list(whole(shard).summary("m").fields) == ["f", "i"]


def test_field_id_list_is_not_mutated_when_a_field_is_added():
    numbers = FieldNumbers()
    first = numbers.number("m", "f", FieldType.FLOAT)
    before = numbers.of("m")
    second = numbers.number("m", "g", FieldType.FLOAT)
    assert (list(before), list(numbers.of("m"))) == ([first], [first, second])
