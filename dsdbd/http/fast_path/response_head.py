"""Formats the response headers that aiohttp would send."""

from __future__ import annotations

import functools
import time
from email.utils import formatdate
from typing import TYPE_CHECKING, cast

from aiohttp.http import SERVER_SOFTWARE

from dsdbd.version import INFLUXDB_VERSION, VERSION

if TYPE_CHECKING:
    import asyncio

    from aiohttp import web


def common_headers(request_id: str) -> str:
    """Return the headers that all responses share, including the blank line that follows them."""
    return request_id.join(_common_parts(time.time() // 1))


def closing_headers(request_id: str) -> str:
    """Return the common headers for the last response on a connection."""
    return "Connection: close\r\n" + common_headers(request_id)


@functools.lru_cache(maxsize=1)
def _common_parts(now_s: float) -> tuple[str, str, str]:
    """Return the text before, between and after the two request IDs."""
    end = (
        f"\r\nX-Influxdb-Build: OSS\r\nX-Influxdb-Version: {INFLUXDB_VERSION}\r\nX-DSDB-Version: {VERSION}\r\n"
        f"Date: {formatdate(now_s, usegmt=True)}\r\nServer: {SERVER_SOFTWARE}\r\n\r\n"
    )
    return "Request-Id: ", "\r\nX-Request-Id: ", end


def send_error(transport: asyncio.Transport, response: web.Response, common: str) -> tuple[int, int]:
    """Send an error response, and return its status and the size of its body."""
    body = cast("bytes", response.body)
    response.headers["Content-Length"] = str(len(body))
    headers = "".join(f"{name}: {value}\r\n" for name, value in response.headers.items())
    transport.write(f"HTTP/1.1 {response.status} {response.reason}\r\n{headers}{common}".encode() + body)
    return response.status, len(body)
