"""Client behaviour when a node is down, unavailable or disconnects, tested with prepared responses."""

from __future__ import annotations

import asyncio

import dsdb
import pyarrow as pa
import pytest

from tests.client.peer import CHUNKED, chunk, peers, whole

NO_ANSWER = b""
TABLE = pa.table({"n": [1, 2, 3]})
BUSY = whole(b'{"error":"no leader","code":"no_leader"}', "503 Service Unavailable")
STORED = b"HTTP/1.1 204 No Content\r\n\r\n"


def stream() -> bytes:
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, TABLE.schema) as writer:
        writer.write_table(TABLE)
    return sink.getvalue().to_pybytes()


ROWS = whole(stream())


@pytest.mark.parametrize("failure", [NO_ANSWER, BUSY])
def test_client_fails_over_and_keeps_using_next_node(failure: bytes) -> None:
    with peers((failure,), (ROWS, ROWS)) as (bad, good), dsdb.connect(bad.address, good.address, database="d") as db:
        assert [db.sql("FROM t").arrow() for _ in range(2)] == [TABLE, TABLE]
        assert (len(bad.requests), good.connections) == (1, 1)


def test_change_with_unknown_outcome_is_not_retried() -> None:
    with peers((NO_ANSWER,), ()) as (bad, other), dsdb.connect(bad.address, other.address, database="d") as db:
        with pytest.raises(dsdb.ConnectionFailed, match="lost before a response arrived"):
            db.influxql("DROP MEASUREMENT t")
        assert other.requests == []


def test_write_is_retried_until_stored() -> None:
    with peers((BUSY, NO_ANSWER, STORED)) as (peer,), dsdb.connect(peer.address, database="d") as db:
        db.write({"v": 1}, "m")
        assert len(peer.requests) == 3
        assert len(set(peer.requests)) == 1


@pytest.mark.parametrize(
    "answer",
    [
        CHUNKED + chunk(stream()[:-8]),
        CHUNKED + chunk(stream()),
        CHUNKED + chunk(stream()[:-8]) + chunk(b""),
        CHUNKED + chunk(stream()[:-20]) + chunk(b""),
        whole(stream()[:-8]),
    ],
    ids=["within", "before the end of HTTP", "without the end of Arrow", "within a batch", "small"],
)
def test_truncated_response_is_an_error(answer: bytes) -> None:
    with (
        peers((answer,)) as (peer,),
        dsdb.connect(peer.address, database="d") as db,
        pytest.raises(dsdb.ConnectionFailed, match="was interrupted"),
    ):
        db.sql("FROM t").arrow()


def test_cancelled_call_and_discarded_result_close_connections() -> None:
    async def ask(address: str) -> None:
        async with dsdb.connect_async(address, database="d") as db:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(db.sql("FROM t"), 0.1)

    with peers((), (CHUNKED + chunk(stream()) + chunk(b""),)) as (waiting, big):
        asyncio.run(ask(waiting.address))
        assert waiting.left.wait(20)
        db = dsdb.connect(big.address, database="d")
        db.sql("FROM t")
        assert big.left.wait(20)


def test_unreachable_node_raises_connection_failed() -> None:
    with peers(()) as (peer,):
        peer.close()
        with pytest.raises(dsdb.ConnectionFailed, match=f"{peer.address} is unreachable: Connection refused"):
            dsdb.connect(peer.address, database="d").write({"v": 1}, "m")
