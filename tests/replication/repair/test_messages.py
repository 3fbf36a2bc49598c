"""The row stream between two nodes: arbitrary fragmentation, truncation and invalid data."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.cluster.rpc.client import ErrorBody
from dsdbd.cluster.rpc.message_codec import decode_request, decode_response, encode
from dsdbd.errors import DiskFull, RequestError, ShardUnavailable
from dsdbd.replication.repair.messages import CompleteRequest, DigestsRequest, SummariesResponse, decode_digest_request
from dsdbd.replication.repair.puller import frames

if TYPE_CHECKING:
    from collections.abc import AsyncIterator


def framed(kind: int, body: bytes) -> bytes:
    return bytes([kind]) + len(body).to_bytes(4, "little") + body


async def _pieces(data: bytes, sizes: list[int]) -> AsyncIterator[bytes]:
    at = 0
    for size in sizes:
        yield data[at : at + size]
        at += size
    yield data[at:]


def read(data: bytes, sizes: list[int]) -> list[bytes]:
    async def run() -> list[bytes]:
        return [body async for body in frames(_pieces(data, sizes), "peer:1")]

    return asyncio.run(run())


@given(st.lists(st.binary(max_size=40), max_size=6), st.lists(st.integers(0, 30), max_size=12), st.integers(0, 3))
def test_frames_are_reassembled_from_any_fragmentation(bodies: list[bytes], sizes: list[int], signs: int) -> None:
    data = b"".join(bytes(signs) + framed(1, body) for body in bodies) + bytes(signs) + b"\x02"
    assert read(data, sizes) == bodies


@given(st.lists(st.binary(max_size=40), min_size=1, max_size=4), st.data())
def test_truncated_stream_is_an_error(bodies: list[bytes], data: st.DataObject) -> None:
    whole = b"".join(framed(1, body) for body in bodies)
    cut = data.draw(st.integers(0, len(whole)))
    with pytest.raises(ShardUnavailable, match=r"^the stream of rows from peer:1 ended unexpectedly$"):
        read(whole[:cut], [])


def test_error_frame_raises_peer_error() -> None:
    data = framed(1, b"rows") + framed(3, msgspec.json.encode(ErrorBody("full", "disk_full")))
    with pytest.raises(DiskFull, match=r"^full$"):
        read(data, [3, 4])
    with pytest.raises(ShardUnavailable, match="invalid repair frame"):
        read(b"\x09" + bytes(10), [])
    with pytest.raises(ShardUnavailable, match="invalid repair frame"):
        read(b"\x01\xff\xff\xff\xff", [])


def test_invalid_requests_and_responses_are_rejected() -> None:
    asked = CompleteRequest(5, [1, 2], ["cpu"], 0, 9)
    assert decode_request(encode(asked), CompleteRequest) == asked
    with pytest.raises(RequestError, match="run the same version on all nodes"):
        decode_request(b"\xc1", CompleteRequest)
    with pytest.raises(RequestError, match="cannot compare digests of format 2"):
        decode_digest_request(encode(DigestsRequest(0, 1, {}, 0, format=2)), DigestsRequest)
    with pytest.raises(ShardUnavailable, match=r"^cannot decode the response from peer:1"):
        decode_response(b"", SummariesResponse, "peer:1")


def test_unknown_or_oversized_frame_is_rejected():
    async def read(header):
        async def pieces():
            yield header

        return [frame async for frame in frames(pieces(), "the owner")]

    for kind, size, error in ((9, 0, "invalid"), (1, 2**26 + 1, "invalid"), (1, 2**26, "ended unexpectedly")):
        with pytest.raises(ShardUnavailable, match=error):
            asyncio.run(read(bytes([kind]) + size.to_bytes(4, "little")))
