"""Builds responses as InfluxDB 1.x does: JSON errors, version headers and request IDs."""

from __future__ import annotations

import time
import uuid
from typing import TYPE_CHECKING

import msgspec
from aiohttp import web

from dsdbd.cluster.rpc.client import ErrorBody
from dsdbd.errors import DSDBError, MetaRejected, SecretRejected, Unauthenticated, Unavailable, VersionBehind
from dsdbd.http.server.request_params import normalize_params
from dsdbd.query import encode_error_msgpack
from dsdbd.text.typed_text import visible_in_json
from dsdbd.version import INFLUXDB_VERSION, VERSION

if TYPE_CHECKING:
    from collections.abc import Callable

JSON = "application/json"
CSV = "text/csv"
MSGPACK = "application/x-msgpack"
ARROW = "application/vnd.apache.arrow.stream"
_NON_JSON_TYPES = {"application/csv": CSV, CSV: CSV, MSGPACK: MSGPACK, ARROW: ARROW}
"""Maps Accept header values to response content types. Any other value selects JSON."""
REALM: web.AppKey[Callable[[], str]] = web.AppKey("realm")
"""The key under which the aiohttp application stores a function that returns the realm for 401 responses."""
REQUEST_ID = web.RequestKey("request_id", str)
FROM_NODE = web.RequestKey("from_node", bool)
"""The request key that is set if a valid signature proves that the request comes from a cluster node."""
USER_NAME = web.RequestKey("user_name", str)
"""The request key for the user name that the client sent. The user may not exist."""
_CORS_METHODS = "DELETE, GET, OPTIONS, PATCH, POST, PUT"
_CORS_HEADERS = (
    "Accept, Accept-Encoding, Authorization, Content-Length, Content-Type, User-Agent, X-CSRF-Token, "
    "X-HTTP-Method-Override"
)
"""The headers allowed in cross-origin requests, which must never include ``browser_requests.PAGE_HEADER``."""
ERROR_CODE = "X-DSDB-Error-Code"
"""The response header that carries the stable error code."""
_FORMATTED_PATHS = frozenset(("/query", "/write", "/api/v2/write"))
_V2_CODES = {
    401: "unauthorized",
    403: "forbidden",
    404: "not found",
    405: "method not allowed",
    409: "conflict",
    429: "too many requests",
    503: "unavailable",
    504: "unavailable",
}
"""InfluxDB 2.x's error codes by status. The ``influx`` command does not know its codes for 413 and 415."""
_MAX_HEADER_BYTES = 1024
"""The maximum size of a header value. By default, nginx returns 502 if a response's headers exceed 4 KiB in total."""
_GREGORIAN = 0x01B21DD213814000
"""The number of 100 ns intervals from the UUID epoch (the start of the Gregorian calendar) to the Unix epoch."""


def error_response(error: DSDBError, request: web.Request | None = None) -> web.Response:
    """Return the response for an error, with Retry-After for a 503 and WWW-Authenticate for a 401.

    The body is JSON, unless the client accepts only CSV or only MessagePack. The error code appears in a header and in
    the body. For a rejected query, the code is omitted from the body so that the body is identical to InfluxDB's.
    """
    if request is None:
        return formatted_error(error)
    is_formatted = request.path in _FORMATTED_PATHS
    response = formatted_error(
        error,
        accepted(request) if is_formatted else JSON,
        is_query=request.path == "/query",
        is_pretty=is_formatted and normalize_params(request.query).get("pretty") == "true",
        name_realm=request.app.get(REALM),
    )
    if "X-DSDB-Embedded" in request.headers:
        # The embedded web UI sends cookies, so a challenge would make the browser show its own password dialog.
        response.headers.pop("WWW-Authenticate", None)
    if request.path.startswith("/api/v2/"):
        response.body, response.content_type = v2_error_body(error), JSON
    return response


def v2_error_body(error: DSDBError) -> bytes:
    """Encode an error for the clients of InfluxDB 2.x, which show ``message``, but only if they know its ``code``."""
    document, status = msgspec.json.decode(error_body(error)), error.http_status
    code = _V2_CODES.get(status, "invalid" if status < 500 else "internal error")
    if isinstance(error, MetaRejected) and error.refusal.endswith(("_exists", "_conflict", "_taken")):
        code = "conflict"
    return msgspec.json.encode(document | {"code": code, "message": document["error"], "dsdb_code": error.code}) + b"\n"


def formatted_error(
    error: DSDBError,
    content_type: str = JSON,
    *,
    is_query: bool = False,
    is_pretty: bool = False,
    name_realm: Callable[[], str] | None = None,
) -> web.Response:
    """Return the same response as ``error_response``, for a client that accepts ``content_type``."""
    message = visible_in_json(error.message)
    body = error_body(error, with_code=not is_query or error.http_status >= 500)
    if content_type == CSV:
        body = f"error\n{_csv_field(message)}\n".encode()
    elif content_type == MSGPACK:
        body = encode_error_msgpack(message)
    elif content_type == ARROW:
        content_type = JSON
    elif is_pretty:
        body = msgspec.json.format(body, indent=4) + b"\n"
    response = web.Response(status=error.http_status, body=body, content_type=content_type)
    if isinstance(error, Unauthenticated):
        realm = "InfluxDB" if name_realm is None else name_realm()
        response.headers["WWW-Authenticate"] = f'Basic realm="{realm}"'
    else:
        response.headers["X-Influxdb-Error"] = header_text(message)
    response.headers[ERROR_CODE] = error.code
    if isinstance(error, Unavailable):
        response.headers["Retry-After"] = str(error.retry_after_s)
    return response


