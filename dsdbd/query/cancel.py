"""Query cancellation: the exception that aborts a query, and a no-op cancellation check."""

from __future__ import annotations

from dsdbd.errors import DSDBError


class QueryCancelled(DSDBError):
    """Raised when a query is killed or times out, or when its client disconnects."""

    http_status = 200
    code = "query_cancelled"


def never_cancelled() -> bool:
    """Return False. Serves as the ``cancelled`` callback for work that is too short to be worth cancelling."""
    return False
