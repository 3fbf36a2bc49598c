"""Builds the PostgreSQL catalog relations that describe the databases, tables and users of a session."""

from __future__ import annotations

import functools
from collections.abc import Callable, Sequence
from datetime import datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo

import msgspec
import numpy
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.sql.catalog.definitions import Column, Definition, definitions
from dsdbd.sql.catalog.fixed import HEAP, PG_CATALOG_OID, TABLESPACE, Columns, lookup_columns
from dsdbd.sql.catalog.names import (
    INFORMATION_SCHEMA,
    OWNER,
    OWNER_OID,
    PG_CATALOG,
    PUBLIC,
    display_name,
    object_oids,
    written_names,
)
from dsdbd.sql.catalog.settings import SETTINGS, milliseconds
from dsdbd.sql.catalog.types import PostgresType, postgres_type, postgres_types
from dsdbd.sql.catalog.view import SessionView
from dsdbd.sql.literals.zones import zone_names

_SCHEMA_OIDS = {PG_CATALOG: PG_CATALOG_OID, PUBLIC: 2200, INFORMATION_SCHEMA: 13_207}
_UTF8 = 6


class TableInfo(msgspec.Struct, frozen=True):
    """A measurement or a DSDB system table. ``columns`` holds the name and Arrow type of each column."""

    schema: str
    name: str
    columns: Sequence[tuple[str, Any]]


class Contents(msgspec.Struct, frozen=True):
    """The objects visible to a session: the current database and its tables, all databases, and the users."""

    database: str
    databases: Sequence[str]
    tables: Sequence[TableInfo]
    users: Sequence[str]
    view: SessionView

    def schemas(self) -> dict[str, int]:
        """Return the OID of each schema, by name."""
        names = sorted({table.schema for table in self.tables} - _SCHEMA_OIDS.keys())
        oids = object_oids((self.database, name, "") for name in names)
        return _SCHEMA_OIDS | {schema: oid for (_, schema, _), oid in oids.items()}

    def table_oids(self) -> list[int]:
        """Return the OID of each table, in the order of ``tables``."""
        keys = [(self.database, table.schema, table.name) for table in self.tables]
        oids = object_oids(keys)
        return [oids[key] for key in keys]

    def roles(self) -> dict[str, int]:
        """Return the OID of each role, by name."""
        oids = object_oids(("", "", name) for name in self.users)
        return {name: oid for (_, _, name), oid in oids.items()} | {OWNER: OWNER_OID}


def _pg_class(contents: Contents) -> Columns:
    schemas, own = contents.schemas(), definitions().values()
    everything: list[TableInfo | Definition] = [*contents.tables, *own]
    return {
        "oid": [*contents.table_oids(), *(one.oid for one in own)],
        "relname": [*(table.name for table in contents.tables), *(one.name for one in own)],
        "relnamespace": [schemas[one.schema] for one in everything],
        "relnatts": [len(one.columns) for one in everything],
        "relkind": ["r"] * len(contents.tables) + [one.kind for one in own],
        "relam": [HEAP] * len(contents.tables) + [HEAP if one.kind == "r" else 0 for one in own],
        "relowner": OWNER_OID,
        "reltuples": -1.0,
        "relpersistence": "p",
        "relreplident": "d",
        "relispopulated": True,
    }


class _AllColumns:
    """The columns that the PostgreSQL catalogs list: those of the session's tables, then those of the catalogs."""

    def __init__(self, contents: Contents) -> None:
        own = list(definitions().values())
        self._types = postgres_types()
        numbers = {name: number for number, name in enumerate(self._types)}
        # Keyed by identity, because comparing two Arrow types costs more than all other work per column.
        given = {id(kind): kind for table in contents.tables for _, kind in table.columns}
        known = {key: numbers[postgres_type(kind).name] for key, kind in given.items()}
        self.names = [name for table in contents.tables for name, _ in table.columns]
        kinds = [known[id(kind)] for table in contents.tables for _, kind in table.columns]
        self.is_filled = pa.array([name == "time" for name in self.names])
        own_columns = _catalog_columns()
        self.names += [column.name for column in own_columns]
        self._kinds = pa.array(kinds + [numbers[column.type] for column in own_columns])
        self.is_filled = pa.concat_arrays([self.is_filled, pa.array([not one.is_nullable for one in own_columns])])
        counts = [*(len(table.columns) for table in contents.tables), *(len(one.columns) for one in own)]
        self._relations = pa.array(numpy.repeat(numpy.arange(len(counts)), counts))
        self.numbers = pa.array(numpy.concatenate([numpy.arange(1, count + 1) for count in counts]))

    def of_relations(self, values: Sequence[object]) -> Any:
        """Given one value per table, return an array with one entry per column that repeats the value of its table."""
        return pa.array(values).take(self._relations)

    def of_types(self, value: Callable[[PostgresType], object]) -> Any:
        """Return an array with one entry per table column: the result of calling ``value`` on the column's type."""
        return pa.array([value(kind) for kind in self._types.values()]).take(self._kinds)


