"""An incremental parser for HTTP responses from other nodes. This module performs no I/O."""

from __future__ import annotations

import io
import re
from typing import NamedTuple

KEPT_ALIVE = "application/x-dsdb-kept-alive"
"""The content type of a node-to-node response that is kept alive while the peer computes the result.

The response consists of NUL bytes as keep-alives, then a byte that indicates success or an error, and then the body.
"""
TAG_ALIVE, TAG_ANSWER, TAG_ERROR = b"\0", b"\1", b"\2"
_HEAD_END = b"\r\n\r\n"
_LINE_END = b"\r\n"
_MAX_HEAD_BYTES = 16 << 10
_MAX_SIZE_LINE_BYTES = 256
_WITHOUT_BODY = (204, 304)


class MalformedResponse(Exception):
    """The received bytes are not a valid HTTP response."""


class ResponseTooLarge(Exception):
    """The response body exceeds the size limit."""


class PeerResponse(NamedTuple):
    """An HTTP response; ``keeps_open`` is True if the connection can be reused."""

    status: int
    content_type: str
    body: bytes
    keeps_open: bool


NO_CONTENT = b"HTTP/1.1 204 No Content\r\n\r\n"
_NO_CONTENT_ANSWER = PeerResponse(204, "", b"", keeps_open=True)
_USUAL_HEAD = re.compile(rb"HTTP/1\.1 200 OK\r\nContent-Type: ([a-z/]+)\r\nContent-Length: ([0-9]{1,12})\r\n\r\n")
"""Matches the usual headers of a ``200 OK`` response from another node, as a fast path for parsing."""


class ResponseReader:
    """Parses one HTTP response incrementally; ``feed`` returns it once it is complete."""

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._rest = b""
        """Buffered bytes of incomplete headers or of an incomplete chunk size line."""
        self._head: tuple[int, str, bool] | None = None
        self._is_chunked = False
        self._missing_bytes = 0
        """The bytes still expected for the body or the current chunk."""
        self._follows_chunk = False
        self._body = io.BytesIO()
        """The body so far. Joining a large body at its end would stall the event loop."""
        self._size_bytes = 0

    def feed(self, data: bytes) -> PeerResponse | None:
        """Parse ``data`` and return the response, or None if incomplete. Raises MalformedResponse, ResponseTooLarge."""
        if self._head is None:
            data = self._rest + data
            if data == NO_CONTENT:
                return _NO_CONTENT_ANSWER
            usual = _USUAL_HEAD.match(data)
            if usual is not None and int(usual[2]) == len(data) - usual.end() <= self._max_bytes:
                return PeerResponse(200, usual[1].decode(), data[usual.end() :], keeps_open=True)
            end = data.find(_HEAD_END)
            if end < 0:
                if len(data) > _MAX_HEAD_BYTES:
                    raise MalformedResponse("the response is not HTTP")
                self._rest = data
                return None
            self._rest = b""
            self._head = self._read_head(data[:end])
            data = data[end + len(_HEAD_END) :]
        if not (self._read_chunks(data) if self._is_chunked else self._read_plain(data)):
            return None
        status, content_type, keeps_open = self._head
        self._body.truncate()
        return PeerResponse(status, content_type, self._body.getvalue(), keeps_open)

    def _append(self, part: bytes) -> None:
        """Add to the body. A kept-alive response that succeeds becomes a plain response, which saves a copy."""
        if self._head is not None and self._head[1] == KEPT_ALIVE and not self._body.tell():
            part = part.lstrip(TAG_ALIVE)
            if part.startswith(TAG_ANSWER):
                part, self._head = part[1:], (self._head[0], "", self._head[2])
        if part and not self._body.tell():
            self._body = io.BytesIO(bytes(self._missing_bytes))  # Growing the buffer would copy it.
        self._body.write(part)

    def _read_head(self, head: bytes) -> tuple[int, str, bool]:
        first, *lines = head.decode("latin-1").split("\r\n")
        headers = {name.strip().lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
        version, _, rest = first.partition(" ")
        try:
            status = int(rest[:3])
            self._missing_bytes = 0 if status in _WITHOUT_BODY else int(headers.get("content-length", "0"))
        except ValueError:
            raise MalformedResponse("the response is not HTTP") from None
        if version != "HTTP/1.1" or self._missing_bytes < 0:
            raise MalformedResponse("the response is not HTTP/1.1")
        self._is_chunked = headers.get("transfer-encoding", "").lower() == "chunked"
        if self._missing_bytes > self._max_bytes:
            raise ResponseTooLarge
        content_type = headers.get("content-type", "").partition(";")[0]
        return status, content_type, headers.get("connection", "").lower() != "close"

    def _read_plain(self, data: bytes) -> bool:
        """Consume bytes of a fixed-length body, and return True if the body is complete."""
        if len(data) > self._missing_bytes:
            raise MalformedResponse("the response is longer than its Content-Length")
        self._append(data)
        self._missing_bytes -= len(data)
        return not self._missing_bytes

    def _read_chunks(self, data: bytes) -> bool:
        """Consume bytes of a chunked body, and return True once the last chunk has arrived."""
        data, self._rest = self._rest + data, b""
        at = 0
        while True:
            if self._missing_bytes:
                part = data[at : at + self._missing_bytes]
                self._append(part)
                self._missing_bytes -= len(part)
                at += len(part)
                if self._missing_bytes:
                    return False
            begin = at + len(_LINE_END) * self._follows_chunk
            end = data.find(_LINE_END, begin)
            is_last = end >= 0 and self._chunk_bytes(data[begin:end]) == 0
            if end < 0 or (is_last and len(data) < end + len(_HEAD_END)):
                self._rest = data[at:]
                if len(self._rest) > _MAX_SIZE_LINE_BYTES:
                    raise MalformedResponse("a response chunk has an invalid size")
                return False
            if is_last:
                return True
            self._missing_bytes = self._chunk_bytes(data[begin:end])
            self._follows_chunk = True
            self._size_bytes += self._missing_bytes
            if self._size_bytes > self._max_bytes:
                raise ResponseTooLarge
            at = end + len(_LINE_END)

    @staticmethod
    def _chunk_bytes(line: bytes) -> int:
        try:
            return int(line.partition(b";")[0], 16)
        except ValueError:
            raise MalformedResponse("a response chunk has an invalid size") from None
