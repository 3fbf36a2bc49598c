"""Query cancellation: the exception that aborts a query, and a no-op cancellation check."""

from __future__ import annotations

import enum

from dsdbd.errors import DSDBError


class StopReason(enum.StrEnum):
    """The standard reasons for stopping a running query. The values are InfluxDB's error messages."""

    INTERRUPTED = "query interrupted"
    TIMED_OUT = "query-timeout limit exceeded"


class QueryCancelled(DSDBError):
    """Raised when a query is killed or times out, or when its client disconnects."""

    http_status = 200
    code = "query_cancelled"

    def __init__(self, message: str, stopped_by: StopReason | None = None) -> None:
        """Create the error. ``stopped_by`` is None for any other reason, and in threads, which do not know it."""
        super().__init__(message)
        self.stopped_by = stopped_by


def never_cancelled() -> bool:
    """Return False. Serves as the ``cancelled`` callback for work that is too short to be worth cancelling."""
    return False
