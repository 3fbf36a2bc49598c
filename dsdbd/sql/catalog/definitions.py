"""Loads the definitions of PostgreSQL's catalog relations and their columns."""

from __future__ import annotations

import functools
from importlib import resources

import msgspec


class Column(msgspec.Struct, frozen=True):
    """A column of a catalog relation. ``type`` is the name of its PostgreSQL type."""

    name: str
    type: str
    is_nullable: bool


class Definition(msgspec.Struct, frozen=True):
    """A catalog relation. As in ``pg_class``, ``kind`` is ``r`` for a table and ``v`` for a view."""

    schema: str
    name: str
    oid: int
    kind: str
    columns: tuple[Column, ...]


@functools.cache
def definitions() -> dict[str, Definition]:
    """Return all catalog relations by name. The names are unique across schemas."""
    found = {}
    for line in resources.files(__package__).joinpath("relations.txt").read_text().splitlines():
        place, oid, kind, *columns = line.split(" ")
        schema, _, name = place.partition(".")
        found[name] = Definition(schema, name, int(oid), kind, tuple(map(_column, columns)))
    return found


def _column(text: str) -> Column:
    """Parse a column definition of the form ``name:type``. A trailing ``!`` means NOT NULL."""
    name, _, kind = text.rpartition(":")
    return Column(name, kind.rstrip("!"), not kind.endswith("!"))


@functools.cache
def column_types() -> dict[str, str]:
    """Return the type of each catalog column by name. Columns with the same name have the same type."""
    return {column.name: column.type for one in definitions().values() for column in one.columns}
