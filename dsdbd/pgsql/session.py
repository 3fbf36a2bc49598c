"""Handles the messages of an authenticated client in the simple and extended query protocols.

In the simple protocol, one message contains the SQL text, and the client receives the complete results. In the extended
protocol, separate messages prepare, bind, describe and execute a statement. After an error in the extended protocol,
messages are discarded until the client sends Sync.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, TypeVar

import msgspec
import structlog

from dsdbd.errors import DSDBError
from dsdbd.limits import MAX_QUERY_CHARS
from dsdbd.pgsql.access import LoginExpired
from dsdbd.pgsql.messages import client, server
from dsdbd.pgsql.messages.reader import ProtocolViolation
from dsdbd.pgsql.named_objects import NamedObjects
from dsdbd.pgsql.result_encoders import row_description
from dsdbd.pgsql.row_sender import send_rows
from dsdbd.pgsql.row_stream import with_open_scales
from dsdbd.pgsql.sqlstate import PgsqlError, SqlState, pgsql_error
from dsdbd.pgsql.statement_runner import IDLE, DescribedSchema, Portal
from dsdbd.pgsql.statements import commands, parse
from dsdbd.pgsql.values.parameters import decode
from dsdbd.pgsql.values.types import type_of_oid
from dsdbd.sql.catalog.types import postgres_type
from dsdbd.sql.literals.timestamps import Context

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Iterator, Sequence

    from dsdbd.pgsql.link import ClientLink
    from dsdbd.pgsql.statement_runner import StatementRunner
    from dsdbd.pgsql.statements.commands import Command, Query
    from dsdbd.sql.interface import Description

log = structlog.get_logger("pgsql")
_Result = TypeVar("_Result")
_INLINE_CHARS = 2_000
"""The maximum length of a statement or parameter list that is parsed on the event loop (about 2 ms)."""
_LARGE_CHARS = 64 << 10
_LARGE_PARSER = ThreadPoolExecutor(1, thread_name_prefix="dsdb-pgsql")
"""A dedicated thread for parsing large input, which can take seconds and must not block the node's shared threads."""
_UNKNOWN = (0, 705)
"""The type OIDs with which a client asks the server to infer a parameter's type."""


class Prepared(msgspec.Struct):
    """A prepared statement. ``types`` holds the parameter type OIDs that the client specified."""

    command: Command | None
    types: Sequence[int]
    description: Description | None = None
    told: DescribedSchema = msgspec.field(default_factory=DescribedSchema)

    @property
    def declared(self) -> tuple[str, ...]:
        """The name of the type that the client declared for each parameter, or an empty string if it declared none."""
        return tuple("" if oid in _UNKNOWN else type_of_oid(oid).name for oid in self.types)