@functools.cache
def _catalog_columns() -> list[Column]:
    return [column for one in definitions().values() for column in one.columns]


def _pg_attribute(contents: Contents) -> Columns:
    columns = _AllColumns(contents)
    return {
        "attrelid": columns.of_relations([*contents.table_oids(), *(one.oid for one in definitions().values())]),
        "attnum": columns.numbers,
        "attname": columns.names,
        "attnotnull": columns.is_filled,
        "atttypid": columns.of_types(lambda kind: kind.oid),
        "attlen": columns.of_types(lambda kind: kind.length),
        "attcollation": columns.of_types(lambda kind: kind.collation),
        "attndims": columns.of_types(lambda kind: int(kind.element > 0)),
        "atttypmod": -1,
        "attstattarget": -1,
        "attcacheoff": -1,
        "attalign": "i",
        "attstorage": columns.of_types(lambda kind: "p" if kind.length > 0 else "x"),
        "attislocal": True,
    }


def _pg_namespace(contents: Contents) -> Columns:
    schemas = contents.schemas()
    return {"oid": list(schemas.values()), "nspname": list(schemas), "nspowner": OWNER_OID}


def _pg_database(contents: Contents) -> Columns:
    oids = object_oids((name, "", "") for name in contents.databases)
    return {
        "oid": list(oids.values()),
        "datname": [name for name, _, _ in oids],
        "datdba": OWNER_OID,
        "encoding": _UTF8,
        "datlocprovider": "c",
        "datallowconn": True,
        "datconnlimit": -1,
        "dattablespace": TABLESPACE,
        "datcollate": "C.UTF-8",
        "datctype": "C.UTF-8",
    }


def _pg_roles(contents: Contents) -> Columns:
    roles = contents.roles()
    is_owner = [name == OWNER for name in roles]
    return {
        "oid": list(roles.values()),
        "rolname": list(roles),
        "rolsuper": is_owner,
        "rolcreaterole": is_owner,
        "rolcreatedb": is_owner,
        "rolreplication": is_owner,
        "rolbypassrls": is_owner,
        "rolcanlogin": [name in contents.users for name in roles],
        "rolinherit": True,
        "rolconnlimit": -1,
    }


def _pg_timezone_names(_: Contents) -> Columns:
    names = zone_names()
    times = [datetime.now(ZoneInfo(name)) for name in names]
    return {
        "name": names,
        "abbrev": [time.tzname() for time in times],
        "utc_offset": [(0, 0, int((time.utcoffset() or timedelta()).total_seconds()) * 10**9) for time in times],
        "is_dst": [bool(time.dst()) for time in times],
    }


def _pg_user(contents: Contents) -> Columns:
    roles = contents.roles()
    is_owner = [name == OWNER for name in roles]
    return {
        "usename": list(roles),
        "usesysid": list(roles.values()),
        "usesuper": is_owner,
        "usecreatedb": is_owner,
        "userepl": is_owner,
        "usebypassrls": is_owner,
    }


def _pg_tables(contents: Contents) -> Columns:
    return {
        "schemaname": [table.schema for table in contents.tables],
        "tablename": [table.name for table in contents.tables],
        "tableowner": OWNER,
        "hasindexes": False,
        "hasrules": False,
        "hastriggers": False,
        "rowsecurity": False,
    }


def _schemata(contents: Contents) -> Columns:
    return {"catalog_name": contents.database, "schema_name": list(contents.schemas()), "schema_owner": OWNER}


def _tables(contents: Contents) -> Columns:
    own = list(definitions().values())
    return {
        "table_catalog": contents.database,
        "table_schema": [*(table.schema for table in contents.tables), *(one.schema for one in own)],
        "table_name": [*(table.name for table in contents.tables), *(one.name for one in own)],
        "table_type": ["BASE TABLE"] * len(contents.tables)
        + ["BASE TABLE" if one.kind == "r" else "VIEW" for one in own],
        "is_insertable_into": "NO",
        "is_typed": "NO",
    }


