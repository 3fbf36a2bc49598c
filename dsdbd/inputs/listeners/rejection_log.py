"""Logs a listener's rejected points: immediately at first, then once a minute with a count and an example."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.limits import MAX_LOGGED_PATH_CHARS
from dsdbd.text.typed_text import visible_in_json

if TYPE_CHECKING:
    from dsdbd.coordinator.writes.field_types import DroppedPoints
    from dsdbd.model.line_protocol.parsed import Parsed

log = structlog.get_logger("input")
_LOG_INTERVAL_S = 60.0


class RejectionLog:
    """A rate-limited log of the points that one listener rejected. Must be used on the event loop."""

    def __init__(self, listener: str) -> None:
        self._listener = listener
        self._count = 0
        self._example = ""
        self._timer: asyncio.TimerHandle | None = None

    def add_unreadable(self, parsed: Parsed) -> int:
        """Record the lines and packets that could not be parsed, and return their number."""
        count = parsed.error_count + parsed.conflict_count
        if count:
            first = (parsed.errors or parsed.conflicts)[0]
            self.add(count, f"{first.reason}: {first.text[:MAX_LOGGED_PATH_CHARS]}")
        if parsed.omissions:
            reason = parsed.omissions[0].reason
            self.add(parsed.omission_count, f"{reason}; the other fields of the point were stored")
        return count

    def add_dropped(self, dropped: list[DroppedPoints]) -> int:
        """Record the points that were parsed but not stored, and return their number."""
        for one in dropped:
            self.add(one.count, one.reason)
        return sum(one.count for one in dropped)

    def add(self, count: int, example: str) -> None:
        """Record that ``count`` points were rejected, with an example for the log."""
        self._count += count
        self._example = example
        if self._timer is None:
            self._write()

    def close(self) -> None:
        """Log any rejections that have not been logged yet."""
        if self._timer is not None:
            self._timer.cancel()
            self._flush()

    def _write(self) -> None:
        """Log the pending rejections, and suppress further log lines for a minute."""
        self._timer = None
        if self._count:
            self._flush()
            self._timer = asyncio.get_running_loop().call_later(_LOG_INTERVAL_S, self._write)

    def _flush(self) -> None:
        if self._count:
            example = visible_in_json(self._example)
            log.warning("received points refused", listener=self._listener, count=self._count, example=example)
            self._count = 0
