"""A connection served by aiohttp, which tracks its own progress and does not quote requests that it cannot parse.

aiohttp quotes the line that it cannot parse, in the answer and in the log; the line may hold a password, a token or
kilobytes of anything.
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
"""The words of aiohttp's parser for the first bytes of HTTP/2."""


def reason_of(message: str) -> str:
    """The reason in a message of aiohttp, with the name of the quoted header and without its value. Pure."""
    if _HTTP_2 in message:
        return (
            "it speaks HTTP/2 or gRPC, as queries of InfluxDB 3 and senders of OpenTelemetry do; use HTTP/1.1: "
            "InfluxQL at /query, and for OpenTelemetry http/protobuf to /v1/metrics"
        )
    return " ".join(_QUOTED.sub(lambda quoted: quoted[1] or "", message, count=1).split())


def body_bytes_after(data: bytes) -> int | None:
    """Return how many body bytes follow ``data``, which starts with a request head, or None if that is unclear.

    The result is negative if ``data`` includes a part of the next request.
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
    """Make a server tell each of its connections when it starts to handle a request."""
    make_request = server.request_factory

    def begin(message: Any, payload: Any, connection: Any, *others: Any) -> web.BaseRequest:
        connection.is_idle = False
        return make_request(message, payload, connection, *others)

    server.request_factory = begin


class AiohttpConnection(web.RequestHandler):
    """A connection of a server that was passed to ``track_requests``. ``is_idle``: no request is being handled."""

    __slots__ = ("_is_writing_paused", "_missing_bytes", "_unanswered", "is_idle")

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.is_idle = True
        self._is_writing_paused = False
        self._unanswered = 0
        self._missing_bytes: int | None = 0
        """The bytes that complete the current request; None once the boundaries of requests are unknown."""

    @property
    def can_detach(self) -> bool:
        """Whether every request has its response, and the next bytes start a new request."""
        return self._missing_bytes == 0 and not self._unanswered and not self._is_writing_paused

    def detach(self) -> None:
        """Stop serving the connection, and leave its transport open."""
        self.transport = None
        self.connection_lost(None)

    def data_received(self, data: bytes) -> None:
        """Count the requests that arrive, and pass them to aiohttp."""
        missing_bytes = self._missing_bytes
        if data and missing_bytes is not None:
            self._unanswered += not missing_bytes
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
            self._unanswered -= 1
        return response, is_reset

    def pause_writing(self) -> None:
        """Note that the client does not read its responses."""
        self._is_writing_paused = True
        super().pause_writing()

    def resume_writing(self) -> None:
        """Note that the client reads again."""
        self._is_writing_paused = False
        super().resume_writing()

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
