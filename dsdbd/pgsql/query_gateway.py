"""Passes queries from PostgreSQL clients to the SQL engine."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.query_tracking.registration import log_statement

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.metadata_catch_up import MetadataCatchUp
    from dsdbd.sql.engine import SqlEngine
    from dsdbd.sql.interface import Description, SqlResult, SqlSession


class QueryGateway:
    """Runs queries on the SQL engine, and lets callers first wait until the node's metadata is up to date."""

    def __init__(self, node: LocalNode, engine: SqlEngine, catch_up: MetadataCatchUp) -> None:
        self._node = node
        self._engine = engine
        self._catch_up = catch_up

    async def catch_up(self) -> None:
        """Wait until this node has applied the committed metadata changes, such as a dropped user.

        Call this before each query. Raises Unavailable.
        """
        await self._catch_up.catch_up()

    async def run(self, text: str, session: SqlSession, parameters: Sequence[object]) -> SqlResult:
        """Run a statement. Raises DSDBError."""
        if self._node.config.data.query_log_enabled:
            log_statement(text, session.database, session.user, session.address, "")
        return await self._engine.run(text, session, parameters)

    async def describe(self, text: str, session: SqlSession) -> Description:
        """Return the parameter types and result columns of a statement. Raises DSDBError."""
        return await self._engine.describe(text, session)
