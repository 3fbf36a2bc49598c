"""The memory budget shared by open cursors."""

from __future__ import annotations

import asyncio

import pytest

from dsdbd.errors import Overloaded
from dsdbd.pgsql.row_stream import RowMemory, RowStream, single_batch_result, text_batch


def test_cursor_of_session_with_most_unread_rows_is_evicted() -> None:
    memory = RowMemory(10_000)

    async def cursor(session: str, size_bytes: int) -> RowStream:
        stream = RowStream(single_batch_result(text_batch(["a"], [["x" * size_bytes]])), memory, session, lambda: None)
        await stream.buffer_remaining()
        return stream

    async def run() -> None:
        large, small = await cursor("idle", 3_500), [await cursor("idle", 3_000) for _ in range(2)]
        with pytest.raises(Overloaded):
            await cursor("idle", 1_000)
        for stream in (await cursor("active", 3_800), *small):
            assert (await stream.next(None)).num_rows == 1
        with pytest.raises(Overloaded):
            await large.next(None)

    asyncio.run(run())
