"""What a client says of its SQL statements, and what it gets."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from types import TracebackType
from typing import Any, Literal, TypeAlias

import msgspec

from dsdbd.errors import RequestError

Dialect: TypeAlias = Literal["duckdb", "postgresql"]


class SqlError(RequestError):
    """A statement that DuckDB refuses, or that fails while it runs.

    ``kind``: DuckDB's word for it, such as ``Parser``, ``Binder``, ``Catalog`` or ``Conversion``; or ``Crash``,
    ``Too Large`` or ``Too Deep``. ``position``: the character that the error refers to, from 1; 0 if it is unknown.
    """

    code = "sql_error"

    def __init__(self, message: str, kind: str = "", position: int = 0) -> None:
        super().__init__(message)
        self.kind = kind
        self.position = position


def memory_limit_error(share_bytes: int) -> SqlError:
    """Return the error for a statement that has exceeded its share of ``[sql] max-memory``."""
    return SqlError(
        f"the statement needs more than its share of [sql] max-memory ({share_bytes >> 20} MB); "
        "read a shorter time range or fewer columns, or raise the limit",
        "Out of Memory",
    )


class SqlSession(msgspec.Struct, frozen=True, kw_only=True):
    """A client as far as its statements depend on it.

    ``database``: whose measurements are tables without a further name; empty for none. ``time_zone``: for texts without
    an offset, and for days. ``may_read``: whether the user may read a database. ``shards``: the only ones that
    measurements are read from; none for all. So several clients share a big table without a row twice.

    ``search_path``: the schemas in which a table name without a schema is looked up, in order; empty for the default
    retention policy. ``dialect``: how the statement is interpreted. ``settings``: the PostgreSQL settings of the
    session that differ from their defaults.
    """

    may_read: Callable[[str], bool]
    database: str = ""
    user: str | None = None
    is_admin: bool = True
    time_zone: str = "UTC"
    address: str = ""
    shards: frozenset[int] = frozenset()
    search_path: tuple[str, ...] = ()
    dialect: Dialect = "duckdb"
    settings: Mapping[str, str] = {}
    parameter_types: tuple[str, ...] = ()
    """The PostgreSQL type that the client declared for each parameter of the statement, or an empty string."""
    transaction_start_us: int = 0
    """The start of the transaction block, which is ``now()`` in the postgresql dialect; 0 outside of a block."""
    process_id: int = 0
    """The ID with which a PostgreSQL client cancels its statements; 0 for other clients."""


class Description(msgspec.Struct, frozen=True):
    """A statement before it runs.

    ``parameters``: the Arrow types of ``$1``, ``$2`` and so on. ``schema``: the Arrow schema of its rows.
    """

    parameters: tuple[Any, ...]
    schema: Any


class SqlAnswer:
    """The rows of a statement, made while they are read; use it with ``async with``, which ends the statement.

    ``schema``: their Arrow schema. ``warning`` describes values that the result omits; it is usually empty.
    """

    def __init__(
        self, schema: Any, batches: AsyncGenerator[Any, None], end: Callable[[], Awaitable[None]], warning: str = ""
    ) -> None:
        self.schema = schema
        self.warning = warning
        self._batches = batches
        self._end = end

    def __aiter__(self) -> AsyncGenerator[Any, None]:
        """Arrow record batches. Raises SqlError and what a read raises."""
        return self._batches

    async def close(self) -> None:
        """End the statement if it still runs."""
        try:
            await self._batches.aclose()
        finally:
            await self._end()

    async def __aenter__(self) -> SqlAnswer:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()
