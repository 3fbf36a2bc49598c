"""Adds SQL statements to the query statistics."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from dsdbd.sql.interface import SqlResult

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable

    from dsdbd.query_tracking.query_stats import Call


async def counted(call: Call, starting: Awaitable[SqlResult]) -> SqlResult:
    """Wait for a statement to start, and return a result that ends ``call`` when it is closed.

    The time between fetches does not count, because a client can leave a cursor open for hours.
    """
    try:
        result = await starting
    except BaseException:
        call.end_statement(failed=True)
        raise
    now_s = call.stats.now_s
    busy_s, failed = now_s() - call.started_s, False

    async def fetch() -> Any:
        nonlocal busy_s, failed
        began_s = now_s()
        try:
            return await anext(aiter(result), None)
        except BaseException:
            failed = True
            raise
        finally:
            busy_s += now_s() - began_s

    async def batches() -> AsyncGenerator[Any, None]:
        while (batch := await fetch()) is not None:
            yield batch

    async def end() -> None:
        if not call.ended:
            call.end_statement(failed=failed, duration_s=busy_s)
        await result.close()

    return SqlResult(result.schema, batches(), end, result.warning, is_partial=result.is_partial)
