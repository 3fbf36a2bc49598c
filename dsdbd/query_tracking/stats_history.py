"""Keeps the query statistics of the current and the previous day, also across a restart."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.decoding import decode_json
from dsdbd.query_tracking.query_stats import QueryStats, Report, redacted
from dsdbd.system.disk.durable_files import write_atomic

if TYPE_CHECKING:
    from pathlib import Path

    from dsdbd.cluster.local_node import LocalNode

log = structlog.get_logger("query")
_FILE = "query-stats.json"
_DAY_NS = 86_400 * 10**9
_CHECK_INTERVAL_S = 10.0


class _Saved(msgspec.Struct):
    cluster_id: str
    saved_ns: int
    days: dict[int, Report]


def current_day(node: LocalNode) -> int:
    """Return the number of days since 1970."""
    return node.clock.now_ns() // _DAY_NS


async def keep_history(node: LocalNode, stats: QueryStats) -> None:
    """Restore the saved statistics, and then start a new day at each midnight UTC, until cancelled."""
    path = node.config.meta.dir / _FILE
    # Without a usable file, the statistics start from zero.
    with contextlib.suppress(OSError, ValueError, msgspec.MsgspecError):
        saved = await asyncio.to_thread(_load, path)
        if saved.cluster_id == node.cluster_id:
            stats.restore(saved.days, age_s=max(0, node.clock.now_ns() - saved.saved_ns) / 1e9)
    stats.has_history = True
    while True:
        stats.set_day(current_day(node))
        await asyncio.sleep(_CHECK_INTERVAL_S)


def _load(path: Path) -> _Saved:
    """Read the saved statistics. If they have passwords, remove these from the file too."""
    saved = decode_json(path.read_bytes(), _Saved)
    clean = msgspec.structs.replace(saved, days={day: redacted(report) for day, report in saved.days.items()})
    if clean != saved:
        with contextlib.suppress(OSError):  # The next shutdown also replaces the file.
            write_atomic(path, msgspec.json.encode(clean))
    return clean


async def save_history(node: LocalNode, stats: QueryStats) -> None:
    """Save the statistics at shutdown, unless the node stops before it has read the previous file."""
    if stats.has_history:
        saved = msgspec.json.encode(_Saved(node.cluster_id, node.clock.now_ns(), stats.reports("")))
        try:
            await asyncio.to_thread(write_atomic, node.config.meta.dir / _FILE, saved)
        except OSError as error:
            log.info("query statistics not saved", reason=str(error))
