"""Tracks the windows that need a backfill, because they received points after the correction horizon.

Each node collects their time ranges and moves them to the metadata every few seconds, from where every node reports
them. Until then, a file has the start of each query's ranges, so that a restart can only widen them.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.coordinator.continuous.definition import QueryKey, definitions
from dsdbd.coordinator.continuous.recomputation import affected_windows
from dsdbd.decoding import decode_json
from dsdbd.errors import DSDBError
from dsdbd.influxql.format.expressions import quote_identifier
from dsdbd.meta.commands import RecordMissedWindows
from dsdbd.model.timestamps import MAX_TIME_NS, format_rfc3339nano
from dsdbd.system.disk import durable_files

if TYPE_CHECKING:
    from pathlib import Path

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.continuous.time_ranges import Range
    from dsdbd.meta.state import MetaState

log = structlog.get_logger("continuous-queries")
_FILE = "missed-windows.json"
_PUBLISH_INTERVAL_S = 5.0


def backfill_notices(state: MetaState, *, names: bool = True) -> list[str]:
    """Return a notice for each query that needs a backfill, or one notice for all if ``names`` must not be shown."""
    found = [
        f'continuous query "{query.name}" on "{database.name}" has outdated results, because its source changed after '
        "the correction horizon or a correction failed; unless you have deleted source points of these windows, run: "
        # The windows between the ranges need no backfill, and their results may be all that is left of their points.
        + "; ".join(_statement((database.name, query.name), one.start_ns, one.end_ns) for one in query.missed)
        for database in state.databases.values()
        for query in database.continuous_queries.values()
        if query.missed
    ]
    if found and not names:
        return ["continuous queries have outdated results; request /health as an administrator for the BACKFILL to run"]
    return found


def _statement(query: QueryKey, start_ns: int, end_ns: int) -> str:
    database, name = map(quote_identifier, query)
    start, end = format_rfc3339nano(start_ns), format_rfc3339nano(end_ns)
    return f"BACKFILL CONTINUOUS QUERY {name} ON {database} FROM '{start}' TO '{end}'"


class MissedWindows:
    """The time ranges that this node has not yet recorded in the metadata."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._path = node.config.meta.dir / _FILE
        self._lock = threading.Lock()
        self._publishing = asyncio.Lock()
        self._pending: dict[QueryKey, Range] = {}
        self._is_saved = True

    def load(self) -> None:
        """Restore the time ranges from before a restart."""
        try:
            starts = decode_json(self._path.read_bytes(), list[tuple[QueryKey, int]])
        except FileNotFoundError:
            return
        except (OSError, msgspec.MsgspecError, UnicodeDecodeError) as error:
            log.warning("record of late writes cannot be read", path=str(self._path), reason=str(error))
            return
        with self._lock:
            self._pending |= {query: (start_ns, MAX_TIME_NS) for query, start_ns in starts}

    def add(self, query: QueryKey, start_ns: int, end_ns: int) -> None:
        """Record that a query's source has changed in a time range. This is thread-safe and may block."""
        with self._lock:
            low_ns, high_ns = self._pending.get(query, (MAX_TIME_NS, end_ns))
            self._pending[query] = min(low_ns, start_ns), max(high_ns, end_ns)
            if start_ns < low_ns:
                self._save()

    async def run(self) -> None:
        """Publish the time ranges until cancelled."""
        while True:
            await asyncio.sleep(_PUBLISH_INTERVAL_S)
            with contextlib.suppress(DSDBError):  # Other health checks report a missing leader.
                await self.publish()

    async def publish(self) -> None:
        """Move the time ranges to the metadata, if all nodes support that. Raises the errors of a metadata change."""
        metadata = self._node.metadata
        async with self._publishing:
            if not self._pending or metadata.state.feature_level < 8:
                return
            await metadata.barrier(_PUBLISH_INTERVAL_S)
            published = self._pending.copy()
            for query, times in published.items():
                await self._publish(query, times)
            await asyncio.to_thread(self._forget, published)

    async def _publish(self, query: QueryKey, times: Range) -> None:
        metadata, (database, name) = self._node.metadata, query
        if (definition := definitions(metadata.state).get(query)) is None:
            return
        is_known = bool(metadata.state.databases[database].continuous_queries[name].missed)
        finished_ns = definition.schedule.window_start(self._node.clock.now_ns())
        for start_ns, last_ns in affected_windows(definition, [times]):
            if start_ns < (end_ns := min(last_ns, finished_ns)):
                await metadata.propose(RecordMissedWindows(database, name, start_ns, end_ns))
                if not is_known:
                    log.warning("continuous query needs a backfill", statement=_statement(query, start_ns, end_ns))

    def _forget(self, published: dict[QueryKey, Range]) -> None:
        with self._lock:
            # Compare identities, because a later write to the same time range must be published again.
            self._pending = {query: one for query, one in self._pending.items() if one is not published.get(query)}
            self._save()

    def _save(self) -> None:
        starts = {query: start_ns for query, (start_ns, _) in self._pending.items()}
        self._is_saved = save_starts(self._path, starts, was_saved=self._is_saved)


def save_starts(path: Path, starts: dict[QueryKey, int], *, was_saved: bool) -> bool:
    """Store a time for each query, and return True on success. Only the first of consecutive failures is logged."""
    try:
        durable_files.write_atomic(path, msgspec.json.encode(list(starts.items())))
    except OSError as error:
        if was_saved:
            log.warning("record of late writes cannot be saved", path=str(path), reason=str(error))
        return False
    return True
