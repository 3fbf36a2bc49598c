"""The requests that the fast path recognizes, and their parameters."""

from __future__ import annotations

import base64
import random

import pytest
from yarl import URL

from dsdbd.auth.credentials import BearerToken, UserPassword
from dsdbd.coordinator.writes.consistency import Consistency
from dsdbd.http.api.writes.formats import Target
from dsdbd.http.fast_path import request_head
from dsdbd.http.server.request_params import normalize_params
from dsdbd.http.server.request_parser import read_head

HOST = "Host: x"
LENGTH = "Content-Length: 12"


def head(line: str, *lines: str) -> bytes:
    return ("\r\n".join((line, *lines)) + "\r\n\r\n").encode()


def parse_head(data: bytes) -> request_head.RequestHead | None:
    return request_head.parse_write(read_head(data))


def parse_query(data: bytes) -> request_head.QueryHead | None:
    found = read_head(data)
    return request_head.parse_query(found, data[found.size_bytes :])


def test_plain_write_request() -> None:
    found = parse_head(
        head(
            "POST /write?db=a%20b&rp=r&precision=ms&consistency=ALL&db=later HTTP/1.1",
            HOST,
            "content-LENGTH:  12",
            "User-Agent: u",
            "Content-Encoding: gzip",
            "X-Request-Id: abc",
            "Connection: Keep-Alive",
        )
        + b"m v=1"
    )
    assert found is not None
    assert found.line.target == Target("a b", "r", "ms", Consistency.ALL)
    headers = found.headers
    assert (headers.size_bytes, headers.packed, headers.request_id, headers.agent) == (12, True, "abc", "u")
    assert headers.referer == "-"


def test_prometheus_remote_write_request() -> None:
    line, kind = "POST /api/v1/prom/write?db=d HTTP/1.1", "Content-Type: application/x-protobuf"
    lines = [HOST, LENGTH, "Content-Encoding: snappy", kind]
    found = parse_head(head(line, *lines))
    assert found is not None
    assert (found.line.target, found.headers.remote_write) == (Target("d", "", "ns", None), 1)
    assert parse_head(head(line, *lines[:-1], f"{kind};proto=io.prometheus.write.v2.Request")).headers.remote_write == 2
    assert parse_head(head(line, *lines[:-1], f"{kind};proto=other")) is None
    assert parse_head(head(line, *lines[:2], kind)) is None
    assert parse_head(head("POST /write?db=d HTTP/1.1", *lines)) is None


@pytest.mark.parametrize(
    ("line", "lines"),
    [
        ("POST /write?db=d HTTP/1.0", [LENGTH]),
        ("POST /write HTTP/1.1", [LENGTH]),
        ("POST /write?rp=r HTTP/1.1", [LENGTH]),
        ("POST /write?db=d&precision=x HTTP/1.1", [LENGTH]),
        ("POST /write?db=d&consistency=x HTTP/1.1", [LENGTH]),
        ("POST /write?db=%ff HTTP/1.1", [LENGTH]),
        ("GET /write?db=d HTTP/1.1", [LENGTH]),
        ("POST /write?db=d HTTP/1.1", ["Transfer-Encoding: chunked"]),
        ("POST /write?db=d HTTP/1.1", [LENGTH, "Expect: 100-continue"]),
        ("POST /write?db=d HTTP/1.1", [LENGTH, "Connection: close"]),
        ("POST /write?db=d HTTP/1.1", [LENGTH, "Origin: http://x"]),
        ("POST /write?db=d HTTP/1.1", [LENGTH, "Content-Encoding: br"]),
        ("POST /write?db=d&pretty=true HTTP/1.1", [LENGTH]),
        ("POST /write?db=d HTTP/1.1", [LENGTH, "Accept: application/csv"]),
        ("POST /query?q=SELECT+v+FROM+m HTTP/1.1", [LENGTH]),
        ("GET /query?db=d&q=SELECT+v+FROM+m HTTP/1.1", []),
        ("GET /ping HTTP/1.1", []),
    ],
)
def test_other_requests_are_left_to_aiohttp(line: str, lines: list[str]) -> None:
    assert parse_head(head(line, HOST, *lines)) is None


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def test_credentials_are_extracted() -> None:
    head = "POST /write?db=d{} HTTP/1.1\r\nContent-Length: 1\r\n{}\r\n"
    for parameters, line, wanted, user in (
        ("", "", None, ""),
        ("&u=ann&p=x", "", UserPassword("ann", "x"), "ann"),
        ("", f"Authorization: Basic {encoded('bob:y')}\r\n", UserPassword("bob", "y"), "bob"),
        ("", "authorization: Bearer a.b.c\r\n", BearerToken("a.b.c"), ""),
        ("", "Authorization: Basic %%%\r\n", None, ""),
    ):
        found = parse_head(head.format(parameters, line).encode())
        assert found is not None
        assert (found.credentials, found.user) == (wanted, user)


@pytest.mark.slow
def test_query_parameters_match_aiohttp() -> None:
    choice, accepted = random.Random(33), 0
    pieces = [
        *"qdbM=&+;/?'*{\\",
        "%20",
        "%2B",
        "%26",
        "%3d",
        "%5C",
        "%5Cn",
        "%25",
        "%C3%BC",
        "%EF%BF%BD",
        "%00",
        "%ff",
        "%",
        "4",
    ]
    for _ in range(5000):
        names = choice.choices(["q=", "db=", "epoch=", "Epoch=", "match%5B%5D=", "a%3D=", ""], k=choice.randrange(1, 4))
        query = "&".join(name + "".join(choice.choices(pieces, k=choice.randrange(5))) for name in names)
        found = parse_query(head(f"GET /query?{query} HTTP/1.1", HOST))
        if found is not None:
            accepted += 1
            assert found.form == normalize_params(URL(f"/query?{query}", encoded=True).query), query
    assert accepted > 500


def test_form_encoded_query() -> None:
    form = "Content-Type: application/x-www-form-urlencoded"
    request = head("POST /query?db=d HTTP/1.1", HOST, LENGTH, form) + b"q=SHOW+USERS"
    found = parse_query(request + b"GET /next")
    assert found is not None
    assert found.form == {"db": "d", "q": "SHOW USERS"}
    for other in (
        request[:-1],
        request.replace(b"POST", b"GET"),
        request.replace(b"?db=", b"?q="),
        request.replace(b"x-www-form-urlencoded", b"json"),
        request.replace(b"urlencoded", b"urlencoded; charset=latin-1"),
        request.replace(b"SHOW+", b"SHOW\\"),
        request.replace(b"HTTP/1.1", b"HTTP/1.0"),
        request.replace(b"Host", b"Origin"),
    ):
        assert parse_query(other) is None, other
