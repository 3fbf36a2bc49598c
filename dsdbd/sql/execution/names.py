"""Maps the database and schema in a table name to a retention policy. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from dsdbd.sql.interface import SqlError

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from dsdbd.meta.state import MetaState
    from dsdbd.sql.interface import SqlSession

DEFAULT_SCHEMA = "public"
"""The schema of a database's default retention policy."""
SYSTEM_SCHEMA = "system"
"""The schema of DSDB's system tables."""


class TableLocation(msgspec.Struct, frozen=True):
    """A retention policy in which a table is looked up, or the system schema if ``policy`` is empty."""

    database: str
    policy: str


def default_schema(state: MetaState, database: str) -> str:
    """Return the schema of the default retention policy: ``public``, unless another retention policy has that name."""
    owner = state.databases.get(database)
    is_taken = owner is not None and DEFAULT_SCHEMA in owner.policies and owner.default_rp
    return owner.default_rp if owner is not None and is_taken else DEFAULT_SCHEMA


def locations_of(state: MetaState, session: SqlSession, qualifier: Sequence[str]) -> list[TableLocation]:
    """Return the retention policies or the system schema to search, in order, for a table name.

    ``qualifier`` holds the database and schema names that precede the table name. Raises SqlError if it is ambiguous.
    """
    match qualifier:
        case []:
            schemas = session.search_path or [default_schema(state, session.database)]
            return [location for schema in schemas for location in _in_schema(state, session.database, schema)]
        case [first]:
            in_session = _in_schema(state, session.database, first)
            if any(
                location.policy == first or (location.policy and first == DEFAULT_SCHEMA) for location in in_session
            ):
                return in_session
            database = _database(state, session, first)
            in_database = _in_schema(state, database, default_schema(state, database))
            is_exact_database = database == first and first != SYSTEM_SCHEMA
            return in_database if is_exact_database else in_session + in_database
        case [database, schema]:
            return _in_schema(state, _database(state, session, database), schema)
    return []


def qualifiers_of(state: MetaState, location: TableLocation) -> tuple[tuple[str, ...], ...]:
    """Return every table name prefix, such as ``db.rp``, that refers to a retention policy or the system schema."""
    schemas = [location.policy or SYSTEM_SCHEMA]
    if location.policy and location.policy == state.databases[location.database].default_rp:
        schemas.append(default_schema(state, location.database))
    return (*((one,) for one in schemas), *((location.database, one) for one in schemas), (location.database,))


def stored_name(written: str, names: Collection[str]) -> str | None:
    """Return the name in ``names`` that equals ``written``, or the only case-insensitive match, or None.

    Raises SqlError if there is no exact match and several names match case-insensitively.
    """
    if written in names:
        return written
    similar = sorted(name for name in names if name.lower() == written.lower())
    if len(similar) > 1:
        choices = " or ".join(f'"{name}"' for name in similar)
        raise SqlError(f'the name "{written}" is ambiguous: use {choices}', "Binder")
    return similar[0] if similar else None


def readable_databases(state: MetaState, session: SqlSession) -> list[str]:
    """Return the databases that the user may read, at least in part."""
    return [
        name
        for name, database in state.databases.items()
        if session.may_read(name) or any(session.may_scan(name, policy) for policy in database.policies)
    ]


def _database(state: MetaState, session: SqlSession, written: str) -> str:
    if written in state.databases:
        return written
    return stored_name(written, readable_databases(state, session)) or ""


def _in_schema(state: MetaState, database: str, schema: str) -> list[TableLocation]:
    """Return the retention policy or the system schema that a SQL schema name refers to, as a list.

    The name ``system`` refers to both if a retention policy also has that name.
    """
    locations = [TableLocation(database, "")] if schema.lower() == SYSTEM_SCHEMA else []
    owner = state.databases.get(database)
    if owner is not None:
        policies = {DEFAULT_SCHEMA: owner.default_rp} | {name: name for name in owner.policies}
        policy = policies.get(stored_name(schema, policies) or "")
        if policy in owner.policies:
            locations.insert(0, TableLocation(database, policy))
    return locations
