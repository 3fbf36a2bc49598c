"""The session, result and error types of the SQL engine's interface."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from types import TracebackType
from typing import Any, Literal, TypeAlias

import msgspec

from dsdbd.errors import RequestError

Dialect: TypeAlias = Literal["duckdb", "postgresql", "influxdb3"]


class SqlError(RequestError):
    """Raised if DuckDB rejects a statement or the statement fails during execution.

    ``kind`` is DuckDB's error type, such as ``Parser``, ``Binder``, ``Catalog`` or ``Conversion``, or a more specific
    type such as ``Unknown Column`` or ``Crash``; ``pgsql.sqlstate`` lists them. ``position`` is the 1-based character
    position of the error, or 0 if it is unknown.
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
    """The client state that affects how a SQL statement runs.

    ``may_read`` returns whether the user may read a database. ``database`` is the database in which unqualified table
    names are resolved, or empty if there is none. ``time_zone`` applies to timestamp strings without an offset and to
    day boundaries.

    ``shards`` restricts scans to the given shards, so that several clients can read disjoint parts of a large table; if
    it is empty, all shards are read. ``search_path`` lists the schemas in which unqualified table names are looked up;
    if it is empty, the default retention policy is used. ``dialect`` selects how the statement is interpreted.
    ``settings`` holds the PostgreSQL settings that differ from their defaults.
    """

    may_read: Callable[[str], bool]
    may_read_policy: Callable[[str, str], bool] | None = None
    """Returns whether the user may read one retention policy, as a token may without ``may_read``."""
    database: str = ""
    user: str | None = None
    is_admin: bool = True
    time_zone: str = "UTC"
    address: str = ""
    shards: frozenset[int] = frozenset()
    search_path: tuple[str, ...] = ()
    dialect: Dialect = "duckdb"
    settings: Mapping[str, str] = {}
    read_options: Mapping[str, str] = {}
    """The read options, in the form of the HTTP parameters (``READ_PARAMETERS``)."""
    parameter_types: tuple[str, ...] = ()
    """The PostgreSQL type that the client declared for each parameter of the statement, or an empty string."""
    transaction_start_us: int = 0
    """The start time of the transaction block, or 0 outside a transaction block.

    In the postgresql dialect, ``now()`` returns this time.
    """
    process_id: int = 0
    """The ID with which a PostgreSQL client cancels its statements; 0 for other clients."""

    def may_scan(self, database: str, policy: str) -> bool:
        """Return True if the user may read a retention policy."""
        return self.may_read(database) or bool(self.may_read_policy and self.may_read_policy(database, policy))


class Description(msgspec.Struct, frozen=True):
    """The parameter types and result columns of a statement, determined without running it.

    ``parameters`` holds the Arrow types of ``$1``, ``$2`` and so on. ``schema`` is the Arrow schema of the result.
    """

    parameters: tuple[Any, ...]
    schema: Any


class SqlResult:
    """The streaming result of a statement. Use it with ``async with``, which stops the statement on exit.

    ``schema`` is the Arrow schema of the rows. ``warning`` describes values that the result omits; it is usually empty.
    ``is_partial`` is true if unavailable shards were omitted.
    """

    def __init__(
        self,
        schema: Any,
        batches: AsyncGenerator[Any, None],
        end: Callable[[], Awaitable[None]],
        warning: str = "",
        *,
        is_partial: bool = False,
    ) -> None:
        self.schema = schema
        self.warning = warning
        self.is_partial = is_partial
        self._batches = batches
        self._end = end

    def __aiter__(self) -> AsyncGenerator[Any, None]:
        """Iterate over the Arrow record batches. Iteration raises SqlError, or the error of a failed scan."""
        return self._batches

    async def close(self) -> None:
        """Stop the statement if it is still running."""
        try:
            await self._batches.aclose()
        finally:
            await self._end()

    async def __aenter__(self) -> SqlResult:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()
