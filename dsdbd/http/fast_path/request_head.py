"""Parses the headers of an ordinary write or query without building a request object. Performs no I/O.

Client libraries and agents send such requests thousands of times per second. Requests that use any other HTTP feature
are left to aiohttp.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Mapping
from typing import NamedTuple
from urllib.parse import parse_qsl

from dsdbd.auth.credentials import Credentials, UserPassword, credentials_of
from dsdbd.errors import RequestError, Unauthenticated
from dsdbd.http.api.writes.formats import Target, target_of
from dsdbd.http.server.request_params import normalize_params
from dsdbd.http.server.responses import JSON, content_type_for
from dsdbd.text.redaction import RedactedText, redact

REMOTE_WRITE = "/api/v1/prom/write"
WRITE_STARTS = (b"POST /write?", b"POST /api/v1/prom/write?")
QUERY_STARTS = (b"GET /query?", b"POST /query?", b"POST /query ", b"GET /prometheus/", b"POST /prometheus/")
STARTS = WRITE_STARTS + QUERY_STARTS
"""The first bytes of the requests that may be simple enough to be served without aiohttp."""
HEAD_END = b"\r\n\r\n"
MAX_HEAD_BYTES = 4096
_MAX_CACHED = 1024
"""The size of each LRU cache of parsed request lines and headers.

