"""Unreadable requests are logged without their contents."""

from __future__ import annotations

import pytest

from dsdbd.http.server.aiohttp_connection import reason_of


@pytest.mark.parametrize(
    ("message", "reason"),
    [
        (
            "Missing expected LF after header value:\n\n    b'Authorization: Token ann:word\\r'\n          ^",
            "Missing expected LF after header value: Authorization",
        ),
        ("Invalid header token:\n\n    b'Authorization Token ann:word'\n       ^", "Invalid header token:"),
        ("Bad status line:\n  Expected dot:\n\n    b'GET /q?p=word HTTP/9'\n      ^", "Bad status line: Expected dot:"),
        (
            "Got more than 8190 bytes when reading: b'/wordword...'.",
            "Got more than 8190 bytes when reading:",
        ),
        ("Invalid HTTP header: b'Authorization: word'", "Invalid HTTP header: Authorization"),
    ],
)
def test_reason_includes_header_name_but_not_value(message: str, reason: str) -> None:
    assert reason_of(message) == reason
