"""Builds the PostgreSQL catalog relations whose contents are the same for every session."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, TypeAlias

from dsdbd.sql.catalog.names import OWNER_OID
from dsdbd.sql.catalog.types import postgres_types, type_functions

Columns: TypeAlias = Mapping[str, Any]
"""The contents of a PostgreSQL catalog relation, keyed by column name.

Each column is a list or array with one value per row, or a single value for all rows. Omitted columns are NULL, or have
a default value if they are NOT NULL.
"""

PG_CATALOG_OID = 11
HEAP, TABLESPACE = 2, 1663


def lookup_columns(pairs: Iterable[tuple[object, object]]) -> Columns:
    """Return the columns of a two-column lookup table that holds the given key-value pairs.

    The emulated PostgreSQL functions and casts use such tables to look up names and OIDs.
    """
    found: dict[str, str] = {}
    for key, value in pairs:
        found.setdefault(str(key), str(value))
    return {"lookup_key": list(found), "lookup_value": list(found.values())}


def _pg_type() -> Columns:
    types, functions = list(postgres_types().values()), type_functions()
    return {
        "oid": [one.oid for one in types],
        "typname": [one.name for one in types],
        "typlen": [one.length for one in types],
        "typbyval": [one.length in (1, 2, 4, 8) for one in types],
        "typcategory": [one.category for one in types],
        "typtype": [one.kind for one in types],
        "typelem": [one.element for one in types],
        "typarray": [one.array for one in types],
        "typcollation": [one.collation for one in types],
        "typreceive": [functions[one.receive] for one in types],
        "typsend": [functions[one.receive.replace("recv", "send")] for one in types],
        "typinput": [functions[one.receive.replace("recv", "in")] for one in types],
        "typoutput": [functions[one.receive.replace("recv", "out")] for one in types],
        "typispreferred": [one.name in ("bool", "text", "oid", "float8", "timestamptz", "interval") for one in types],
        "typnamespace": PG_CATALOG_OID,
        "typowner": OWNER_OID,
        "typisdefined": True,
        "typdelim": ",",
        "typtypmod": -1,
        "typalign": "i",
        "typstorage": ["p" if one.length > 0 else "x" for one in types],
    }


def _pg_proc() -> Columns:
    functions = type_functions()
    return {
        "oid": list(functions.values())[1:],
        "proname": list(functions)[1:],
        "pronamespace": PG_CATALOG_OID,
        "proowner": OWNER_OID,
        "prokind": "f",
        "provolatile": "s",
        "pronargs": 1,
    }


FIXED: dict[str, Callable[[], Columns]] = {
    "pg_am": lambda: {
        "oid": [HEAP, 403],
        "amname": ["heap", "btree"],
        "amtype": ["t", "i"],
    },
    "pg_collation": lambda: {
        "oid": [100, 950],
        "collname": ["default", "C"],
        "collnamespace": PG_CATALOG_OID,
        "collowner": OWNER_OID,
        "collprovider": ["d", "c"],
        "collisdeterministic": True,
        "collencoding": -1,
    },
    "pg_proc": _pg_proc,
    "pg_tablespace": lambda: {"oid": [TABLESPACE], "spcname": ["pg_default"], "spcowner": OWNER_OID},
    "pg_type": _pg_type,
    "dsdb_function_names": lambda: lookup_columns((oid, name) for name, oid in type_functions().items()),
    "dsdb_function_oids": lambda: lookup_columns(
        (written, oid) for name, oid in type_functions().items() for written in (name, f"pg_catalog.{name}")
    ),
    "dsdb_type_names": lambda: lookup_columns([(0, "-"), *((one.oid, one.title) for one in postgres_types().values())]),
    "dsdb_type_oids": lambda: lookup_columns(
        (name, one.oid) for one in postgres_types().values() for name in {one.name, one.title, f"pg_catalog.{one.name}"}
    ),
}
"""The builder function for each session-independent catalog relation.

Relations that are listed neither here nor in ``contents.SESSION_RELATIONS`` are empty.
"""
