"""``system.query_stats``: the totals of each statement shape on all nodes."""

from __future__ import annotations

import asyncio
from itertools import chain
from typing import TYPE_CHECKING

from dsdbd.cluster.rpc.gathering import gather
from dsdbd.meta.state import buckets
from dsdbd.query_tracking.query_stats import PATH, Report, redacted
from dsdbd.query_tracking.shape_totals import merged, trimmed
from dsdbd.sql.system_tables.definition import NS_PER_US, NUMBER, REAL, TEXT, TIME, Row, SystemTable, with_unreachable

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.coordinator.services import Services
    from dsdbd.sql.interface import SqlSession

_COLUMNS = {
    "language": TEXT,
    "database": TEXT,
    "user_name": TEXT,
    "shape": TEXT,
    "calls": NUMBER,
    "errors": NUMBER,
    "total_s": REAL,
    "mean_s": REAL,
    "p99_s": REAL,
    "max_s": REAL,
    "recent_load": REAL,
    "first_call": TIME,
    "last_call": TIME,
    "unreachable": TEXT,
}


async def _query_stats(services: Services, session: SqlSession) -> Iterable[Row]:
    if not session.is_admin and not session.user:
        return ()  # The session was opened before authentication was enabled.
    node, only_user = services.node, "" if session.is_admin else str(session.user)
    own, now_us = services.query_stats.report(only_user), node.clock.now_ns() // NS_PER_US
    others = (one.tcp_addr for one in node.metadata.state.nodes if one.uuid != node.uuid)
    reports, unreachable = await gather(node.peers, others, PATH, only_user, Report)
    rows = await asyncio.to_thread(_rows, [own, *reports.values()], now_us)
    state = node.metadata.state

    def may_see(database: str) -> bool:
        places = buckets.places_in(state, database).values()
        return not database or session.may_read(database) or any(session.may_scan(*place) for place in places)

    return with_unreachable((row for row in rows if may_see(row["database"])), unreachable)


def _rows(reports: list[Report], now_us: int) -> list[Row]:
    entries = trimmed(merged(chain.from_iterable(map(redacted, reports))), 0.0)
    return [
        {
            "language": language,
            "database": database or None,
            "user_name": user or None,
            "shape": shape,
            "calls": totals.calls,
            "errors": totals.errors,
            "total_s": totals.total_s,
            "mean_s": totals.total_s / totals.calls,
            "p99_s": totals.p99_s(),
            "max_s": totals.max_s,
            "recent_load": round(totals.load(0.0), 6),
            "first_call": now_us + round(totals.first_s * 1e6),
            "last_call": now_us + round(totals.last_s * 1e6),
        }
        for (language, database, user, shape), totals in sorted(entries.items(), key=lambda entry: -entry[1].total_s)
    ]


TABLES = {"query_stats": SystemTable(_COLUMNS, _query_stats, is_public=True)}