class Session:
    """Processes the protocol messages of one authenticated client."""

    def __init__(self, link: ClientLink, runner: StatementRunner, counters: dict[str, int]) -> None:
        self._link = link
        self._runner = runner
        self._counters = counters
        self._prepared: NamedObjects[Prepared] = NamedObjects(
            "prepared statement", SqlState.UNKNOWN_STATEMENT, SqlState.EXISTING_STATEMENT
        )
        runner.forget_statements = self._deallocate
        runner.add_statement = self._add_statement
        self._skip_until_sync = False
        """Whether messages are being discarded until the next Sync."""
        self._limit: asyncio.Timeout | None = None
        """The ``asyncio`` timeout of the running statement.

        A cancel request stops the statement by expiring it early.
        """
        self._is_cancelled = False
        self._handlers: dict[bytes, Callable[[bytes], Coroutine[Any, Any, None]]] = {
            b"Q": self._simple_query,
            b"P": self._parse,
            b"B": self._bind,
            b"D": self._describe,
            b"E": self._execute,
            b"C": self._close,
            b"S": self._sync,
            b"H": self._flush,
            b"F": self._call_function,
        }

    def cancel(self) -> None:
        """Cancel the running statement, if there is one."""
        if self._limit is not None:
            self._is_cancelled = True
            with contextlib.suppress(RuntimeError):  # the timeout is already expiring
                self._limit.reschedule(asyncio.get_running_loop().time())

    async def run(self) -> None:
        """Process messages until the client disconnects. Raises ClientGone or ProtocolViolation."""
        try:
            while True:
                message_type, content = await self._link.message()
                if message_type == b"X":
                    return
                if message_type in b"dcf" or (self._skip_until_sync and message_type != b"S"):
                    continue  # also discards the remaining data of a rejected COPY FROM
                handler = self._handlers.get(message_type)
                if handler is None:
                    raise ProtocolViolation(f"invalid frontend message type {message_type[0]}")
                await handler(content)
                await self._link.drain()
        finally:
            await self._runner.close_portals(all_of_them=True)

    @contextlib.contextmanager
    def _reporting(self) -> Iterator[None]:
        """Report errors raised in the block to the client, except those that close the connection."""
        try:
            yield
        except (ProtocolViolation, LoginExpired):
            raise
        except DSDBError as error:
            self._fail(pgsql_error(error))
        except ConnectionError:
            raise
        except Exception:
            log.exception("internal error in a statement")
            self._fail(PgsqlError(SqlState.INTERNAL, "internal error; see the daemon log for details"))

    def _fail(self, error: PgsqlError) -> None:
        self._counters["errors"] += 1
        self._runner.fail()
        self._link.send(server.error(error))

    @contextlib.asynccontextmanager
    async def _limited(self) -> Any:
        """Run the block as a statement that a cancel request or ``statement_timeout`` can interrupt."""
        self._is_cancelled, start_ns = False, time.monotonic_ns()
        try:
            async with asyncio.timeout(self._runner.settings.statement_timeout_s) as self._limit:
                yield
        except TimeoutError:
            reason = "user request" if self._is_cancelled else "statement timeout"
            raise PgsqlError(SqlState.CANCELLED, f"canceling statement due to {reason}") from None
        finally:
            self._limit = None
            self._counters["statementDurationNs"] += time.monotonic_ns() - start_ns

    # --- simple query protocol

    async def _simple_query(self, content: bytes) -> None:
        with self._reporting():
            found = await _parsed(client.parse_text(content))
            if not found:
                self._link.send(server.EMPTY_QUERY)
            self._runner.is_implicit_block = len(found) > 1
            for command in found:
                await self._run_whole(command)
                await self._link.drain()
        await self._send_ready()

    async def _run_whole(self, command: Command) -> None:
        """Run a statement and send its complete result."""
        portal = await self._portal_of(command)
        self._counters["statements"] += 1
        async with self._limited():
            outcome = await self._runner.start(portal)
            rows = outcome.rows
            try:
                if rows is not None and outcome.copy is None:
                    self._link.send(row_description(rows.schema, ()))
                await self._send(portal, None)
            finally:
                if rows is not None and not isinstance(portal.command, commands.FetchRows):
                    await rows.close()

    async def _add_statement(self, command: commands.Prepare) -> None:
        prepared = Prepared(command.question, command.types)
        prepared.description = await self._runner.describe(command.question, prepared.declared)
        self._prepared.put(command.name, prepared, len(command.question.text))

    async def _portal_of(self, command: Command | None) -> Portal:
        """Return a portal (an executable statement) for a command without parameters.

        For an EXECUTE command, the portal runs the prepared statement that the command names.
        """
        if not isinstance(command, commands.Execute):
            return Portal(command)
        self._runner.verify(command)
        prepared = self._prepared.get(command.name)
        if not isinstance(prepared.command, commands.Query):
            raise PgsqlError(SqlState.NOT_SUPPORTED, "EXECUTE requires a prepared statement that is a query")
        types = await self._parameter_types(prepared)
        if len(types) != len(command.arguments):
            message = f'wrong number of parameters for prepared statement "{command.name}": expected {len(types)}'
            raise PgsqlError(SqlState.SYNTAX, message)
        texts = [None if text is None else text.encode() for text in command.arguments]
        parameters = await self._decoded(texts, types, [False] * len(types))
        return Portal(prepared.command, parameters, declared=prepared.declared)

    async def _send(self, portal: Portal, max_rows: int | None) -> None:
        """Send up to ``max_rows`` rows of a started statement, then CommandComplete or PortalSuspended."""
        assert portal.outcome is not None, "the statement has started"
        self._counters["rowsTx"] += await send_rows(self._link, portal, max_rows, self._runner.settings.time_zone)

    # --- extended query protocol

    async def _extended(self, step: Coroutine[Any, Any, None]) -> None:
        with self._reporting():
            self._skip_until_sync = True
            await step
            self._skip_until_sync = False
        if self._skip_until_sync:
            # The client may wait for the error before it sends Sync.
            await self._link.flush()

    async def _parse(self, content: bytes) -> None:
        await self._extended(self._prepare(client.parse_parse(content)))

    async def _prepare(self, message: client.Parse) -> None:
        found = await _parsed(message.text)
        if len(found) > 1:
            raise PgsqlError(SqlState.SYNTAX, "cannot insert multiple commands into a prepared statement")
        prepared = Prepared(found[0] if found else None, message.types)
        self._prepared.put(message.name, prepared, len(message.text))
        self._link.send(server.PARSED)

    async def _bind(self, content: bytes) -> None:
        await self._extended(self._bind_parameters(client.parse_bind(content), len(content)))

    async def _bind_parameters(self, message: client.Bind, size_bytes: int) -> None:
        prepared = self._prepared.get(message.statement)
        parameters: list[object] = []
        if message.parameters:
            types = await self._parameter_types(prepared, len(message.parameters))
            formats = client.binary_flags(message.parameter_formats, len(message.parameters))
            parameters = await self._decoded(message.parameters, types, formats)
        portal = Portal(prepared.command, parameters, message.result_formats, prepared.told, declared=prepared.declared)
        if isinstance(prepared.command, commands.Execute):
            size_bytes += sum(len(text or "") for text in prepared.command.arguments)
            portal = await self._portal_of(prepared.command)
            portal.formats, portal.told = message.result_formats, prepared.told
        if not message.portal:
            await self._runner.close_portal("")
        self._runner.add_portal(message.portal, portal, size_bytes)
        self._link.send(server.BOUND)

    async def _decoded(
        self, encoded: Sequence[bytes | None], types: Sequence[int], binary_flags: Sequence[bool]
    ) -> list[object]:
        context = Context(self._runner.settings.time_zone, self._runner.settings.get("DateStyle") or "")
        values = (
            decode(value, type_of_oid(oid), is_binary=is_binary, context=context)
            for value, oid, is_binary in zip(encoded, types, binary_flags, strict=True)
        )
        return await _without_blocking(lambda: list(values), sum(4 + len(value or b"") for value in encoded))

    async def _parameter_types(self, prepared: Prepared, count: int | None = None) -> list[int]:
        """Return the type OID of each parameter, as declared by the client or inferred from the statement.

        Raises PgsqlError if ``count`` is given and differs from the number of parameters.
        """
        types = list(prepared.types)
        question = _query_of(prepared.command)
        if question is not None and (count is None or len(types) < count or any(one in _UNKNOWN for one in types)):
            if prepared.description is None:
                async with self._limited():
                    prepared.description = await self._runner.describe(question, prepared.declared)
            expected = [postgres_type(arrow).oid for arrow in prepared.description.parameters]
            types += expected[len(types) :]
            types = [known if one in _UNKNOWN else one for one, known in zip(types, expected, strict=False)]
        if count is not None and len(types) != count:
            raise PgsqlError(
                SqlState.PROTOCOL_VIOLATION,
                f"bind message supplies {count} parameters, but the statement requires {len(types)}",
            )
        return types

    async def _describe(self, content: bytes) -> None:
        target = client.parse_target(content)
        await self._extended(
            self._describe_portal(target.name) if target.is_portal else self._describe_statement(target.name)
        )

    async def _describe_statement(self, name: str) -> None:
        prepared = self._prepared.get(name)
        prepared.description = None  # the privileges, the search path or the columns may have changed
        self._link.send(server.parameter_types(await self._parameter_types(prepared)))
        if isinstance(prepared.command, commands.Query):
            assert prepared.description is not None, "its parameters are known"
            schema = prepared.description.schema
            schema = prepared.told.schema = with_open_scales(schema) if prepared.description.parameters else schema
        elif isinstance(prepared.command, commands.Execute):
            portal = await self._portal_of(prepared.command)
            assert isinstance(portal.command, commands.Query), "EXECUTE runs only queries"
            async with self._limited():
                described = await self._runner.describe(portal.command, portal.declared)
            schema = prepared.told.schema = with_open_scales(described.schema)
        else:
            schema = await self._runner.schema_of(Portal(prepared.command))
        self._link.send(server.NO_ROWS if schema is None else row_description(schema, ()))

    async def _describe_portal(self, name: str) -> None:
        portal = self._runner.portals.get(name)
        async with self._limited():
            schema = portal.told.schema = await self._runner.schema_of(portal)
        self._link.send(server.NO_ROWS if schema is None else row_description(schema, portal.formats))

    async def _execute(self, content: bytes) -> None:
        message = client.parse_execute(content)
        await self._extended(self._execute_portal(message.portal, message.max_rows or None))

    async def _execute_portal(self, name: str, max_rows: int | None) -> None:
        portal = self._runner.portals.get(name)
        if portal.command is None:
            self._link.send(server.EMPTY_QUERY)
            return
        self._counters["statements"] += not portal.is_counted
        portal.is_counted = True
        async with self._limited():
            await self._runner.start(portal)
            await self._send(portal, max_rows)

    async def _close(self, content: bytes) -> None:
        target = client.parse_target(content)
        if target.is_portal:
            await self._runner.close_portal(target.name)
        else:
            self._prepared.pop(target.name)
        self._link.send(server.CLOSED)

    async def _sync(self, _: bytes) -> None:
        self._skip_until_sync = False
        if self._runner.transaction == IDLE:
            await self._runner.close_portals()
        await self._send_ready()

    async def _flush(self, _: bytes) -> None:
        await self._link.flush()

    async def _call_function(self, _: bytes) -> None:
        with self._reporting():
            raise PgsqlError(SqlState.NOT_SUPPORTED, "function calls are not supported: use SELECT")
        await self._send_ready()

    async def _send_ready(self) -> None:
        self._runner.finish()
        self._link.send(server.ready(self._runner.transaction))
        await self._link.flush()

    def _deallocate(self, name: str | None) -> None:
        """Deallocate a prepared statement, or all if ``name`` is None. Raises PgsqlError for an unknown name."""
        if name is not None:
            self._prepared.get(name)
        for one in self._prepared.names() if name is None else [name]:
            self._prepared.pop(one)


async def _parsed(text: str) -> list[Command]:
    if len(text) > MAX_QUERY_CHARS:
        raise PgsqlError(
            SqlState.TOO_LARGE,
            f"the statement is {len(text)} characters long, which exceeds the limit of {MAX_QUERY_CHARS}",
        )
    return await _without_blocking(lambda: parse(text), len(text))


async def _without_blocking(work: Callable[[], _Result], size: int) -> _Result:
    """Run the parsing function ``work``, in a thread unless the input ``size`` is small."""
    if size <= _INLINE_CHARS:
        return work()
    return await asyncio.get_running_loop().run_in_executor(_LARGE_PARSER if size > _LARGE_CHARS else None, work)


def _query_of(command: Command | None) -> Query | None:
    """Return the query that a command consists of or contains, or None if it has no query."""
    match command:
        case commands.Query():
            return command
        case commands.CopyOut(question) | commands.DeclareCursor(_, question) | commands.SetConfig(question):
            return question
    return None
