"""Measurement schemas (field types, tag keys and size estimates) and their merging across shards and nodes."""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import Final, TypeAlias

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.decoding import decode_msgpack
from dsdbd.errors import CorruptData
from dsdbd.model.field_type import FieldType, wider_type
from dsdbd.model.metric_storage import is_marker
from dsdbd.model.patterns import Pattern
from dsdbd.model.scan import Extent, MeasurementSummary
from dsdbd.model.summary_fields import intervals_in
from dsdbd.model.timestamps import MIN_TIME_NS
from dsdbd.query.shard_reader import ShardReader

_MAX_EXTENTS = 256
_MAX_NAMES_WITHOUT_ARROW = 64
_NUMBERS: Final = frozenset({FieldType.FLOAT, FieldType.INTEGER})
_NOT_MIXED: Final[Mapping[str, frozenset[FieldType]]] = MappingProxyType({})


class SubqueryColumns(msgspec.Struct, frozen=True):
    """The properties of a subquery's output columns, other than their types.

    Attributes:
        tags: The columns that hold tag values.
        untyped: The columns that have no values and therefore no type.
        hidden: The columns that wildcards exclude.
        column_names: The names of all columns as they appear in a result.
        bucketed: True if the rows are aggregates whose timestamps are bucket starts.
    """

    tags: frozenset[str] = frozenset()
    untyped: frozenset[str] = frozenset()
    hidden: frozenset[str] = frozenset()
    column_names: frozenset[str] = frozenset()
    bucketed: bool = False


class MeasurementSchema(msgspec.Struct, frozen=True):
    """The fields and tag keys of one measurement.

    Attributes:
        extents: The estimated row count and time range of each shard.
        subquery: Set if this is the output schema of a subquery, which is named after the measurement that it reads.
        mixed_fields: All types of each field that has values that cannot be converted to its type in ``fields``.
    """

    fields: Mapping[str, FieldType]
    tags: frozenset[str]
    extents: tuple[Extent, ...] = ()
    subquery: SubqueryColumns | None = None
    mixed_fields: Mapping[str, frozenset[FieldType]] = _NOT_MIXED


Schemas: TypeAlias = Mapping[tuple[str, str], Mapping[str, MeasurementSchema]]
"""Schemas by (database, retention policy) and measurement."""


def mixed_fields_of(summary: MeasurementSummary) -> Mapping[str, frozenset[FieldType]]:
    """Return the types of each field whose values cannot all be converted to a single type."""
    if not summary.changed:
        return _NOT_MIXED
    types = {name: frozenset(by_key.values()) for name, by_key in summary.changed.items()}
    return {name: kinds for name, kinds in types.items() if len(kinds) > 1 and kinds != _NUMBERS}


def without_markers(schema: MeasurementSchema) -> MeasurementSchema:
    """Return a schema without its marker fields. A subquery keeps its columns, because the query has named them."""
    if schema.subquery is not None or not any(map(is_marker, schema.fields)):
        return schema
    return with_fields(schema, {name: kind for name, kind in schema.fields.items() if not is_marker(name)})


def with_fields(schema: MeasurementSchema, fields: Mapping[str, FieldType]) -> MeasurementSchema:
    """Return a stored measurement's schema with other fields. Only those can remain in ``mixed_fields``."""
    mixed = {name: kinds for name, kinds in schema.mixed_fields.items() if name in fields}
    return MeasurementSchema(fields, schema.tags, schema.extents, None, mixed or _NOT_MIXED)


def merge_schema(first: MeasurementSchema, second: MeasurementSchema) -> MeasurementSchema:
    """Return the union of two schemas, resolving field type conflicts by type precedence."""
    if (first.subquery is None) is not (second.subquery is None):
        first, second = _as_stored(first), _as_stored(second)
    elif first.subquery is None and first.fields == second.fields and not (first.mixed_fields or second.mixed_fields):
        return MeasurementSchema(first.fields, first.tags | second.tags, _merge_extents(first.extents + second.extents))
    fields, mixed = dict(first.fields), {**first.mixed_fields}
    for name, kinds in second.mixed_fields.items():
        mixed[name] = kinds.union(mixed.get(name, ()))
    for name, field_type in second.fields.items():
        known = fields.setdefault(name, field_type)
        if known is not field_type:
            fields[name] = wider_type(known, field_type)
            if name in mixed or {known, field_type} != _NUMBERS:
                mixed[name] = frozenset({known, field_type, *mixed.get(name, ())})
    derived = None
    if first.subquery is not None and second.subquery is not None:
        derived = _merge_subquery_columns(first, first.subquery, second, second.subquery)
    extents = _merge_extents(first.extents + second.extents)
    return MeasurementSchema(fields, first.tags | second.tags, extents, derived, mixed or _NOT_MIXED)


def _as_stored(schema: MeasurementSchema) -> MeasurementSchema:
    """Convert a subquery's schema to the form of a stored measurement, in which tag columns are tags."""
    if schema.subquery is None:
        return schema
    labels = schema.subquery.tags
    fields = {name: kind for name, kind in schema.fields.items() if name not in labels}
    return MeasurementSchema(fields, schema.tags | labels, schema.extents, None, schema.mixed_fields)


