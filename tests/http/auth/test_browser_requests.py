"""Protection against cross-site browser requests that modify data."""

from __future__ import annotations

import pytest

from dsdbd.http.auth.browser_requests import PAGE_HEADER, LocalAddress, changes, may_change
from dsdbd.influxql import parse

LOOPBACK, NETWORK = LocalAddress("127.0.0.1", 8088), LocalAddress("192.0.2.1", 8088)
HOST = {"Host": "db.lan:8088"}
MOZILLA = {"User-Agent": "Mozilla/5.0", "Accept": "*/*"}
SCRIPT_TAG = {**MOZILLA, "Accept-Language": "en"}
IMAGE = {**MOZILLA, "Accept": "image/avif,image/webp,*/*;q=0.8"}
OTHER = {**MOZILLA, "Sec-Fetch-Site": "cross-site", "Origin": "http://page.example"}
SCRIPT, SHOWN, FORM = ({**OTHER, "Sec-Fetch-Mode": mode} for mode in ("cors", "no-cors", "navigate"))
BASIC = {"Authorization": "Basic eDp5"}


def allowed(headers: dict[str, str], method: str = "POST", local: LocalAddress = NETWORK, **more: bool) -> bool:
    return may_change(
        HOST | headers, method, local, **{"login_required": False, "has_credentials": False, "adds": False} | more
    )


@pytest.mark.parametrize(
    "headers",
    [
        {"User-Agent": "curl/7.88.1", "Accept": "*/*"},
        {"User-Agent": "Mozilla/5.0 (Windows NT) WindowsPowerShell/5.1"},
        {"User-Agent": "Java/17", "Accept": "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2"},
        {**MOZILLA, "Sec-Fetch-Site": "same-origin", "Origin": "https://app.example"},
        {**MOZILLA, "Sec-Fetch-Site": "same-site", "Origin": "http://db.lan:3000"},
        {**MOZILLA, "Sec-Fetch-Site": "none", "Accept": "text/html"},
        {**MOZILLA, "Origin": "http://db.lan:3000"},
        {**SCRIPT_TAG, "Referer": "http://db.lan:3000/"},
        MOZILLA,
    ],
)
def test_non_browser_clients_and_same_site_pages_may_make_changes(headers: dict[str, str]) -> None:
    assert allowed(headers, "GET")
    assert allowed(headers, "POST")
    assert allowed(headers, "POST", adds=True)


@pytest.mark.parametrize("headers", [SCRIPT, SHOWN, FORM, {"Sec-Fetch-Site": "cross-site"}, SCRIPT | BASIC])
def test_cross_site_changes_are_rejected_without_authentication(headers: dict[str, str]) -> None:
    assert not allowed(headers, "GET")
    assert not allowed(headers, "POST")


def test_cross_site_requests_are_detected_without_sec_fetch_headers() -> None:
    assert not allowed(IMAGE, "GET")
    assert not allowed(SCRIPT_TAG, "GET")
    assert not allowed(SCRIPT_TAG | BASIC, "GET", login_required=True)
    assert not allowed(IMAGE | {"Referer": "http://page.example/"}, "GET")
    assert not allowed({**MOZILLA, "Accept": "text/html,*/*", "Origin": "http://page.example"})
    assert not allowed({**MOZILLA, "Origin": "null"})


def test_cross_site_changes_require_explicit_credentials() -> None:
    assert allowed(SCRIPT | BASIC, login_required=True)
    assert not allowed(SHOWN | BASIC, login_required=True)
    assert not allowed(FORM | BASIC, login_required=True)
    assert allowed(FORM, login_required=True, has_credentials=True)
    assert not allowed(FORM, has_credentials=True)


def test_web_ui_is_recognized_when_proxy_rewrites_host() -> None:
    proxied = {**MOZILLA, "Host": "127.0.0.1:8088", "Origin": "http://db.lan"}
    assert not allowed(proxied, local=LOOPBACK)
    assert allowed(proxied | {PAGE_HEADER: "1"}, local=LOOPBACK)
    rebound = {**MOZILLA, "Host": "other.example:8088", "Origin": "http://other.example:8088", PAGE_HEADER: "1"}
    assert not allowed(rebound, local=LOOPBACK)


def test_cross_site_writes_are_allowed_if_preflighted() -> None:
    assert not allowed(SCRIPT, adds=True)
    assert not allowed(SHOWN | {"Content-Type": "text/plain;charset=UTF-8"}, adds=True)
    assert not allowed(FORM | {"Content-Type": "text/plain"}, adds=True)
    assert allowed(SCRIPT | BASIC, adds=True)
    assert allowed(SCRIPT | {"Content-Type": "application/octet-stream"}, adds=True)
    assert allowed({**MOZILLA, "Origin": "http://page.example"}, adds=True)


def test_dns_rebinding_to_loopback_is_treated_as_cross_site() -> None:
    page = {**MOZILLA, "Host": "page.example:8088", "Origin": "http://page.example:8088"}
    assert not allowed(page, local=LOOPBACK)
    assert not allowed(page, local=LOOPBACK, adds=True)
    assert not allowed(page | {"Sec-Fetch-Site": "same-origin", "X-Forwarded-For": "x"}, local=LOOPBACK)
    behind_a_proxy = {**MOZILLA, "Host": "page.example", "Origin": "http://page.example"}
    assert allowed(behind_a_proxy, local=LOOPBACK)
    assert not allowed(behind_a_proxy, local=LocalAddress("127.0.0.1", 80))
    assert allowed(page | {"Host": "page.example:9000", "X-Forwarded-For": "x"}, local=LOOPBACK)
    for host in ("localhost:8088", "127.0.0.1:8088", "[::1]:8088", "db:8088"):
        assert allowed({**MOZILLA, "Host": host, "Origin": f"http://{host}"}, local=LOOPBACK)
    assert allowed({"Host": "db.example:8088", "User-Agent": "curl/7.88.1"}, local=LOOPBACK)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("SELECT v FROM m; SHOW DATABASES; EXPLAIN SELECT v FROM m", False),
        ("SHOW TAG VALUES WITH KEY = a", False),
        ("SHOW DATABASES; DROP DATABASE d", True),
        ("SELECT v INTO n FROM m", True),
        ("DELETE FROM m", True),
        ("KILL QUERY 3", True),
        ("SET PASSWORD FOR a = 'b'", True),
    ],
)
def test_modifying_statements_are_detected(text: str, expected: bool) -> None:
    assert changes(parse(text)) is expected
