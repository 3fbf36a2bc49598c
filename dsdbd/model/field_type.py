"""The four field types, and the storage keys (column names) that keep a field's values of each type apart."""

from __future__ import annotations

import enum
from collections.abc import Collection, Iterable, Mapping


class FieldType(enum.Enum):
    """Type of a field; the value is the name users see in SHOW FIELD KEYS and in error messages."""

    FLOAT = "float"
    INTEGER = "integer"
    STRING = "string"
    BOOLEAN = "boolean"

    # Members compare by identity. Enum's own __hash__ is slow Python code, and types are hashed for every column.
    __hash__ = object.__hash__


TYPES = (FieldType.FLOAT, FieldType.INTEGER, FieldType.STRING, FieldType.BOOLEAN)
"""The field types in order of precedence. File formats identify a type by its index in this tuple."""
MixedTypes = Mapping[str, Mapping[str, Collection[FieldType]]]
"""The types of each field that has several in the source of a copy, by measurement and field."""


def may_coexist(mixed: MixedTypes | None, measurement: str, field: str, sent: FieldType, held: FieldType) -> bool:
    """Return True if a shard group that has a field as ``held`` accepts ``sent``, because a copy declares both."""
    declared = mixed.get(measurement, {}).get(field, ()) if mixed else ()
    return sent is held or (sent in declared and held in declared)


def wider_type(first: FieldType, second: FieldType) -> FieldType:
    """Return the type that takes precedence if shards disagree: float, then integer, string and boolean."""
    return min(first, second, key=TYPES.index)


_TYPE_MARK = "\r"
"""The separator in the column name (storage key) of a field whose type has changed, between name and type.

Valid field names cannot contain this character.
"""
_SUBSTITUTE_MARK = _TYPE_MARK * 2


def key_for(field: str, field_type: FieldType, first: FieldType) -> str:
    """Return the storage key for values of ``field_type`` in a field whose original type was ``first``.

    A field may change type between shard groups. Each type is stored as an ordinary column under its own key, so the
    order in which replicas receive the values does not matter.
    """
    return field if field_type is first else f"{field}{_TYPE_MARK}{field_type.value}"


def possible_keys(field: str, field_type: FieldType) -> tuple[str, str, str]:
    """Return every column name (storage key) under which a shard may store a field of the given type.

    These are the plain field name, the name with a type suffix, and a substitute name that is used if replicas disagree
    about the field's original type (see ``key_in_shard``).
    """
    return field, f"{field}{_TYPE_MARK}{field_type.value}", f"{field}{_SUBSTITUTE_MARK}{field_type.value}"


def key_in_shard(key: str, field_type: FieldType, held: Mapping[str, FieldType]) -> str:
    """Return the column name (storage key) for a field in a shard that already uses the names in ``held``.

    After ``dsdbd recover``, replicas can disagree about a field's original type, because the recovered metadata no
    longer records it. A shard uses one key per field and type. If another type already occupies the field's name, the
    values are stored under a substitute key. Digests treat that key as the plain name (``digest_key``), so the replicas
    still compare as equal.
    """
    field, typed, substitute = possible_keys(field_of(key), field_type)
    for candidate in (key, field, typed, substitute):
        if held.get(candidate) is field_type:
            return candidate
    if key == typed:
        return typed
    return substitute if field in held else field


def add_type(types: dict[str, FieldType], key: str, field_type: FieldType) -> None:
    """Add one shard's column to a map from column names (storage keys) to field types, merged across shards.

    If the map already has the name with a different type, the type with higher precedence keeps the name, and the other
    type is stored under a substitute name.
    """
    known = types.setdefault(key, field_type)
    if known is not field_type:
        types[key], narrower = sorted((known, field_type), key=TYPES.index)
        types[possible_keys(field_of(key), narrower)[2]] = narrower


def digest_key(key: str) -> str:
    """Return the column name to hash when replicas are compared, so that they agree on equal data.

    A substitute name, which a shard uses if another type occupies the field's name (see ``key_in_shard``), maps to the
    plain field name.
    """
    return key.partition(_SUBSTITUTE_MARK)[0]


def field_of(key: str) -> str:
    """Return the field name for a stored column name (storage key), which may have a type suffix."""
    return key.partition(_TYPE_MARK)[0]


def readable_key(key: str) -> str:
    """Return a storage key in readable form, such as ``value_integer`` for the integer values of field ``value``."""
    return key.replace(_TYPE_MARK, "_")


def has_changed_types(keys: Iterable[str]) -> bool:
    """Return True if any of the stored column names belongs to a field that has more than one type."""
    return _TYPE_MARK in "".join(keys)


def type_conflict(measurement: str, field: str, sent: FieldType, held: FieldType) -> str:
    """Return InfluxDB 1.x's error message for a field type conflict, which clients match on."""
    return (
        f'field type conflict: input field "{field}" on measurement "{measurement}" is type {sent.value}, '
        f"already exists as type {held.value}"
    )


def exact_cast(field_type: FieldType) -> str:
    """Return the name of the cast that reads every stored value of a type, and no converted values."""
    return f"exact_{field_type.value}"


EXACT_CASTS = {exact_cast(kind): kind for kind in TYPES}


def hidden_key(field: str, field_type: FieldType) -> str:
    """Return the column name in a scan for values whose point also has the field with a type of higher precedence."""
    return possible_keys(field, field_type)[1]