Clients typically send only a few distinct headers and write URLs.
"""
_VERSION = " HTTP/1.1"
_HEADER_NAME = re.compile(rb"[!#$%&'*+.^_`|~0-9A-Za-z-]+")
_HEADER_VALUE = re.compile(rb"[\t\x20-\x7e]*")
_PLAIN_QUERY = re.compile(r"[!$&'()*+,./0-9:;=?@A-Z_a-z~%-]*")
_PROMQL_ENDPOINT = r"query|query_range|series|labels|label/[A-Za-z0-9_]+/values"
_QUERY_PATH = rf"/query|/prometheus(?:/[A-Za-z0-9_][A-Za-z0-9_.-]*){{1,2}}/api/v1/(?:{_PROMQL_ENDPOINT})"
_QUERY_LINE = re.compile(rf"(GET|POST) (({_QUERY_PATH})(?:\?({_PLAIN_QUERY.pattern}))?){re.escape(_VERSION)}")
_MAX_FORM_BYTES = 4096
_FORM_TYPES = ("application/x-www-form-urlencoded", "application/x-www-form-urlencoded; charset=utf-8")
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
"""The headers that make a request bypass the fast path and go to aiohttp."""
_UNIQUE = frozenset(
    (b"content-length", b"content-encoding", b"connection", b"x-request-id", b"request-id", b"authorization")
)


class RequestLine(NamedTuple):
    """The request line of a fast-path request."""

    path: str
    params: Mapping[str, str]
    path_qs: str
    """The path and query string for the access log.

    Any password that is still in them is redacted when they are logged.
    """
    target: Target


class RequestHeaders(NamedTuple):
    """The headers of a fast-path request."""

    size_bytes: int
    """The size of the body as transmitted, before any decompression, or -1 if Content-Length is missing."""
    packed: bool
    """Whether the body is gzipped."""
    has_samples: bool
    """Whether the body is a snappy-compressed Prometheus remote write 1.0 request."""
    request_id: str
    """The request ID that the client sent, or an empty string."""
    referer: str
    agent: str
    authorization: str
    has_form: bool
    """Whether the body is a URL-encoded form."""
    response_type: str
    accepts_gzip: bool
    keeps_open: bool


class QueryHead(NamedTuple):
    """A fast-path InfluxQL or PromQL query. ``form`` holds the parameters from both the URL and the body."""

    method: str
    path: str
    path_qs: str
    form: Mapping[str, str]
    headers: RequestHeaders

    @property
    def credentials(self) -> Credentials | None:
        """The credentials, or None if they are missing or invalid."""
        return _credentials(self.form.get("u", ""), self.form.get("p", ""), self.headers.authorization)


class RequestHead(NamedTuple):
    """The request line and headers of a fast-path write."""

    line: RequestLine
    headers: RequestHeaders

    @property
    def credentials(self) -> Credentials | None:
        """The credentials, or None if they are missing or invalid."""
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


def parse_query(data: bytes) -> tuple[QueryHead | None, int]:
    """Parse a complete query request at the start of ``data``, and return it with its length in bytes.

    Returns ``(None, 0)`` if the request is incomplete or is not a query that the fast path can serve.
    """
    end = data.find(HEAD_END, 0, MAX_HEAD_BYTES)
    first, _, lines = data[: max(end, 0)].partition(b"\r\n")
    line = _QUERY_LINE.fullmatch(first.decode("latin-1"))
    headers = None if line is None else _parse_headers(lines)
    if line is None or headers is None or headers.packed or headers.has_samples:
        return None, 0
    method, path_qs, path, query = line.groups("")
    end += len(HEAD_END)
    if headers.size_bytes > 0:
        if method != "POST" or not headers.has_form or headers.size_bytes > min(len(data) - end, _MAX_FORM_BYTES):
            return None, 0
        body = data[end : end + headers.size_bytes].decode("latin-1")
        if not _PLAIN_QUERY.fullmatch(body):
            return None, 0
        query, end = f"{query}&{body}", end + headers.size_bytes
    params = _parameters(query)
    if params is None or "pretty" in (form := normalize_params(params)):
        return None, 0
    return QueryHead(method, path, path_qs, form, headers), end


def _parameters(query: str) -> dict[str, str] | None:
    """Decode a query string that matches ``_PLAIN_QUERY``; return None for a bad escape or a repeated name."""
    params = {}
    for pair in query.replace("+", " ").split("&"):
        name, _, value = pair.partition("=")
        if "%" in value:
            try:
                # This is five times as fast as urllib's unquote.
                value = value.replace("%", "\\x").encode().decode("unicode_escape").encode("latin-1").decode()
            except UnicodeError:
                return None
        if name == "match%5B%5D":
            name = "match[]"
        if name in params or "%" in name:
            return None
        if pair:
            params[name] = value
    return params


def parse_head(data: bytes) -> tuple[RequestHead | None, int]:
    """Parse the write request at the start of ``data``, up to its body.

    Returns the parsed head and its length, or ``(None, 0)`` if the request is not an ordinary write.
    """
    end = data.find(HEAD_END, 0, MAX_HEAD_BYTES)
    head = None if end < 0 else _parse(data[:end])
    return (None, 0) if head is None else (head, end + len(HEAD_END))


@functools.lru_cache(_MAX_CACHED)
def _parse(head: bytes) -> RequestHead | None:
    """Parse a write's request line and headers. Cached, because single-point writers repeat the same headers."""
    if not head.startswith(WRITE_STARTS):
        return None
    first, _, lines = head.partition(b"\r\n")
    headers = _parse_headers(lines)
    line = None if headers is None else _parse_line(first)
    if headers is None or line is None:
        return None
    if headers.size_bytes < 0 or headers.response_type != JSON or not headers.keeps_open:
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
        params = normalize_params(dict(reversed(pairs)))  # if a parameter is repeated, the first value wins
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
    if length is not None and not (length.isdigit() and len(length) < 12):
        return None
    connection = headers.get(b"connection", "keep-alive").lower()
    has_samples = (encoding, headers.get(b"content-type")) == ("snappy", "application/x-protobuf")
    if not (has_samples or encoding in ("identity", "gzip", "")) or connection not in ("keep-alive", "close"):
        return None
    return RequestHeaders(
        size_bytes=-1 if length is None else int(length),
        packed=encoding == "gzip",
        has_samples=has_samples,
        request_id=headers.get(b"x-request-id") or headers.get(b"request-id") or "",
        referer=RedactedText(redact(headers.get(b"referer", "-"))),
        agent=RedactedText(redact(headers.get(b"user-agent", "-"))),
        authorization=headers.get(b"authorization", ""),
        has_form=headers.get(b"content-type", "").lower() in _FORM_TYPES,
        response_type=content_type_for(headers.get(b"accept", "")),
        accepts_gzip="gzip" in headers.get(b"accept-encoding", ""),
        keeps_open=connection == "keep-alive",
    )
