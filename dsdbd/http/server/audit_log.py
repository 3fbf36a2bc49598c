"""The audit log: a line in the daemon log for each operation that changes the cluster, and who requested it."""

from __future__ import annotations

from typing import TYPE_CHECKING

import structlog

from dsdbd.http.server.responses import USER_NAME, header_text, request_id
from dsdbd.limits import MAX_LOGGED_HEADER_CHARS, MAX_SHOWN_QUERY_CHARS
from dsdbd.text.redaction import RedactedText, redact

if TYPE_CHECKING:
    from aiohttp import web

log = structlog.get_logger("audit")


def log_operation(request: web.Request, operation: str, **details: object) -> None:
    """Log an operation. Call this after authorization and before execution, so that a crash cannot lose the line.

    Args:
        request: The request that ordered the operation.
        operation: A fixed name, such as ``node drain``.
        details: The arguments of the operation. Pass a statement as ``text``, from which ``dsdb report`` removes
            literals, and names as ``database`` and ``name``, which ``dsdb report -anonymous`` replaces.

    """
    if forwarded := request.headers.get("X-Forwarded-For"):
        details["forwarded_for"] = header_text(forwarded)[:MAX_LOGGED_HEADER_CHARS]
    log.info(
        "operation requested",
        operation=operation,
        **{key: _safe(value) for key, value in details.items() if value},
        user=request.get(USER_NAME) or "-",
        remote=request.remote or "local socket",
        request_id=header_text(request_id(request))[:MAX_LOGGED_HEADER_CHARS],
    )


def _safe(value: object) -> object:
    """Return a string with passwords redacted and its length limited. Other values are returned unchanged."""
    return RedactedText(redact(value)[:MAX_SHOWN_QUERY_CHARS]) if isinstance(value, str) else value
