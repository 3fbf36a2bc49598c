"""The base URL of a database for Prometheus clients: ``/prometheus/DATABASE`` or ``/prometheus/DATABASE/POLICY``."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from dsdbd.http.server.request_params import normalize_params

if TYPE_CHECKING:
    from aiohttp import web

BASE_URLS = ("/prometheus/{db}", "/prometheus/{db}/{rp}")
UNTIDY_STARTS = (b"/prometheus/", b"//prometheus/")
_BASE = re.compile(r"/prometheus(/[^/]+){1,2}")
_BELOW_BASE = re.compile(r"/prometheus(/[^/]+){1,2}/api/v1/")
_NOT_FOR_WRITES = "this is the base URL for queries. Remote write uses /prometheus/DATABASE/api/v1/write"


def tidy_target(target: bytes) -> bytes:
    """Remove the doubled and trailing slashes that arise when clients append paths to a base URL."""
    path, mark, query = target.partition(b"?")
    return b"/" + b"/".join(filter(None, path.split(b"/"))) + mark + query


def unknown_route(path: str, status: int) -> str:
    """Return the error for the status 404 or 405 if a metrics client seems to have a wrong URL, or else ""."""
    if status == 405:
        return _NOT_FOR_WRITES if _BASE.fullmatch(path) else ""
    if f"{path}/".startswith("/otlp/"):
        return "send OTLP metrics with POST to /otlp/DATABASE/v1/metrics, or set the OTLP endpoint to /otlp/DATABASE"
    if _BELOW_BASE.match(path):
        return "DSDB does not implement this route of Prometheus' API"
    if "/api/v1/" not in path and path not in ("/prometheus", "/federate"):
        return ""
    return (
        "the URL does not name a database: set the Prometheus URL to /prometheus/DATABASE on this host. Remote write "
        "uses /prometheus/DATABASE/api/v1/write"
    )


def url_params(request: web.Request) -> dict[str, str]:
    """Return the URL parameters of a request. The names in a base URL take the place of ``db`` and ``rp``."""
    named = request.match_info
    return normalize_params(request.query) | {key: named[key] for key in ("db", "rp") if key in named}
