"""ShardFields tracks every field of a shard, even if a field has a different type in other shards."""

from __future__ import annotations

import numpy as np

from dsdbd.model.field_type import FieldType
from dsdbd.storage.catalog.field_numbers import FieldNumbers
from dsdbd.storage.measurement.shard_fields import ShardFields


def test_fields_are_registered_despite_type_conflict_with_other_shard() -> None:
    numbers = FieldNumbers()
    numbers.number("m", "state", FieldType.STRING)  # from a different shard, whose measurement may have been dropped
    fields = ShardFields(numbers)
    new = [("m", "value", FieldType.FLOAT), ("m", "state", FieldType.BOOLEAN), ("m", "z", FieldType.INTEGER)]
    assert fields.fix_numbers(np.array([numbers.number(*field) for field in new])) == []
    assert fields.of("m") == {key: kind for _, key, kind in new}
    refused = numbers.number("m", "value", FieldType.STRING)
    assert fields.fix_numbers(np.array([refused])) == [refused]
