"""Recognizes ordinary writes and queries, and extracts their parameters. Performs no I/O.

Client libraries and agents send such requests thousands of times per second. Requests that use any other HTTP feature
are left to aiohttp.
"""

from __future__ import annotations

import codecs
import functools
import operator
import re
from typing import TYPE_CHECKING
from urllib.parse import parse_qsl, unquote

import msgspec

from dsdbd.auth.credentials import Credentials, UserPassword, credentials_of
from dsdbd.errors import RequestError, Unauthenticated
from dsdbd.http.api.prometheus.remote_write import samples_target_of
from dsdbd.http.api.writes.formats import Target, target_of
from dsdbd.http.server.base_url import BASE_URLS
from dsdbd.http.server.request_params import KEYWORD_PARAMS, normalize_params
from dsdbd.http.server.request_parser import CHUNKED, MAX_CACHED, MAX_CACHED_BYTES
from dsdbd.http.server.responses import JSON, content_type_for, header_text
from dsdbd.text.redaction import RedactedText, redact

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.http.server.request_parser import Envelope, Head

REMOTE_WRITE = "/api/v1/prom/write"
_NAME = r"[A-Za-z0-9_%-][A-Za-z0-9_.%-]*"
WRITE_START = re.compile(
    rf"/write\?|{REMOTE_WRITE}\?|/prometheus/(?P<db>{_NAME})(?:/(?P<rp>{_NAME}))?/api/v1/write(?:\?|\Z)"
)
_PROMQL_ENDPOINT = r"query|query_range|series|labels|label/[A-Za-z0-9_]+/values"
_PROMQL_PATH = re.compile(rf"/prometheus(?:/[A-Za-z0-9_][A-Za-z0-9_.-]*){{1,2}}/api/v1/(?:{_PROMQL_ENDPOINT})")
_VALUE = r"[!-%'-\[\]-~]*+"
_PAIRS = re.compile(rf"(?>(?:\w++|match\[\]|match%5B%5D)={_VALUE}(?:&|\Z))*", re.ASCII)
_NORMAL_PAIRS = re.compile(
    rf"(?>(?:(?!(?:{'|'.join(KEYWORD_PARAMS)})=)[a-z_]++={_VALUE}|[a-z_]++=[a-z0-9]*+)(?:&|\Z))*"
)
"""Matches the parameters that ``normalize_params`` would not change."""
_SEPARATORS = bytes.maketrans(b"+&", b" \0")
_unescape = codecs.getdecoder("unicode_escape")
_split_pair = operator.methodcaller("split", "=", 1)
_FORM_TYPES = ("application/x-www-form-urlencoded", "application/x-www-form-urlencoded; charset=utf-8")
_REMOTE_WRITE_TYPES = {
    "application/x-protobuf": 1,
    "application/x-protobuf;proto=prometheus.WriteRequest": 1,
    "application/x-protobuf;proto=io.prometheus.write.v2.Request": 2,
}
_UNSUPPORTED = ("expect", "origin", "te", "sec-fetch-site", "x-dsdb-embedded")
"""The headers that make a request bypass the fast path and go to aiohttp."""


class RequestLine(msgspec.Struct, frozen=True):
    """The request line of a fast-path request. ``path`` is the pattern of its route."""

    path: str
    params: Mapping[str, str]
    path_qs: str
    """The path and query string for the access log.

    Any password that is still in them is redacted when they are logged.
    """
    target: Target


class RequestHeaders(msgspec.Struct, frozen=True):
    """The headers of a fast-path request."""

    size_bytes: int
    """The size of the body as transmitted, before any decompression."""
    packed: bool
    """Whether the body is gzipped."""
    remote_write: int
    """The protocol version if the body is a snappy-compressed Prometheus remote write request, and otherwise 0."""
    request_id: str
    """The request ID that the client sent, or an empty string."""
    referer: str
    agent: str
    authorization: str
    has_form: bool
    """Whether the body is a URL-encoded form."""
    response_type: str
    accepts_gzip: bool


class QueryHead(msgspec.Struct, frozen=True):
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


class RequestHead(msgspec.Struct, frozen=True):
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
        """The user's name for the access log if authentication is disabled, or an empty string."""
        credentials = self.credentials
        return credentials.name if isinstance(credentials, UserPassword) and not credentials.whole else ""


