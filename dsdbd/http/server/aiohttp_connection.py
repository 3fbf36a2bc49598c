"""A connection served by aiohttp, with short answers and log lines for requests that cannot be parsed.

aiohttp quotes the line that it cannot parse, in the answer and in the log; the line may hold a password, a token or
kilobytes of anything.
"""

from __future__ import annotations

import re

import structlog
from aiohttp import web
from aiohttp.http_exceptions import HttpProcessingError

log = structlog.get_logger("http")
_QUOTED = re.compile(r"""(?:bytearray\()?b?['"](?:([!#$%&*+.^_`|~0-9A-Za-z-]{1,40}):)?.*""", re.DOTALL)
_HTTP_2 = "Pause on PRI/Upgrade"
"""The words of aiohttp's parser for the first bytes of HTTP/2."""


def reason_of(message: str) -> str:
    """The reason in a message of aiohttp, with the name of the quoted header and without its value. Pure."""
    if _HTTP_2 in message:
        return (
            "it speaks HTTP/2 or gRPC, as queries of InfluxDB 3 and senders of OpenTelemetry do; use HTTP/1.1: "
            "InfluxQL at /query, and for OpenTelemetry http/protobuf to /v1/metrics"
        )
    return " ".join(_QUOTED.sub(lambda quoted: quoted[1] or "", message, count=1).split())


class AiohttpConnection(web.RequestHandler):
    """Tells whether it is idle, and does not quote unreadable requests."""

    __slots__ = ()

    @property
    def is_idle(self) -> bool:
        """Whether the client has the answer to every request that was read, and aiohttp waits for the next one.

        aiohttp has no public attribute that tells this.
        """
        waiter = self._waiter
        return (
            waiter is not None
            and not waiter.done()
            and not self._messages
            and not self._paused
            and not self._close
            and not self._force_close
        )

    def handle_error(
        self,
        request: web.BaseRequest,
        status: int = 500,
        exc: BaseException | None = None,
        message: str | None = None,
    ) -> web.StreamResponse:
        """Answer a request that failed outside of every handler, and close the connection."""
        if not isinstance(exc, HttpProcessingError):
            return super().handle_error(request, status, exc, message)
        reason = reason_of(exc.message)
        log.warning("broken request", client=request.remote, reason=reason)
        answer = web.Response(status=status, text=f"Bad Request: {reason}\n")
        answer.force_close()
        return answer
