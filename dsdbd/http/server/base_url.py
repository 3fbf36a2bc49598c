"""The base URL of a database for Prometheus clients: ``/prometheus/DATABASE`` or ``/prometheus/DATABASE/POLICY``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.http.server.request_params import normalize_params

if TYPE_CHECKING:
    from aiohttp import web

BASE_URLS = ("/prometheus/{db}", "/prometheus/{db}/{rp}")
UNTIDY_STARTS = (b"/prometheus/", b"//prometheus/")


def tidy_target(target: bytes) -> bytes:
    """Remove the doubled and trailing slashes that arise when clients append paths to a base URL."""
    path, mark, query = target.partition(b"?")
    return b"/" + b"/".join(filter(None, path.split(b"/"))) + mark + query


def url_params(request: web.Request) -> dict[str, str]:
    """Return the URL parameters of a request. The names in a base URL take the place of ``db`` and ``rp``."""
    named = request.match_info
    return normalize_params(request.query) | {key: named[key] for key in ("db", "rp") if key in named}