@functools.lru_cache(MAX_CACHED)
def _credentials(name: str, password: str, authorization: str) -> Credentials | None:
    try:
        return credentials_of({"u": name, "p": password}, authorization)
    except Unauthenticated:
        return None


def parse_query(head: Head, rest: bytes) -> QueryHead | None:
    """Return the query whose headers are followed by ``rest``, or None if the fast path cannot serve the request."""
    path, _, query = head.target.partition("?")
    if path != "/query" and not _PROMQL_PATH.fullmatch(path):
        return None
    headers = _headers_of(head.envelope)
    if headers is None:
        return None
    if headers.size_bytes:
        if not headers.has_form or headers.size_bytes > min(len(rest), MAX_CACHED_BYTES):
            return None
        query = f"{query}&{rest[: headers.size_bytes].decode('latin-1')}".lstrip("&")
    form = _parameters(query)
    if form is None or "pretty" in form:
        return None
    return QueryHead(head.envelope.method, path, head.target, form, headers)


def _parameters(query: str) -> dict[str, str] | None:
    """Decode and normalize a query string. Return None for a bad escape, or an unusual or repeated name."""
    is_normal = _NORMAL_PAIRS.fullmatch(query)
    if not (is_normal or _PAIRS.fullmatch(query)) or "%00" in query:
        return None
    try:
        # This is many times as fast as urllib.
        escaped = query.encode().translate(_SEPARATORS).replace(b"%", b"\\x")
        pairs = _unescape(escaped)[0].encode("latin-1").decode().split("\0") if query else ()
        params = dict(map(_split_pair, pairs))
    except ValueError:
        return None
    if len(params) != len(pairs):
        return None
    return params if is_normal else normalize_params(params)


@functools.lru_cache(MAX_CACHED)
def parse_write(head: Head) -> RequestHead | None:
    """Return the write, or None if it is not ordinary. Cached, because single-point writers repeat their headers."""
    envelope, line, headers = head.envelope, _line_of(head.target), _headers_of(head.envelope)
    if headers is None or line is None or envelope.method != "POST":
        return None
    if headers.response_type != JSON or not envelope.keeps_open:
        return None
    return RequestHead(line, headers) if bool(headers.remote_write) == (line.path != "/write") else None


@functools.lru_cache(MAX_CACHED)
def _line_of(path_qs: str) -> RequestLine | None:
    path, _, query = path_qs.partition("?")
    try:
        pairs = parse_qsl(query, keep_blank_values=True, errors="strict")
        params = normalize_params(dict(reversed(pairs)))  # if a parameter is repeated, the first value wins
        if (found := WRITE_START.match(path_qs)) and found["db"]:
            params |= {key: unquote(name, errors="strict") for key, name in found.groupdict().items() if name}
            path = f"{BASE_URLS[bool(found['rp'])]}/api/v1/write"
        target = target_of(params) if path == "/write" else samples_target_of(params)
    except (ValueError, RequestError):
        return None
    if params.get("pretty") == "true":
        return None
    return RequestLine(path, params, RedactedText(redact(path_qs)), target)


@functools.lru_cache(MAX_CACHED)
def _headers_of(envelope: Envelope) -> RequestHeaders | None:
    headers = envelope.headers
    if envelope.is_http_1_0 or envelope.body_bytes == CHUNKED or any(map(headers.__contains__, _UNSUPPORTED)):
        return None
    encoding, content_type = headers.get("content-encoding", "").lower(), headers.get("content-type", "")
    is_plain = encoding in ("", "identity")
    remote_write = _REMOTE_WRITE_TYPES.get(content_type.replace("; ", ";"), 0) if encoding == "snappy" else 0
    if not (is_plain or remote_write or encoding == "gzip") or envelope.method not in ("GET", "POST"):
        return None
    request_id = headers.get("x-request-id") or headers.get("request-id")
    return RequestHeaders(
        size_bytes=envelope.body_bytes,
        packed=encoding == "gzip",
        remote_write=remote_write,
        request_id=header_text(request_id) if request_id else "",
        referer=headers.get("referer", "-"),
        agent=headers.get("user-agent", "-"),
        authorization=headers.get("authorization", ""),
        has_form=is_plain and envelope.method == "POST" and content_type.lower() in _FORM_TYPES,
        response_type=content_type_for(headers.get("accept", "")),
        accepts_gzip="gzip" in headers.get("accept-encoding", ""),
    )
