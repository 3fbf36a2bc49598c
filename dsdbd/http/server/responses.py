"""Builds responses as InfluxDB 1.x does: JSON errors, version headers, request ids."""

from __future__ import annotations

import time
import uuid
from typing import TYPE_CHECKING

import msgspec
from aiohttp import web

from dsdbd.cluster.rpc.client import ErrorBody
from dsdbd.errors import DSDBError, SecretRefused, Unauthenticated, Unavailable, VersionBehind
from dsdbd.http.server.request_params import as_meant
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
"""The content types of an answer by Accept header; every other header means JSON."""
REALM: web.AppKey[Callable[[], str]] = web.AppKey("realm")
"""Key of an application: gives the realm that a 401 names."""
REQUEST_ID = web.RequestKey("request_id", str)
FROM_NODE = web.RequestKey("from_node", bool)
"""Key of a request whose signature proves that a node of the cluster sends it."""
USER_NAME = web.RequestKey("user_name", str)
"""Key of the user's name that was sent with a request; the user may not exist."""
_CORS_METHODS = "DELETE, GET, OPTIONS, PATCH, POST, PUT"
_CORS_HEADERS = (
    "Accept, Accept-Encoding, Authorization, Content-Length, Content-Type, User-Agent, X-CSRF-Token, "
    "X-HTTP-Method-Override"
)
"""Must never include ``browser_requests.PAGE_HEADER``."""
ERROR_CODE = "X-DSDB-Error-Code"
"""Header with the stable code of an error."""
_FORMATTED_PATHS = frozenset(("/query", "/write", "/api/v2/write"))
_MAX_HEADER_BYTES = 1024
"""By default, nginx replaces a response whose headers exceed 4 KiB in total with status 502."""
_GREGORIAN = 0x01B21DD213814000
"""Steps of 100 ns from the start of the Gregorian calendar, where UUIDs count from, to the Unix epoch."""


def error_response(error: DSDBError, request: web.Request | None = None) -> web.Response:
    """The response to an error; a 503 says when to try again, a 401 asks for credentials.

    The body is JSON, or CSV or MessagePack if the client accepts only that. The error code is in a header and in the
    body, except for statements that are refused: that body equals InfluxDB's byte for byte.
    """
    if request is None:
        return formatted_error(error)
    is_formatted = request.path in _FORMATTED_PATHS
    return formatted_error(
        error,
        accepted(request) if is_formatted else JSON,
        is_query=request.path == "/query",
        is_pretty=is_formatted and as_meant(request.query).get("pretty") == "true",
        name_realm=request.app.get(REALM),
    )


def formatted_error(
    error: DSDBError,
    content_type: str = JSON,
    *,
    is_query: bool = False,
    is_pretty: bool = False,
    name_realm: Callable[[], str] | None = None,
) -> web.Response:
    """Return the response of ``error_response`` for a client that accepts ``content_type``."""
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
    """A CSV field, quoted where Go quotes it."""
    if text[:1].isspace() or any(char in text for char in ',"\r\n'):
        return '"' + text.replace('"', '""') + '"'
    return text


def error_body(error: DSDBError, *, with_code: bool = True) -> bytes:
    """The error as a JSON document with a newline at its end."""
    seen = error.seen if isinstance(error, VersionBehind) else 0
    file = error.file if isinstance(error, SecretRefused) else ""
    text = msgspec.json.encode(
        ErrorBody(visible_in_json(error.message), error.code if with_code else "", seen=seen, file=file)
    )
    # Go escapes these characters, which JSON has in strings only.
    return text.replace(b"<", b"\\u003c").replace(b">", b"\\u003e").replace(b"&", b"\\u0026") + b"\n"


def no_content(request: web.Request) -> web.Response:
    """204, with a Content-Type as InfluxDB 1.x sends it."""
    return web.Response(status=204, content_type=accepted(request))


def accepted(request: web.Request) -> str:
    """The content type of the answer: JSON, CSV, MSGPACK or ARROW.

    The Accept header counts only if it names a single type, as in InfluxDB 1.x; browsers name many.
    """
    return content_type_for(request.headers.get("Accept", ""))


def content_type_for(accept: str) -> str:
    """The content type of an answer to a request with this Accept header, whose parameters do not matter."""
    return _NON_JSON_TYPES.get(accept.partition(";")[0].strip().lower(), JSON)


def json_response(value: object, *, status: int = 200) -> web.Response:
    """A JSON document with a newline at its end."""
    return web.Response(status=status, body=msgspec.json.encode(value) + b"\n", content_type=JSON)


async def add_common_headers(request: web.Request, response: web.StreamResponse) -> None:
    """Version, request id and CORS headers of every answer, added just before it is sent."""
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
    """The id that the client sent with the request, or a new one."""
    known = request.get(REQUEST_ID)
    if known is None:
        known = request.headers.get("X-Request-Id") or request.headers.get("Request-Id") or _ids.next()
        request[REQUEST_ID] = known
    return known


class _RequestIds:
    """Generates time-based UUIDs (RFC 4122, version 1), different for every request of every process.

    ``uuid.uuid1`` takes tens of microseconds, which is a large part of a one-point write.
    """

    def __init__(self) -> None:
        self._last = 0
        self._era = -1
        self._ending = ""
        place = uuid.uuid4().bytes
        # The multicast bit says that these six bytes are no network address.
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


_ids = _RequestIds()


def new_request_id() -> str:
    """An id for a request that has none."""
    return _ids.next()


def header_text(text: str) -> str:
    """Text that may stand in a header: one line, bounded. Letters beyond ASCII are sent in UTF-8, as InfluxDB does."""
    if not text.isprintable():
        text = "".join(char if char.isprintable() else " " for char in text)
    return text.encode()[:_MAX_HEADER_BYTES].decode(errors="ignore")
