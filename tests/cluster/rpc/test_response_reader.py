"""Parsing of peer responses that arrive in arbitrary fragments, and rejection of malformed responses."""

from __future__ import annotations

import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.cluster.rpc.response_reader import (
    NO_CONTENT,
    MalformedResponse,
    PeerResponse,
    ResponseReader,
    ResponseTooLarge,
)


def plain(body: bytes) -> bytes:
    return b"HTTP/1.1 200 OK\r\ncontent-type: a/b; c=d\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body)


def chunked(parts: list[bytes]) -> bytes:
    chunks = b"".join(b"%x\r\n%b\r\n" % (len(part), part) for part in parts if part)
    return b"HTTP/1.1 503 Service Unavailable\r\nTransfer-Encoding: chunked\r\n\r\n" + chunks + b"0\r\n\r\n"


def read(data: bytes, cuts: list[int], max_bytes: int = 1000) -> PeerResponse:
    """Feed the data to a reader in fragments. Only the last fragment may complete the response."""
    reader, found = ResponseReader(max_bytes), None
    bounds = sorted({0, len(data), *(cut % len(data) for cut in cuts)})
    for start, stop in itertools.pairwise(bounds):
        assert found is None
        found = reader.feed(data[start:stop])
    assert found is not None
    return found


@given(st.lists(st.binary(max_size=40), max_size=5), st.lists(st.integers(0, 10_000), max_size=8))
def test_fragmentation_does_not_affect_response(parts: list[bytes], cuts: list[int]) -> None:
    body = b"".join(parts)
    assert read(plain(body), cuts) == PeerResponse(200, "a/b", body, keeps_open=True)
    usual = plain(body).replace(b"content-type: a/b; c=d", b"Content-Type: a/b")
    assert read(usual, cuts) == read(usual, []) == PeerResponse(200, "a/b", body, keeps_open=True)
    assert read(NO_CONTENT, cuts) == read(NO_CONTENT, [1]) == PeerResponse(204, "", b"", keeps_open=True)
    assert read(chunked(parts), cuts) == PeerResponse(503, "", body, keeps_open=True)


def test_response_without_body() -> None:
    assert read(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n", []) == PeerResponse(
        204, "", b"", keeps_open=False
    )


@pytest.mark.parametrize(
    "data",
    [
        b"HTTP/1.1 yes\r\n\r\n",
        b"SSH-2.0-x\r\n\r\n",
        b"x" * 20_000,
        b"HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nab",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nxyz\r\n",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n" + b"1" * 300,
    ],
)
def test_malformed_response_is_rejected(data: bytes) -> None:
    with pytest.raises(MalformedResponse):
        ResponseReader(1000).feed(data)


@pytest.mark.parametrize("data", [plain(b"x" * 11), chunked([b"x" * 6, b"y" * 5])])
def test_oversized_body_is_rejected(data: bytes) -> None:
    with pytest.raises(ResponseTooLarge):
        ResponseReader(10).feed(data)