def _csv_field(text: str) -> str:
    """Format a CSV field with the same quoting rules as Go's CSV writer."""
    if text[:1].isspace() or any(char in text for char in ',"\r\n'):
        return '"' + text.replace('"', '""') + '"'
    return text


def error_body(error: DSDBError, *, with_code: bool = True) -> bytes:
    """Encode an error as a JSON document with a trailing newline."""
    seen = error.seen if isinstance(error, VersionBehind) else 0
    file = error.file if isinstance(error, SecretRejected) else ""
    text = msgspec.json.encode(
        ErrorBody(
            visible_in_json(error.message), error.code if with_code else "", seen=seen, file=file, subcode=error.subcode
        )
    )
    # Escape these characters as Go does. In JSON they can occur only inside strings.
    return text.replace(b"<", b"\\u003c").replace(b">", b"\\u003e").replace(b"&", b"\\u0026") + b"\n"


def no_content(request: web.Request) -> web.Response:
    """Return a 204 response that has a Content-Type header, as in InfluxDB 1.x."""
    return web.Response(status=204, content_type=accepted(request))


def accepted(request: web.Request) -> str:
    """Return the content type for the response to a request: JSON, CSV, MSGPACK or ARROW.

    As in InfluxDB 1.x, the Accept header is honoured only if it lists a single type; browsers list several.
    """
    return content_type_for(request.headers.get("Accept", ""))


def content_type_for(accept: str) -> str:
    """Return the response content type for an Accept header, ignoring its media type parameters."""
    return _NON_JSON_TYPES.get(accept.partition(";")[0].strip().lower(), JSON)


def json_response(value: object, *, status: int = 200) -> web.Response:
    """Return a response with ``value`` encoded as JSON, followed by a newline."""
    return web.Response(status=status, body=msgspec.json.encode(value) + b"\n", content_type=JSON)


async def add_common_headers(request: web.Request, response: web.StreamResponse) -> None:
    """Add the version, request ID and CORS headers to a response just before it is sent."""
    headers = response.headers
    headers["Request-Id"] = headers["X-Request-Id"] = header_text(request_id(request))
    headers["X-Influxdb-Build"] = "OSS"
    headers["X-Influxdb-Version"], headers["X-DSDB-Version"] = INFLUXDB_VERSION, VERSION
    origin = request.headers.get("Origin")
    if origin:
        headers["Access-Control-Allow-Origin"] = header_text(origin)
        headers["Access-Control-Allow-Methods"] = _CORS_METHODS
        headers["Access-Control-Allow-Headers"] = _CORS_HEADERS
        headers["Access-Control-Expose-Headers"] = "Date, X-InfluxDB-Version, X-InfluxDB-Build"


def request_id(request: web.Request) -> str:
    """Return the request ID that the client sent, or generate one."""
    known = request.get(REQUEST_ID)
    if known is None:
        known = request.headers.get("X-Request-Id") or request.headers.get("Request-Id") or new_request_id()
        request[REQUEST_ID] = known
    return known


class _RequestIds:
    """Generates time-based UUIDs (RFC 4122, version 1) that are unique across requests and processes.

    ``uuid.uuid1`` takes tens of microseconds, which is a large part of the cost of a single-point write.
    """

    def __init__(self) -> None:
        self._last = 0
        self._era = -1
        self._ending = ""
        place = uuid.uuid4().bytes
        # The multicast bit marks these six bytes as random rather than a MAC address.
        self._place = f"{(place[0] & 0x3F) | 0x80:02x}{place[1]:02x}-{place[2] | 1:02x}{place[3:8].hex()}"

    def next(self) -> str:
        now = time.time_ns() // 100 + _GREGORIAN
        if now <= self._last:
            now = self._last + 1
        self._last = now
        if now >> 32 != self._era:
            self._era = now >> 32
            self._ending = f"-{now >> 32 & 0xFFFF:04x}-1{now >> 48 & 0xFFF:03x}-{self._place}"
        return f"{now & 0xFFFFFFFF:08x}{self._ending}"


new_request_id = _RequestIds().next
"""Generates a unique ID for a request that does not have one."""


def header_text(text: str) -> str:
    """Make a string safe for a header value: one line of bounded length. Non-ASCII is kept, as in InfluxDB."""
    if not text.isprintable():
        text = "".join(char if char.isprintable() else " " for char in text)
    return text.encode()[:_MAX_HEADER_BYTES].decode(errors="ignore")
