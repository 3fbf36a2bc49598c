"""Result rows that a client can fetch incrementally, and the memory limit for unread rows."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Any

import pyarrow as pa

from dsdbd.errors import DSDBError, Overloaded
from dsdbd.pgsql.sqlstate import PgsqlError, SqlState
from dsdbd.sql.interface import SqlResult

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Sequence

_OPEN_SCALES = {b"scales": b"open"}


class RowMemory:
    """Limits the total memory used by the unread rows of all open cursors on a node.

    When the limit is reached, a cursor is evicted from the session that uses the most memory. A client that stops
    reading therefore cannot starve other clients.
    """

    def __init__(self, limit_bytes: int) -> None:
        self._limit_bytes = limit_bytes
        self.total_bytes = 0
        self._sessions: dict[object, dict[RowStream, int]] = {}

    def reserve(self, session: object, stream: RowStream, size_bytes: int) -> None:
        """Account for additional buffered rows of a result stream.

        If the node's memory limit is exceeded, evict a cursor from the session that uses the most memory, or raise
        Overloaded if that session is ``session`` itself.
        """
        streams = self._sessions.setdefault(session, {})
        streams[stream] = streams.get(stream, 0) + size_bytes
        self.total_bytes += size_bytes
        while self.total_bytes > self._limit_bytes:
            error = Overloaded(
                f"the rows of open cursors exceed this node's limit of {self._limit_bytes >> 20} MB, and this session "
                "uses the most: close a cursor, or read its rows before you run another statement"
            )
            largest = max(self._sessions.values(), key=lambda sizes: sum(sizes.values()))
            if largest is streams:
                raise error
            max(largest, key=largest.__getitem__).fail(error)

    def release(self, session: object, stream: RowStream) -> None:
        """Release all memory reserved for the buffered rows of a result stream."""
        streams = self._sessions.get(session, {})
        self.total_bytes -= streams.pop(stream, 0)
        if not streams:
            self._sessions.pop(session, None)


class RowStream:
    """The result rows of a statement, which a client can fetch in batches of a requested size.

    While ``runs`` is true, the statement counts against the SQL engine's limit on concurrent statements. Buffered rows
    are charged to ``session`` in the node-wide budget ``memory``. ``verify`` raises an error if the user may no longer
    read the rows.
    """

    def __init__(self, answer: SqlResult, memory: RowMemory, session: object, verify: Callable[[], None]) -> None:
        self.schema = answer.schema
        self.runs = True
        self._result = answer
        self._batches = answer.__aiter__()
        self._ready: deque[Any] = deque()
        self._memory = memory
        self._session = session
        self._verify = verify
        self._failure: DSDBError | None = None
        """The error with which the statement failed while the client was not reading, or None."""

    async def next(self, max_rows: int | None) -> Any:
        """Return the next batch, or None after the last row. Raises DSDBError."""
        if not self._ready and not await self._read():
            return None
        self._verify()
        batch = self._ready.popleft()
        if max_rows is not None and batch.num_rows > max_rows:
            self._ready.appendleft(batch.slice(max_rows))
            return batch.slice(0, max_rows)
        return batch

    async def _read(self) -> bool:
        """Read one more batch from the engine. After the last batch, close the statement and return False."""
        batch = await anext(self._batches, None) if self.runs and self._failure is None else None
        if batch is not None and self._failure is None:
            self._ready.append(batch)
            return True
        if not self._ready:
            self._memory.release(self._session, self)
        await self._end()
        if self._failure is not None:
            raise self._failure
        return False

    async def buffer_remaining(self) -> None:
        """Buffer the remaining rows, so that the statement finishes. Raises Overloaded if they exceed the limit."""
        try:
            self._memory.reserve(self._session, self, sum(batch.nbytes for batch in self._ready))
            while await self._read():
                self._memory.reserve(self._session, self, self._ready[-1].nbytes)
        except DSDBError as error:
            self.fail(error)
            await self._end()
            raise

    def fail(self, error: DSDBError) -> None:
        """Discard the rows in memory. The next read raises ``error``."""
        self._failure = error
        self._discard()

    def _discard(self) -> None:
        self._ready.clear()
        self._memory.release(self._session, self)

    async def close(self) -> None:
        """Close the statement and discard its buffered rows."""
        self._discard()
        await self._end()

    async def _end(self) -> None:
        self.runs = False
        await self._result.close()


def cast_to_described(batch: Any, described: Any) -> list[pa.Array]:
    """Return the columns of a record batch, cast to the result types that the client was told in advance.

    Those types were sent in response to Describe, before the parameters were bound.
    """
    if batch.schema.types == described.types:
        return list(batch.columns)
    try:
        cast = _cast_keeping_scale if has_open_scales(described) else pa.Array.cast
        return [cast(column, kind) for column, kind in zip(batch.columns, described.types, strict=True)]
    except (pa.ArrowInvalid, pa.ArrowNotImplementedError) as error:
        raise columns_changed() from error


def with_open_scales(schema: Any) -> Any:
    """Return a copy of a result schema that marks its numeric columns as having no fixed scale.

    The scale can depend on parameter values, which are unknown when a statement is described.
    """
    return schema.with_metadata(_OPEN_SCALES)


def has_open_scales(schema: Any) -> bool:
    """Return True if a result schema marks its numeric columns as having no fixed scale.

    ``with_open_scales`` sets this mark. Without it, clients such as JDBC round numeric values to the scale in the row
    description.
    """
    return bool(schema.metadata == _OPEN_SCALES)


def _cast_keeping_scale(column: pa.Array, kind: Any) -> pa.Array:
    if not pa.types.is_decimal(kind):
        return column.cast(kind)
    if pa.types.is_floating(column.type):
        return column.cast(pa.string()).cast(pa.decimal128(38, 22))
    return column if pa.types.is_decimal(column.type) else column.cast(pa.decimal128(38))


def columns_changed() -> PgsqlError:
    """Return PostgreSQL's error for a changed result type, which makes drivers prepare the statement again."""
    message, routine = "cached plan must not change result type", "RevalidateCachedQuery"
    return PgsqlError(SqlState.NOT_SUPPORTED, message, routine=routine)


def text_batch(names: Sequence[str], rows: Sequence[Sequence[str]]) -> Any:
    """Return an Arrow record batch whose columns are all strings."""
    columns = [pa.array([row[place] for row in rows], pa.string()) for place in range(len(names))]
    return pa.record_batch(columns, list(names))


def single_batch_result(batch: Any) -> SqlResult:
    """Return a SQL result that consists of one Arrow record batch."""

    async def batches() -> AsyncGenerator[Any, None]:
        if batch.num_rows:
            yield batch

    async def end() -> None:
        pass

    return SqlResult(batch.schema, batches(), end)
