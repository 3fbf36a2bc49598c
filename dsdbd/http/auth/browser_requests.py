"""Protects against cross-site request forgery by rejecting changes requested by pages on other sites.

Any web page can embed an image or a form that points at this node, and a visitor's browser then sends the request if it
can reach the node. Non-browser clients do not send the headers that identify a browser, and are not affected. Browsers
report a request's origin in ``Sec-Fetch-Site`` over TLS and on localhost. Otherwise they use ``Origin``, which they
omit for images and links.
"""

from __future__ import annotations

import ipaddress
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import urlsplit

from aiohttp import web

from dsdbd.errors import Forbidden
from dsdbd.http.auth.node_signature import FORWARDED
from dsdbd.http.server.request_stats import kind_of
from dsdbd.influxql import ast, ast_show
from dsdbd.system.network.own_names import is_loopback_ip

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Mapping

    from dsdbd.http.auth.request_authorizer import RequestAuthorizer

    Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]

PAGE_HEADER = "X-DSDB-Page"
"""The header that the node's web UI sends. CORS does not allow it, so a page from another origin cannot send it."""
_EMBEDDED_TYPES = ("text/html", "image/", "text/css", "video/", "audio/")
"""The media types that lead a browser's Accept header when a page embeds a resource. Scripts send other types."""
_STANDARD_PORTS = (80, 443)
_READ_METHODS = ("GET", "HEAD", "OPTIONS")
_PLAIN_TYPES = ("", "text/plain", "application/x-www-form-urlencoded", "multipart/form-data")
"""The content types that a page may send to another site without a preflight request."""


class LocalAddress(NamedTuple):
    """The local address on which a request arrived."""

    host: str
    port: int


def is_cross_site(headers: Mapping[str, str], method: str, local: LocalAddress) -> bool:
    """Return True if a browser sent the request on behalf of a page that this node did not serve."""
    site, origin = headers.get("Sec-Fetch-Site", ""), headers.get("Origin", "")
    is_browser = headers.get("User-Agent", "").startswith("Mozilla/") and "Accept" in headers
    if (site or origin or is_browser) and _is_rebound(headers, local):
        return True
    if site:
        return site == "cross-site"
    if PAGE_HEADER in headers:
        # Host cannot be compared with Origin if a proxy has rewritten it, as nginx does by default.
        return False
    here = _host(headers.get("Host", ""))
    if origin:
        return _host(origin) != here
    return is_browser and method == "GET" and _is_embedded(headers) and _host(headers.get("Referer", "")) != here


def _is_embedded(headers: Mapping[str, str]) -> bool:
    """Return True if the request loads an embedded image, frame or script, as opposed to being sent by a script.

    A cross-site request from a script includes ``Origin``. Clients that only imitate a browser's User-Agent do not send
    ``Accept-Language``.
    """
    mode = headers.get("Sec-Fetch-Mode", "")
    if mode:
        return mode != "cors"
    return headers.get("Accept", "").startswith(_EMBEDDED_TYPES) or (
        "Accept-Language" in headers and "Origin" not in headers
    )


def _is_rebound(headers: Mapping[str, str], local: LocalAddress) -> bool:
    """Return True if the request looks like DNS rebinding: another site's host name resolves to loopback.

    The Host header of such a request contains this node's port. A request forwarded by a local proxy contains the
    proxy's port instead, or no port if the proxy uses a standard one.
    """
    host, port = _host(headers.get("Host", "")), _port(headers.get("Host", ""))
    if not is_loopback_ip(local.host) or "." not in host or host.endswith(".localhost") or _is_ip(host):
        return False
    if port is None:
        return local.port in _STANDARD_PORTS
    return port == local.port or not any(name in headers for name in FORWARDED)


def _host(address: str) -> str:
    try:
        return urlsplit(address if "://" in address else f"//{address}").hostname or ""
    except ValueError:
        return ""


def _port(address: str) -> int | None:
    try:
        return urlsplit(f"//{address}").port
    except ValueError:
        return None


def _is_ip(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def may_change(
    headers: Mapping[str, str],
    method: str,
    local: LocalAddress,
    *,
    login_required: bool,
    has_credentials: bool,
    adds: bool,
) -> bool:
    """Return True if the cross-site request forgery rules allow a request to make changes.

    If ``login_required`` is true, a web page that supplies the password itself (``has_credentials``), or sends the
    request from a script, is treated like any other client. Embedded content, such as an image, is not, because the
    browser may attach a stored password automatically.

    ``adds`` is true if the request only writes points. Scripts commonly write metrics about a page's visitors, so such
    writes are allowed if the browser sends a preflight request first, or if it sends only ``Origin``.
    """
    if not is_cross_site(headers, method, local):
        return True
    if login_required:
        return has_credentials or not _is_embedded(headers)
    if not adds or _is_embedded(headers) or _is_rebound(headers, local):
        return False
    content_type = headers.get("Content-Type", "").partition(";")[0].strip().lower()
    has_preflight = "Authorization" in headers or "Content-Encoding" in headers or content_type not in _PLAIN_TYPES
    return has_preflight or "Sec-Fetch-Site" not in headers


def reject_cross_site(
    request: web.Request, params: Mapping[str, str], *, login_required: bool, adds: bool = False
) -> None:
    """Raise Forbidden if a browser requests a change on behalf of another site's page."""
    sockname = None if request.transport is None else request.transport.get_extra_info("sockname")
    local = LocalAddress(*sockname[:2]) if sockname else LocalAddress("", 0)
    has_credentials = bool(params.get("u") and params.get("p"))
    if not may_change(
        request.headers,
        request.method,
        local,
        login_required=login_required,
        has_credentials=has_credentials,
        adds=adds,
    ):
        page = request.headers.get("Origin") or request.headers.get("Referer") or "another site"
        raise Forbidden(
            f"rejected a cross-site browser request from {page[:100]}, which is not allowed to make changes. Use "
            "the dsdb CLI or another client; if [http] auth-enabled is true, your own page can send a user name "
            "and password. If this is the node's web UI behind a proxy, configure the proxy to send "
            "X-Forwarded-For"
        )


def changes(statements: Iterable[ast.Statement]) -> bool:
    """Return True if any of the statements is not read-only."""
    return not all(map(_only_reads, statements))


def _only_reads(statement: ast.Statement) -> bool:
    if isinstance(statement, ast.Select):
        return statement.target is None
    # Statement types added in the future are treated as changes unless they are SHOW statements.
    return isinstance(statement, ast.Explain | ast.ExplainDelete) or type(statement).__module__ == ast_show.__name__


def cross_site_middleware(auth: RequestAuthorizer) -> Callable[[web.Request, Handler], Awaitable[web.StreamResponse]]:
    """Return middleware that rejects cross-site changes. ``/query`` is exempt because it checks each statement."""

    @web.middleware
    async def middleware(request: web.Request, handler: Handler) -> web.StreamResponse:
        if request.method not in _READ_METHODS and request.path != "/query":
            adds = kind_of(request.path) == "write"
            reject_cross_site(request, request.query, login_required=auth.enabled, adds=adds)
        return await handler(request)

    return middleware
