"""An aiohttp connection that tracks request boundaries and does not echo requests that it cannot parse.

By default, aiohttp quotes an unparsable line in both the response and the log. That line may contain a password, a
token or kilobytes of arbitrary data.
"""

from __future__ import annotations

import re
from typing import Any

import structlog
from aiohttp import web
from aiohttp.http_exceptions import HttpProcessingError

log = structlog.get_logger("http")
_QUOTED = re.compile(r"""(?:bytearray\()?b?['"](?:([!#$%&*+.^_`|~0-9A-Za-z-]{1,40}):)?.*""", re.DOTALL)
_HEAD_END = b"\r\n\r\n"
_HTTP_2 = "Pause on PRI/Upgrade"
"""The error text that aiohttp's parser produces for the HTTP/2 connection preface."""


def reason_of(message: str) -> str:
    """Return the reason from an aiohttp parser error, keeping a quoted header's name but removing its value."""
    if _HTTP_2 in message:
        return (
            "HTTP/2 and gRPC, which InfluxDB 3 query clients and OpenTelemetry exporters use, are not supported; "
            "use HTTP/1.1. Send InfluxQL queries to /query, and send OpenTelemetry metrics to /v1/metrics with "
            "the http/protobuf protocol"
        )
    return " ".join(_QUOTED.sub(lambda quoted: quoted[1] or "", message, count=1).split())


def body_bytes_after(data: bytes) -> int | None:
    """Return the number of body bytes still expected after ``data``, or None if it cannot be determined.

    ``data`` must start with the request line and headers. The result is negative if ``data`` includes part of the next
    request.
    """
    end = data.find(_HEAD_END)
    if end < 0:
        return None
    head = data[:end].lower()
    if b"\r\ntransfer-encoding:" in head or b"\r\nupgrade:" in head or head.count(b"\r\ncontent-length:") > 1:
        return None
    _, _, rest = head.partition(b"\r\ncontent-length:")
    length = rest.partition(b"\r\n")[0].strip() or b"0"
    return int(length) - (len(data) - end - len(_HEAD_END)) if length.isdigit() else None


def track_requests(server: web.Server) -> None:
    """Make a server mark a connection as busy whenever it starts to handle a request on that connection."""
    make_request = server.request_factory

    def begin(message: Any, payload: Any, connection: Any, *others: Any) -> web.BaseRequest:
        connection.is_idle = False
        return make_request(message, payload, connection, *others)

    server.request_factory = begin


class AiohttpConnection(web.RequestHandler):
    """A connection to a server that was passed to ``track_requests``.

    ``is_idle`` is true while no request is being handled.
    """

    __slots__ = ("_is_writing_paused", "_missing_bytes", "_pending_requests", "is_idle")

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.is_idle = True
        self._is_writing_paused = False
        self._pending_requests = 0
        self._missing_bytes: int | None = 0
        """The number of bytes left in the current request, or None once the request boundaries are unknown."""

    @property
    def can_detach(self) -> bool:
        """Whether all requests have been answered and the next bytes will start a new request."""
        return self._missing_bytes == 0 and not self._pending_requests and not self._is_writing_paused

    def detach(self) -> None:
        """Stop serving the connection, and leave its transport open."""
        self.transport = None
        self.connection_lost(None)

    def data_received(self, data: bytes) -> None:
        """Count the requests that arrive, and pass them to aiohttp."""
        missing_bytes = self._missing_bytes
        if data and missing_bytes is not None:
            self._pending_requests += not missing_bytes
            missing_bytes = missing_bytes - len(data) if missing_bytes else body_bytes_after(data)
            self._missing_bytes = None if missing_bytes is None or missing_bytes < 0 else missing_bytes
        super().data_received(data)

    async def finish_response(
        self, request: web.BaseRequest, resp: web.StreamResponse, start_time: float | None
    ) -> tuple[web.StreamResponse, bool]:
        """Send the rest of a response, and count it."""
        response, is_reset = await super().finish_response(request, resp, start_time)
        self.is_idle = True
        if response.keep_alive and not is_reset:
            self._pending_requests -= 1
        return response, is_reset

    def pause_writing(self) -> None:
        """Record that the client has stopped reading responses."""
        self._is_writing_paused = True
        super().pause_writing()

    def resume_writing(self) -> None:
        """Record that the client has resumed reading responses."""
        self._is_writing_paused = False
        super().resume_writing()

    def handle_error(
        self,
        request: web.BaseRequest,
        status: int = 500,
        exc: BaseException | None = None,
        message: str | None = None,
    ) -> web.StreamResponse:
        """Respond to a request that failed before reaching a handler, and close the connection."""
        if not isinstance(exc, HttpProcessingError):
            return super().handle_error(request, status, exc, message)
        reason = reason_of(exc.message)
        log.warning("broken request", client=request.remote, reason=reason)
        response = web.Response(status=status, text=f"Bad Request: {reason}\n")
        response.force_close()
        return response