def _merge_subquery_columns(
    first: MeasurementSchema, first_columns: SubqueryColumns, second: MeasurementSchema, second_columns: SubqueryColumns
) -> SubqueryColumns:
    values = (first.fields.keys() - first_columns.tags) | (second.fields.keys() - second_columns.tags)
    labels = (first_columns.tags | second_columns.tags) - values
    visible = (first.fields.keys() - first_columns.hidden) | (second.fields.keys() - second_columns.hidden)
    return SubqueryColumns(
        labels,
        (first_columns.untyped | second_columns.untyped) - values - labels,
        (first_columns.hidden | second_columns.hidden) - visible,
        first_columns.column_names | second_columns.column_names,
        first_columns.bucketed or second_columns.bucketed,
    )


def _merge_extents(extents: tuple[Extent, ...]) -> tuple[Extent, ...]:
    """Merge size estimates (extents) that are adjacent in time until their number is within the limit."""
    while len(extents) > _MAX_EXTENTS:
        ordered = sorted(extents, key=lambda extent: extent.min_ns)
        pairs = [ordered[at : at + 2] for at in range(0, len(ordered), 2)]
        extents = tuple(
            Extent(sum(one.rows for one in pair), pair[0].min_ns, max(one.max_ns for one in pair)) for pair in pairs
        )
    return extents


def matching_names(names: Iterable[str], wanted: Iterable[str | Pattern]) -> list[str]:
    """Return the sorted names that equal one of the strings or match one of the RE2 patterns in ``wanted``."""
    wanted = list(wanted)
    exact = {item for item in wanted if isinstance(item, str)}
    patterns = [item for item in wanted if not isinstance(item, str)]
    if not patterns:
        return sorted(exact.intersection(names))
    # The names usually arrive sorted, and a dictionary keeps that order, so sorting takes linear time.
    distinct = sorted(dict.fromkeys(names))
    if len(distinct) <= _MAX_NAMES_WITHOUT_ARROW:
        return [name for name in distinct if name in exact or any(p.matches(name) for p in patterns)]
    # Arrow also uses RE2, but does not create a Python object for each match.
    array = pa.array(distinct, pa.string())
    matches = pc.is_in(array, pa.array(list(exact), pa.string()))
    for pattern in patterns:
        matches = pc.or_(matches, pattern.mask(array))
    return list(itertools.compress(distinct, matches.to_numpy(zero_copy_only=False).tolist()))


def shard_schema(
    readers: Sequence[ShardReader], wanted: Iterable[str | Pattern] | None = None
) -> dict[str, MeasurementSchema]:
    """Return the measurement schemas of the given shards, optionally filtered by names and RE2 patterns."""
    wanted = None if wanted is None else list(wanted)
    schemas: dict[str, MeasurementSchema] = {}
    for reader in readers:
        for name, found in reader.summaries(_names(reader, wanted)):
            if found.fields:
                schema = MeasurementSchema(
                    found.fields, frozenset(found.tags), _point_extents(found), None, mixed_fields_of(found)
                )
                schemas[name] = merge_schema(schemas[name], schema) if name in schemas else schema
    return schemas


def _point_extents(found: MeasurementSummary) -> tuple[Extent, ...]:
    """Return a measurement's extents, including the time that downsampling summaries cover before their rows."""
    if not (intervals := intervals_in(found.fields)):
        return found.extents
    return tuple(
        Extent(one.rows, max(one.min_ns - max(one.min_ns % length for length in intervals), MIN_TIME_NS), one.max_ns)
        for one in found.extents
    )


def _names(reader: ShardReader, wanted: Sequence[str | Pattern] | None) -> Sequence[str]:
    if wanted is None:
        return reader.measurements()
    exact = [item for item in wanted if isinstance(item, str)]
    if len(exact) == len(wanted):
        # Listing thousands of measurements would take longer than the query.
        return list(dict.fromkeys(exact))
    return matching_names(reader.measurements(), wanted)


def merge_schemas(parts: Iterable[Mapping[str, MeasurementSchema]]) -> dict[str, MeasurementSchema]:
    """Merge the schemas of many shards or nodes."""
    merged: dict[str, MeasurementSchema] = {}
    for part in parts:
        for name, schema in part.items():
            merged[name] = merge_schema(merged[name], schema) if name in merged else schema
    return merged


class _Wire(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    fields: dict[str, FieldType]
    tags: list[str]
    extents: list[tuple[int, int, int]] = []


class _WireWithTypes(_Wire, array_like=True, forbid_unknown_fields=True):
    mixed_fields: dict[str, frozenset[FieldType]] = {}


def encode_schema(schema: Mapping[str, MeasurementSchema], *, with_mixed_fields: bool = True) -> bytes:
    """Encode schemas as MessagePack. ``with_mixed_fields`` must be False for peers older than version 0.3.0."""

    def wire(one: MeasurementSchema) -> _Wire:
        parts = dict(one.fields), sorted(one.tags), [(part.rows, part.min_ns, part.max_ns) for part in one.extents]
        return (
            _WireWithTypes(*parts, dict(one.mixed_fields)) if with_mixed_fields and one.mixed_fields else _Wire(*parts)
        )

    return msgspec.msgpack.encode({name: wire(one) for name, one in schema.items()})


def decode_schema(data: bytes) -> dict[str, MeasurementSchema]:
    """Decode schemas from MessagePack. Raises CorruptData if the data is invalid."""
    try:
        wires = decode_msgpack(data, dict[str, _WireWithTypes])
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise CorruptData(f"measurement schema of {len(data)} bytes cannot be decoded: {error}") from error
    return {
        name: MeasurementSchema(
            wire.fields,
            frozenset(wire.tags),
            tuple(Extent(*one) for one in wire.extents),
            mixed_fields=wire.mixed_fields or _NOT_MIXED,
        )
        for name, wire in wires.items()
    }
