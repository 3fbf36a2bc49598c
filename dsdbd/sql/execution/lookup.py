"""Finds the tables that a statement references, and checks that the user may read them."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pyarrow as pa
import re2

from dsdbd.errors import Forbidden
from dsdbd.query import encode_schema
from dsdbd.sql import system_tables
from dsdbd.sql.execution.names import (
    SYSTEM_SCHEMA,
    TableLocation,
    default_schema,
    locations_of,
    qualifiers_of,
    readable_databases,
    stored_name,
)
from dsdbd.sql.protocol import Catalog, ColumnUse, FoundTable, encode_rows

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.meta.state import MetaState
    from dsdbd.sql.execution.reads import Reads
    from dsdbd.sql.interface import SqlSession

_WHOLE_TABLES = {f"SELECT * FROM {SYSTEM_SCHEMA}.{name}": name for name in system_tables.SCHEMAS}  # noqa: S608


def whole_system_table(state: MetaState, session: SqlSession, text: str) -> str | None:
    """Return the name of the system table that a statement of the web UI returns unchanged, or None."""
    name = _WHOLE_TABLES.get(text)
    if name is None or (session.dialect, session.time_zone) != ("duckdb", "UTC"):
        return None
    # A retention policy or a database can also be named "system".
    return name if locations_of(state, session, [SYSTEM_SCHEMA]) == [TableLocation(session.database, "")] else None


class TableLookup:
    """Resolves table names for one statement. Call the methods that block from a thread."""

    def __init__(self, state: MetaState, session: SqlSession, reads: Reads, system: system_tables.SystemTables) -> None:
        self._state = state
        self._session = session
        self._reads = reads
        self._system = system

    def find(self, path: Sequence[str], use: ColumnUse | None) -> FoundTable | None:
        """Look up a table by name and authorize the statement to scan it.

        Raises SqlError, Forbidden, NotFound or Unavailable.
        """
        *qualifier, name = path
        for location in locations_of(self._state, self._session, qualifier):
            if location.policy:
                found = self._reads.wait(self._measurement(location, name, use))
            else:
                found = self._system_table(location, name.lower())
            if found is not None:
                return found
        return None

    async def find_measurement(self, path: Sequence[str], use: ColumnUse | None) -> FoundTable | None:
        """Look up a table like ``find``, but on the event loop. Return None if the name may be a system table."""
        *qualifier, name = path
        for location in locations_of(self._state, self._session, qualifier):
            if not location.policy:
                return None
            if (found := await self._measurement(location, name, use)) is not None:
                return found
        return None

    def _system_table(self, location: TableLocation, name: str) -> FoundTable | None:
        if name not in system_tables.SCHEMAS:
            return None
        rows = self._reads.wait(self._system.table(name, self._session))
        content = encode_rows(rows.schema, rows.to_batches()).to_pybytes()
        return FoundTable(location.database, "", name, qualifiers_of(self._state, location), content)

    async def _measurement(self, location: TableLocation, written: str, use: ColumnUse | None) -> FoundTable | None:
        database, policy = location.database, location.policy
        if not self._session.may_scan(database, policy):
            raise Forbidden(
                f'permission denied for database "{database}": user "{self._session.user}" does not have the '
                "READ privilege"
            )
        sampled = {} if use is None else await self._reads.sampled_schemas(database, policy, written, use)
        schemas = (
            sampled
            or await self._reads.schemas(database, policy, [written])
            or await self._reads.schemas(database, policy, (), [f"(?i)^{re2.escape(written)}$"])
        )
        name = stored_name(written, schemas)
        if name is None:
            return None
        self._reads.allow(database, policy, name, None if sampled else schemas[name].extents)
        content = encode_schema({name: schemas[name]})
        may_be_downsampled = self._reads.may_be_downsampled(database, policy, name)
        return FoundTable(database, policy, name, qualifiers_of(self._state, location), content, may_be_downsampled)

    def catalog(self, *, with_tables: bool) -> Catalog:
        """Return the databases and users that the user may see, and optionally the tables of the session's database."""
        session, state = self._session, self._state
        databases = readable_databases(state, session)
        users = list(state.users) if session.is_admin else [] if session.user is None else [session.user]
        if not with_tables or session.database not in databases:
            return Catalog(databases, users)
        owner = state.databases[session.database]
        measurements = {}
        for policy in (one for one in owner.policies if session.may_scan(owner.name, one)):
            schema = default_schema(state, owner.name) if policy == owner.default_rp else policy
            measurements[schema] = encode_schema(self._reads.all_schemas(owner.name, policy))
        system = pa.schema(
            (name, pa.struct(list(schema)))
            for name, schema in system_tables.SCHEMAS.items()
            if system_tables.may_read(name, session)
        )
        return Catalog(databases, users, encode_rows(system).to_pybytes(), measurements)
