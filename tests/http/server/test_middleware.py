"""Access log lines."""

from __future__ import annotations

import pytest

from dsdbd.http.server.middleware import access_line

SECRET = "hidden"


def line(**changed: str) -> str:
    texts = {"remote": "::1", "user": "ann", "method": "GET", "path_qs": "/ping", "referer": "-", "agent": "curl/8"}
    return access_line(**{**texts, "request_id": "7", **changed}, status=204, size=0, took_s=0.5)


def test_request_is_logged_in_combined_format() -> None:
    first, _, rest = line(path_qs="/query?db=d&q=SELECT+v+FROM+m").partition("[")
    assert first == "::1 - ann "
    assert rest.partition("] ")[2] == "GET /query?db=d&q=SELECT+v+FROM+m HTTP/1.1 204 0 - curl/8 7 0.500000"


@pytest.mark.parametrize("name", ["path_qs", "referer", "agent", "user", "request_id"])
def test_passwords_are_redacted_in_all_client_supplied_fields(name: str) -> None:
    for text in (f"/query?u=a&p={SECRET}&q=x", f"CREATE USER a WITH PASSWORD '{SECRET}'", f"http://a:{SECRET}@b/"):
        written = line(**{name: text})
        assert "[REDACTED]" in written
        assert SECRET not in written
        assert written.endswith(" 0.500000"), "the rest of the line stays"
