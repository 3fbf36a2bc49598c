"""The four field types of the data model."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Mapping


class FieldType(enum.Enum):
    """Type of a field; the value is the name users see in SHOW FIELD KEYS and in error messages."""

    FLOAT = "float"
    INTEGER = "integer"
    STRING = "string"
    BOOLEAN = "boolean"

    # Members are equal only to themselves. That of Enum is written in Python, and types are keys for every column.
    __hash__ = object.__hash__


TYPES = (FieldType.FLOAT, FieldType.INTEGER, FieldType.STRING, FieldType.BOOLEAN)
"""In the order in which one is preferred where a field has several. Files name types by their places."""


def wider_type(first: FieldType, second: FieldType) -> FieldType:
    """Type for a field with two types in different shards: the first of float, integer, string and boolean."""
    return min(first, second, key=TYPES.index)


_TYPE_MARK = "\r"
"""In no name of a field: neither line protocol nor a statement can have this character in one."""
_SUBSTITUTE_MARK = _TYPE_MARK * 2


def key_for(field: str, field_type: FieldType, first: FieldType) -> str:
    """Key under which values of a type are stored, of a field whose first values had the type ``first``.

    A field may change its type from one shard group to the next. Under keys of their own the values of all types are
    columns like any other: no order in which replicas receive them makes a difference.
    """
    return field if field_type is first else f"{field}{_TYPE_MARK}{field_type.value}"


def possible_keys(field: str, field_type: FieldType) -> tuple[str, str, str]:
    """Return the keys that values of a field and type can have: the name, the typed key and the substitute key."""
    return field, f"{field}{_TYPE_MARK}{field_type.value}", f"{field}{_SUBSTITUTE_MARK}{field_type.value}"


def key_in_shard(key: str, field_type: FieldType, held: Mapping[str, FieldType]) -> str:
    """Return the key for a column in a shard whose measurement has the ``held`` keys.

    After ``dsdbd recover``, replicas can disagree about the first type of a field, because the recovered metadata lost
    it. A shard keeps one key per field and type. If another type already occupies the field's name, the values go under
    a substitute key, which digests treat as the name (``digest_key``), so that the replicas still compare as equal.
    """
    field, typed, substitute = possible_keys(field_of(key), field_type)
    for candidate in (key, field, typed, substitute):
        if held.get(candidate) is field_type:
            return candidate
    if key == typed:
        return typed
    return substitute if field in held else field


def add_type(types: dict[str, FieldType], key: str, field_type: FieldType) -> None:
    """Add one shard's key to the types of several shards; a second type of a key is listed under a substitute key."""
    known = types.setdefault(key, field_type)
    if known is not field_type:
        types[key], narrower = sorted((known, field_type), key=TYPES.index)
        types[possible_keys(field_of(key), narrower)[2]] = narrower


def digest_key(key: str) -> str:
    """Return the key that digests hash: the field's name for a substitute key (``key_in_shard``)."""
    return key.partition(_SUBSTITUTE_MARK)[0]


def field_of(key: str) -> str:
    """The field whose values are stored under a key."""
    return key.partition(_TYPE_MARK)[0]


def readable_key(key: str) -> str:
    """The same key for people: ``value_integer`` for the whole numbers of a field ``value``."""
    return key.replace(_TYPE_MARK, "_")


def has_changed_types(keys: Iterable[str]) -> bool:
    """Whether some of these keys are of fields with several types."""
    return _TYPE_MARK in "".join(keys)


def type_conflict(measurement: str, field: str, sent: FieldType, held: FieldType) -> str:
    """Why a value is refused, in the words of InfluxDB 1.x, which programs look for."""
    return (
        f'field type conflict: input field "{field}" on measurement "{measurement}" is type {sent.value}, '
        f"already exists as type {held.value}"
    )
