"""Builds PostgreSQL's catalog relations as Arrow tables."""

from __future__ import annotations

import functools
from collections.abc import Iterable, Sequence
from typing import Any

import pyarrow as pa

from dsdbd.sql.catalog.contents import SESSION_RELATIONS, Contents, TableInfo
from dsdbd.sql.catalog.definitions import Column, definitions
from dsdbd.sql.catalog.fixed import FIXED, Columns
from dsdbd.sql.catalog.types import arrow_type
from dsdbd.sql.catalog.view import DEFAULT_VIEW, SessionView

_LOOKUP = (Column("lookup_key", "text", True), Column("lookup_value", "text", True))
_SEQUENCE_TYPES = (list, tuple, pa.Array)
_EMPTY = {"bool": False, "float4": 0.0}
_NUMBERS = frozenset(("int2", "int4", "int8", "oid", "regproc", "xid"))


def relations(
    names: Iterable[str],
    database: str,
    databases: Sequence[str],
    tables: Sequence[TableInfo],
    users: Sequence[str],
    view: SessionView = DEFAULT_VIEW,
) -> dict[str, Any]:
    """Build the PostgreSQL catalog relations that a statement reads, keyed by the name to register in DuckDB.

    ``tables`` lists the tables of ``database``. A measurement takes precedence over a catalog relation with the same
    name, unless the statement qualifies the name with ``pg_catalog``.
    """
    contents = Contents(database, databases, tables, users, view)
    measurements = {table.name for table in tables if table.schema in view.schemas}
    found = {}
    for written in names:
        schema, _, name = written.rpartition(".")
        if schema or name not in measurements:
            fill = SESSION_RELATIONS.get(name)
            found[name] = _fixed(name) if fill is None else _table(_columns(name), fill(contents))
    return found


@functools.cache
def _fixed(name: str) -> Any:
    return _table(_columns(name), FIXED[name]() if name in FIXED else {})


def _columns(name: str) -> Sequence[Column]:
    return definitions()[name].columns if name in definitions() else _LOOKUP


def _table(columns: Sequence[Column], values: Columns) -> Any:
    rows = next((len(one) for one in values.values() if isinstance(one, _SEQUENCE_TYPES)), 0)
    return pa.table({column.name: _array(column, values.get(column.name), rows) for column in columns})


def _array(column: Column, value: Any, rows: int) -> Any:
    kind = arrow_type(column.type)
    if isinstance(value, pa.Array):
        return value.cast(kind)
    if isinstance(value, _SEQUENCE_TYPES):
        return pa.array(value, kind)
    if value is None and not column.is_nullable and not pa.types.is_nested(kind):
        value = 0 if column.type in _NUMBERS else _EMPTY.get(column.type, "")
    return pa.nulls(rows, kind) if value is None else pa.repeat(pa.scalar(value, kind), rows)
