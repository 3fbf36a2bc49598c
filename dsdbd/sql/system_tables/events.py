"""The table ``system.events``: what has happened in the cluster, and who ordered it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.sql.system_tables.definition import NS_PER_US, TEXT, TIME, Row, SystemTable, with_unreachable

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.cluster.event_history import Event
    from dsdbd.coordinator.services import Services
    from dsdbd.sql.interface import SqlSession


async def _rows(services: Services, session: SqlSession) -> Iterable[Row]:
    events, unreachable = await services.event_exchange.collect()
    rows = (
        {
            "time": event.time_ns // NS_PER_US,
            "kind": event.kind,
            "node": event.node or None,
            "database": event.database or None,
            "user_name": event.user or None,
            "address": event.address or None,
            "message": event.message,
        }
        for event in events
        if session.is_admin or _is_visible(event, session)
    )
    return with_unreachable(rows, unreachable)


def _is_visible(event: Event, session: SqlSession) -> bool:
    """Return True if a non-administrator may see an event. Another user's delete would reveal the deleted values."""
    is_own_or_automatic = not event.address or event.user == session.user
    return bool(event.database) and is_own_or_automatic and session.may_read(event.database)


_TEXTS = ("kind", "node", "database", "user_name", "address", "message", "unreachable")
TABLES = {"events": SystemTable({"time": TIME, **dict.fromkeys(_TEXTS, TEXT)}, _rows, is_public=True)}
