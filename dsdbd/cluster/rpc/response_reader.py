"""Parses HTTP responses from other nodes with httptools. This module performs no I/O."""

from __future__ import annotations

import io

import msgspec
from httptools import HttpParserError, HttpParserUpgrade, HttpResponseParser

KEPT_ALIVE = "application/x-dsdb-kept-alive"
"""The content type of a node-to-node response that is kept alive while the peer computes the result.

The response consists of NUL bytes as keep-alives, then a byte that indicates success or an error, and then the body.
"""
TAG_ALIVE, TAG_ANSWER, TAG_ERROR = b"\0", b"\1", b"\2"
NO_CONTENT = b"HTTP/1.1 204 No Content\r\n\r\n"
_MAX_HEAD_BYTES = 16 << 10


class MalformedResponse(Exception):
    """The received bytes are not a valid HTTP response."""


class ResponseTooLarge(Exception):
    """The response body exceeds the size limit."""


class PeerResponse(msgspec.Struct, frozen=True):
    """An HTTP response; ``keeps_open`` is True if the connection can be reused."""

    status: int
    content_type: str
    body: bytes
    keeps_open: bool


_STORED = PeerResponse(204, "", b"", keeps_open=True)
"""The usual response to a write."""


class ResponseReader:
    """Parses the responses on one connection incrementally. Its ``on_`` attributes are the parser's callbacks."""

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._headers: dict[bytes, bytes] = {}
        self._parts: list[bytes] = []
        self._complete: PeerResponse | None = None
        self._body: io.BytesIO | None = None
        """The body so far, if it arrives in pieces. Joining a large body at its end would stall the event loop."""
        self._head_bytes = 0
        self.on_body = self._parts.append
        self._parser = HttpResponseParser(self)

    def feed(self, data: bytes) -> PeerResponse | None:
        """Parse ``data`` and return the response, or None if incomplete. Raises MalformedResponse, ResponseTooLarge."""
        if data == NO_CONTENT and not self._head_bytes and self._body is None:
            return _STORED
        try:
            self._parser.feed_data(data)
        except (HttpParserError, HttpParserUpgrade) as error:
            raise MalformedResponse(f"the response is not HTTP ({error})") from None
        response, self._complete = self._complete, None
        if response is None:
            self._head_bytes = 0 if self._parts else self._head_bytes + len(data)
            if self._head_bytes > _MAX_HEAD_BYTES:
                raise MalformedResponse("the response headers are too long")
            if int(self._headers.get(b"Content-Length", 0)) > self._max_bytes:
                raise ResponseTooLarge
            if self._parts and self._collect().tell() > self._max_bytes:
                raise ResponseTooLarge
        elif len(response.body) > self._max_bytes:
            raise ResponseTooLarge
        return response

    def discard(self) -> None:
        """Free an incomplete body now. The reader and its parser form a cycle, so they are freed much later."""
        self._body = None

    def on_header(self, name: bytes, value: bytes) -> None:
        """Record a header. A proxy between the nodes may have changed the case of its name."""
        self._headers[name.title()] = value

    def on_message_complete(self) -> None:
        """Build the response, and prepare for the next one."""
        headers, parser = self._headers, self._parser
        if self._body is None and b"Transfer-Encoding" not in headers:
            body = b"".join(self._parts)
            self._parts.clear()
        else:
            buffer = self._collect()
            buffer.truncate()
            body, self._body = buffer.getvalue(), None
        content_type = headers.get(b"Content-Type", b"").decode("latin-1").partition(";")[0]
        self._complete = PeerResponse(parser.get_status_code(), content_type, body, parser.should_keep_alive())
        self._head_bytes = 0
        headers.clear()

    def _collect(self) -> io.BytesIO:
        """Move the new parts to the body. A kept-alive response that succeeds becomes plain, which saves a copy."""
        if self._body is None:
            # Growing the buffer may copy it.
            self._body = io.BytesIO(bytes(int(self._headers.get(b"Content-Length", 0))))
        part = b"".join(self._parts)
        self._parts.clear()
        if not self._body.tell() and self._headers.get(b"Content-Type", b"").startswith(KEPT_ALIVE.encode()):
            part = part.lstrip(TAG_ALIVE)
            if part.startswith(TAG_ANSWER):
                part = part[1:]
                del self._headers[b"Content-Type"]
        self._body.write(part)
        return self._body