def _columns(contents: Contents) -> Columns:
    columns, own = _AllColumns(contents), definitions().values()
    precisions = {"int2": 16, "int4": 32, "int8": 64, "float4": 24, "float8": 53}
    return {
        "table_catalog": contents.database,
        "table_schema": columns.of_relations([*(one.schema for one in contents.tables), *(one.schema for one in own)]),
        "table_name": columns.of_relations([*(one.name for one in contents.tables), *(one.name for one in own)]),
        "column_name": columns.names,
        "ordinal_position": columns.numbers,
        "is_nullable": pc.if_else(columns.is_filled, "NO", "YES"),
        "data_type": columns.of_types(lambda kind: "ARRAY" if kind.element else kind.title),
        "character_octet_length": columns.of_types(lambda kind: 2**30 if kind.name in ("text", "varchar") else None),
        "numeric_precision": columns.of_types(lambda kind: precisions.get(kind.name)),
        "numeric_precision_radix": columns.of_types(lambda kind: 2 if kind.name in precisions else None),
        "numeric_scale": columns.of_types(lambda kind: 0 if kind.name in ("int2", "int4", "int8") else None),
        "datetime_precision": columns.of_types(
            lambda kind: 6 if kind.category in "DT" and kind.name != "date" else None
        ),
        "udt_catalog": contents.database,
        "udt_schema": PG_CATALOG,
        "udt_name": columns.of_types(lambda kind: kind.name),
        "dtd_identifier": columns.numbers.cast(pa.string()),
        "is_self_referencing": "NO",
        "is_identity": "NO",
        "identity_cycle": "NO",
        "is_generated": "NEVER",
        "is_updatable": "NO",
    }


def _pg_settings(contents: Contents) -> Columns:
    settings = contents.view.settings
    timeout_ms = str(milliseconds(settings["statement_timeout"]))
    return {
        "name": list(SETTINGS),
        "setting": [timeout_ms if name == "statement_timeout" else settings[name] for name in SETTINGS],
        "unit": ["ms" if name == "statement_timeout" else None for name in SETTINGS],
        "boot_val": list(SETTINGS.values()),
        "reset_val": list(SETTINGS.values()),
        "vartype": "string",
        "context": "internal",
        "source": ["default" if settings[name] == value else "session" for name, value in SETTINGS.items()],
        "pending_restart": False,
    }


def _relation_entries(contents: Contents) -> list[tuple[int, str, str, bool]]:
    """Return the OID, schema and name of every relation, and whether the search path makes it visible."""
    places = [(one.oid, one.schema, one.name) for one in definitions().values()]
    places += [(oid, one.schema, one.name) for oid, one in zip(contents.table_oids(), contents.tables, strict=True)]
    ranks = {schema: rank for rank, schema in enumerate(contents.view.searched)}
    first: dict[str, int] = {}
    for oid, _, name in sorted((one for one in places if one[1] in ranks), key=lambda one: ranks[one[1]]):
        first.setdefault(name, oid)
    return [(oid, schema, name, first.get(name) == oid) for oid, schema, name in places]


SESSION_RELATIONS: dict[str, Callable[[Contents], Columns]] = {
    "pg_attribute": _pg_attribute,
    "pg_authid": _pg_roles,
    "pg_class": _pg_class,
    "pg_database": _pg_database,
    "pg_namespace": _pg_namespace,
    "pg_roles": _pg_roles,
    "pg_settings": _pg_settings,
    "pg_tables": _pg_tables,
    "pg_timezone_names": _pg_timezone_names,
    "pg_user": _pg_user,
    "columns": _columns,
    "information_schema_catalog_name": lambda contents: {"catalog_name": [contents.database]},
    "schemata": _schemata,
    "tables": _tables,
    "dsdb_role_names": lambda contents: lookup_columns((oid, name) for name, oid in contents.roles().items()),
    "dsdb_role_oids": lambda contents: lookup_columns(contents.roles().items()),
    "dsdb_schema_names": lambda contents: lookup_columns((oid, name) for name, oid in contents.schemas().items()),
    "dsdb_schema_oids": lambda contents: lookup_columns(contents.schemas().items()),
    "dsdb_settings": lambda contents: lookup_columns(
        (name.lower(), value) for name, value in contents.view.settings.items()
    ),
    "dsdb_table_names": lambda contents: lookup_columns(
        (oid, display_name(schema, name, is_visible=is_visible))
        for oid, schema, name, is_visible in _relation_entries(contents)
    ),
    "dsdb_table_oids": lambda contents: lookup_columns(
        (written, oid)
        for oid, schema, name, is_visible in _relation_entries(contents)
        for written in written_names(schema, name, is_visible=is_visible)
    ),
    "dsdb_visible_oids": lambda contents: lookup_columns(
        (oid, is_visible) for oid, _, _, is_visible in _relation_entries(contents)
    ),
}
"""The function that builds the rows of each PostgreSQL catalog relation whose contents depend on the session."""

TABLE_RELATIONS = frozenset(
    (
        *("pg_attribute", "pg_class", "pg_namespace", "pg_tables", "columns", "schemata", "tables"),
        *("dsdb_schema_names", "dsdb_schema_oids", "dsdb_table_names", "dsdb_table_oids", "dsdb_visible_oids"),
    )
)
"""The PostgreSQL catalog relations that can only be built from the list of tables in the session's database."""
