"""Parses the head of an ordinary write without building a request object. Pure.

Client libraries and agents send ordinary requests thousands of times a second. A head with anything else
that HTTP allows is left to aiohttp.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Mapping
from typing import NamedTuple
from urllib.parse import parse_qsl

from dsdbd.errors import RequestError, Unauthenticated
from dsdbd.http.api.writes.formats import Target, target_of
from dsdbd.http.auth.credentials import Credentials, UserPassword, credentials_of
from dsdbd.http.server.request_params import as_meant
from dsdbd.http.server.responses import JSON, content_type_for
from dsdbd.text.redaction import RedactedText, redact

REMOTE_WRITE = "/api/v1/prom/write"
STARTS = (b"POST /write?", b"POST /api/v1/prom/write?")
"""The first bytes of every ordinary request."""
HEAD_END = b"\r\n\r\n"
MAX_HEAD_BYTES = 4096
_MAX_CACHED = 1024
"""The clients of a daemon send few different headers, and writes few different targets."""
_VERSION = " HTTP/1.1"
_HEADER_NAME = re.compile(rb"[!#$%&'*+.^_`|~0-9A-Za-z-]+")
_HEADER_VALUE = re.compile(rb"[\t\x20-\x7e]*")
_PLAIN_QUERY = re.compile(r"[!$&'()*+,./0-9:;=?@A-Z_a-z~%-]*")
_UNSUPPORTED = frozenset(
    (
        b"transfer-encoding",
        b"expect",
        b"upgrade",
        b"origin",
        b"te",
        b"trailer",
        b"sec-websocket-key1",
        b"sec-fetch-site",
    )
)
"""Headers of requests that are left to aiohttp."""
_UNIQUE = frozenset(
    (b"content-length", b"content-encoding", b"connection", b"x-request-id", b"request-id", b"authorization")
)


class RequestLine(NamedTuple):
    """The first line of an ordinary request."""

    path: str
    params: Mapping[str, str]
    path_qs: str
    """Path and query for the log, which removes passwords where that was not done before."""
    target: Target


class RequestHeaders(NamedTuple):
    """The headers of an ordinary request."""

    size_bytes: int
    """Length of the body as it is sent, compressed or not."""
    packed: bool
    """Whether the body is gzipped."""
    has_samples: bool
    """Whether the body is what Prometheus sends: its first version, packed with snappy."""
    request_id: str
    """The id that the client sent with the request; empty without one."""
    referer: str
    agent: str
    authorization: str


class RequestHead(NamedTuple):
    """An ordinary request without its body."""

    line: RequestLine
    headers: RequestHeaders

    @property
    def credentials(self) -> Credentials | None:
        """None where the request has none, or none that can be read."""
        params = self.line.params
        return _credentials(params.get("u", ""), params.get("p", ""), self.headers.authorization)

    @property
    def user(self) -> str:
        """The user's name for the access log."""
        credentials = self.credentials
        return credentials.name if isinstance(credentials, UserPassword) else "-"


@functools.lru_cache(_MAX_CACHED)
def _credentials(name: str, password: str, authorization: str) -> Credentials | None:
    try:
        return credentials_of({"u": name, "p": password}, authorization)
    except Unauthenticated:
        return None


def parse_head(data: bytes) -> tuple[RequestHead | None, int]:
    """The head of an ordinary request at the start of ``data``, and its length; None for any other request."""
    end = data.find(HEAD_END, 0, MAX_HEAD_BYTES)
    head = None if end < 0 else _parse(data[:end])
    return (None, 0) if head is None else (head, end + len(HEAD_END))


@functools.lru_cache(_MAX_CACHED)
def _parse(head: bytes) -> RequestHead | None:
    """The head without its end; clients that write one point a request send the same few."""
    if not head.startswith(STARTS):
        return None
    first, _, lines = head.partition(b"\r\n")
    headers = _parse_headers(lines)
    line = None if headers is None else _parse_line(first)
    if headers is None or line is None:
        return None
    return RequestHead(line, headers) if headers.has_samples == (line.path == REMOTE_WRITE) else None


@functools.lru_cache(_MAX_CACHED)
def _parse_line(first: bytes) -> RequestLine | None:
    if not first.isascii() or not first.endswith(_VERSION.encode()):
        return None
    path_qs = first.decode().removesuffix(_VERSION).removeprefix("POST ")
    path, _, query = path_qs.partition("?")
    if not _PLAIN_QUERY.fullmatch(query):
        return None
    try:
        pairs = parse_qsl(query, keep_blank_values=True, errors="strict")
        params = as_meant(dict(reversed(pairs)))  # of several with one name the first one counts
        target = target_of(params)
    except (ValueError, RequestError):
        return None
    if params.get("pretty") == "true":
        return None
    return RequestLine(path, params, RedactedText(redact(path_qs)), target)


@functools.lru_cache(_MAX_CACHED)
def _parse_headers(lines: bytes) -> RequestHeaders | None:
    headers: dict[bytes, str] = {}
    for line in lines.split(b"\r\n"):
        name, colon, value = line.partition(b":")
        name = name.lower()
        if not colon or not _HEADER_NAME.fullmatch(name) or not _HEADER_VALUE.fullmatch(value) or name in _UNSUPPORTED:
            return None
        if name in _UNIQUE and name in headers:
            return None
        headers.setdefault(name, value.strip(b" \t").decode("ascii"))
    length, encoding = headers.get(b"content-length"), headers.get(b"content-encoding", "identity").lower()
    if length is None or not (length.isdigit() and len(length) < 12):
        return None
    has_samples = (encoding, headers.get(b"content-type")) == ("snappy", "application/x-protobuf")
    if (
        not (has_samples or encoding in ("identity", "gzip", ""))
        or headers.get(b"connection", "keep-alive").lower() != "keep-alive"
        or content_type_for(headers.get(b"accept", "")) != JSON
    ):
        return None
    return RequestHeaders(
        size_bytes=int(length),
        packed=encoding == "gzip",
        has_samples=has_samples,
        request_id=headers.get(b"x-request-id") or headers.get(b"request-id") or "",
        referer=RedactedText(redact(headers.get(b"referer", "-"))),
        agent=RedactedText(redact(headers.get(b"user-agent", "-"))),
        authorization=headers.get(b"authorization", ""),
    )
