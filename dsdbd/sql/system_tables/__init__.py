"""The tables of the ``system`` schema, which show the state of the cluster to operators."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pyarrow as pa

from dsdbd.errors import Forbidden
from dsdbd.sql.system_tables import cluster, events, query_stats, storage

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.coordinator.services import Services
    from dsdbd.sql.interface import SqlSession

_TABLES = {
    **cluster.TABLES,
    **storage.TABLES,
    **query_stats.TABLES,
    **events.TABLES,
}
SCHEMAS: Mapping[str, Any] = {name: pa.schema(list(table.columns.items())) for name, table in _TABLES.items()}
"""The Arrow schema of each system table, by name."""


class SystemTables:
    """Builds system tables on demand, when a statement references them."""

    def __init__(self, services: Services) -> None:
        self._services = services

    async def table(self, name: str, session: SqlSession) -> Any:
        """Return the current contents of a system table, querying other nodes if necessary. Raises Forbidden."""
        if not may_read(name, session):
            raise Forbidden(f"system.{name} requires administrator privileges")
        return pa.Table.from_pylist(list(await _TABLES[name].rows(self._services, session)), SCHEMAS[name])


def may_read(name: str, session: SqlSession) -> bool:
    """Return True if the user may read a system table."""
    return session.is_admin or _TABLES[name].is_public
