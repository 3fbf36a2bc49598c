"""PostgreSQL types: their OIDs, their names and their Arrow equivalents."""

from __future__ import annotations

import functools
from importlib import resources
from typing import Any

import msgspec
import pyarrow as pa

POSTGRESQL = "PostgreSQL"
"""The vendor name for opaque Arrow types that hold values of a PostgreSQL type in its text format."""
_FIRST_FUNCTION_OID = 15_000
_ARROW = {
    "bool": pa.bool_(),
    "bytea": pa.binary(),
    "float4": pa.float32(),
    "float8": pa.float64(),
    "int2": pa.int16(),
    "int2vector": pa.list_(pa.int16()),
    "int4": pa.int32(),
    "interval": pa.month_day_nano_interval(),
    "int8": pa.int64(),
    "oid": pa.uint32(),
    "regproc": pa.uint32(),
    "oidvector": pa.list_(pa.uint32()),
    "timestamptz": pa.timestamp("us", "UTC"),
    "xid": pa.uint32(),
}


class PostgresType(msgspec.Struct, frozen=True):
    """A PostgreSQL type.

    ``category`` and ``kind`` are ``typcategory`` and ``typtype`` of ``pg_type``. ``title`` is the display name.
    ``element`` is the OID of an array's element type, or 0 if the type is not an array.
    """

    oid: int
    name: str
    array: int
    length: int
    category: str
    kind: str
    collation: int
    receive: str
    title: str
    element: int = 0


@functools.cache
def postgres_types() -> dict[str, PostgresType]:
    """Return all types by name. The name of an array type starts with an underscore."""
    found = {}
    for line in resources.files(__package__).joinpath("types.txt").read_text().splitlines():
        oid, name, array, length, category, kind, collation, receive, title = line.split(" ", 8)
        one = PostgresType(int(oid), name, int(array), int(length), category, kind, int(collation), receive, title)
        found[name] = one
        if one.array:
            found[f"_{name}"] = PostgresType(
                one.array, f"_{name}", 0, -1, "A", "b", one.collation, "array_recv", f"{title}[]", one.oid
            )
    return found


@functools.cache
def type_functions() -> dict[str, int]:
    """Return the OID of each type input and output function, by name."""
    receiving = {one.receive for one in postgres_types().values()} - {"-"}
    names = sorted(name.replace("recv", verb) for name in receiving for verb in ("in", "out", "recv", "send"))
    return {"-": 0} | {name: number for number, name in enumerate(names, _FIRST_FUNCTION_OID)}


def arrow_type(name: str) -> Any:
    """Return the Arrow type for a catalog column of the named PostgreSQL type. The default is string."""
    if name.startswith("_"):
        return pa.list_(arrow_type(name[1:]))
    return _ARROW.get(name, pa.string())


def postgres_type(arrow: Any) -> PostgresType:
    """Return the PostgreSQL type that represents an Arrow type."""
    return postgres_types()[_name_of(arrow)]


def _name_of(arrow: Any) -> str:
    kinds = pa.types
    if isinstance(arrow, pa.OpaqueType) and arrow.vendor_name == POSTGRESQL:
        return str(arrow.type_name)
    if kinds.is_dictionary(arrow):
        return _name_of(arrow.value_type)
    if kinds.is_list(arrow) or kinds.is_large_list(arrow) or kinds.is_fixed_size_list(arrow):
        element = _name_of(arrow.value_type)
        return _NESTED if element.startswith("_") or element == _NESTED else f"_{element}"
    if kinds.is_struct(arrow) or kinds.is_map(arrow) or kinds.is_union(arrow):
        return _NESTED
    if kinds.is_timestamp(arrow):
        return "timestamp" if arrow.tz is None else "timestamptz"
    if kinds.is_decimal(arrow) or arrow == pa.uint64():
        return "numeric"
    if kinds.is_time(arrow):
        return "time"
    if kinds.is_duration(arrow) or kinds.is_interval(arrow):
        return "interval"
    return _NAMES.get(arrow, "text")


_NESTED = "json"
"""The PostgreSQL type of all nested values except lists of scalars."""
_NAMES = {
    pa.bool_(): "bool",
    pa.int8(): "int2",
    pa.uint8(): "int2",
    pa.int16(): "int2",
    pa.uint16(): "int4",
    pa.int32(): "int4",
    pa.uint32(): "oid",
    pa.int64(): "int8",
    pa.float32(): "float4",
    pa.float64(): "float8",
    pa.binary(): "bytea",
    pa.large_binary(): "bytea",
    pa.date32(): "date",
    pa.uuid(): "uuid",
}
