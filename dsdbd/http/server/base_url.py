"""The base URL of a database for Prometheus clients: ``/prometheus/DATABASE`` or ``/prometheus/DATABASE/POLICY``."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from dsdbd.http.server.request_params import normalize_params

if TYPE_CHECKING:
    from aiohttp import web

BASE_URLS = ("/prometheus/{db}", "/prometheus/{db}/{rp}")
UNTIDY_STARTS = (b"/prometheus/", b"//prometheus/")
_BELOW_BASE = re.compile(r"/prometheus(/[^/]+){1,2}/api/v1/")


def tidy_target(target: bytes) -> bytes:
    """Remove the doubled and trailing slashes that arise when clients append paths to a base URL."""
    path, mark, query = target.partition(b"?")
    return b"/" + b"/".join(filter(None, path.split(b"/"))) + mark + query


def unknown_route(path: str) -> str:
    """Return the error for a path without a route if a Prometheus client seems to have requested it, or else ""."""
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
