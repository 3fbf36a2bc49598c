"""Fields with several types survive merging and encoding, and earlier versions can still decode schemas."""

from __future__ import annotations

import itertools
from functools import reduce

import msgspec

from dsdbd.model.field_type import FieldType
from dsdbd.query import MeasurementSchema, decode_schema, encode_schema
from dsdbd.query.schema import merge_schema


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
