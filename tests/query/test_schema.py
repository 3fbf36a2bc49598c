"""Fields with several types survive merging and encoding, and earlier versions can still decode schemas."""

from __future__ import annotations

import itertools
import random
from functools import reduce

import msgspec
import pytest
import re2

from dsdbd.model.field_type import FieldType
from dsdbd.model.patterns import pattern_of
from dsdbd.query import MeasurementSchema, decode_schema, encode_schema
from dsdbd.query.schema import matching_names, merge_schema


def merged(*kinds: FieldType) -> MeasurementSchema:
    return reduce(merge_schema, [MeasurementSchema({"v": kind}, frozenset()) for kind in kinds])


def test_only_incompatible_types_are_mixed() -> None:
    assert not merged(FieldType.INTEGER, FieldType.FLOAT).mixed_fields
    for kinds in itertools.permutations(FieldType):
        assert merged(*kinds).mixed_fields["v"] >= {FieldType.FLOAT, FieldType.STRING, FieldType.BOOLEAN}


def test_mixed_fields_are_sent_only_on_request() -> None:
    schemas = {"m": merged(FieldType.BOOLEAN, FieldType.STRING)}
    assert decode_schema(encode_schema(schemas)) == schemas
    earlier_format = encode_schema(schemas, with_mixed_fields=False)
    assert msgspec.msgpack.decode(earlier_format) == {"m": [{"v": "string"}, [], []]}
    assert decode_schema(earlier_format) == {"m": merged(FieldType.STRING)}


@pytest.mark.parametrize("count", [0, 10, 1000])
def test_matching_names_agrees_with_matching_each_name(count: int) -> None:
    source = random.Random(count)
    names = ["".join(source.choices("abü.\n", k=source.randrange(5))) for _ in range(count)]
    for exact, patterns in (([], ["."]), (["a", "z"], []), (["b", "z"], ["^a.$", "ü$"]), ([], ["z"])):
        compiled = [pattern_of(pattern) for pattern in patterns]
        expected = sorted({name for name in names if name in exact or any(re2.search(one, name) for one in patterns)})
        assert matching_names(iter(names), [*exact, *compiled]) == expected
