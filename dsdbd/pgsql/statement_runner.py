"""Runs the statements of one session. Queries go to the SQL engine; other commands are handled here."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any

import msgspec
import pyarrow as pa

from dsdbd.pgsql.access import StatementAccess
from dsdbd.pgsql.messages import server
from dsdbd.pgsql.named_objects import NamedObjects
from dsdbd.pgsql.row_stream import RowStream, single_batch_result, text_batch
from dsdbd.pgsql.sqlstate import READ_ONLY_HINT, PgsqlError, SqlState, pgsql_error
from dsdbd.pgsql.statements import commands
from dsdbd.sql.catalog.settings import canonical_name
from dsdbd.sql.interface import SqlError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping, Sequence

    from dsdbd.pgsql.access import Login
    from dsdbd.pgsql.query_gateway import QueryGateway
    from dsdbd.pgsql.row_stream import RowMemory
    from dsdbd.pgsql.session_settings import SessionSettings
    from dsdbd.pgsql.statements.commands import Command, Query
    from dsdbd.pgsql.values.copy import CopyFormat
    from dsdbd.sql.interface import Description

_ARGUMENTS = 3
IDLE, OPEN, FAILED = b"I", b"T", b"E"
"""The transaction status indicators of the ReadyForQuery message."""
_COUNTED = frozenset(("SELECT", "FETCH", "MOVE", "COPY"))


def result_schema(evaluated: Any, names: Sequence[str]) -> Any:
    """Return the result schema of a ``set_config`` query, with one text column for each ``set_config`` call."""
    kept = list(evaluated)[: -_ARGUMENTS * len(names)]
    return pa.schema([*kept, *(pa.field(name, pa.string()) for name in names)])


async def apply_calls(rows: RowStream, names: Sequence[str], set_config: Callable[[str, str | None, bool], str]) -> Any:
    """Apply the ``set_config`` calls of a SELECT to the session, and return the SELECT's result.

    ``rows`` supplies at most one row, whose last columns hold the evaluated arguments of the calls. Raises DSDBError.
    """
    schema = result_schema(rows.schema, names)
    try:
        row = await rows.next(1)
        if row is None:
            return pa.RecordBatch.from_pylist([], schema)
        if await rows.next(1) is not None:
            raise PgsqlError(SqlState.NOT_SUPPORTED, "a statement that calls set_config cannot return several rows")
    finally:
        await rows.close()
    columns = row.columns[: len(schema) - len(names)]
    for first in range(len(columns), row.num_columns, _ARGUMENTS):
        name, value, is_local = (row.column(first + index)[0].as_py() for index in range(_ARGUMENTS))
        if name is None:
            raise PgsqlError(SqlState.BAD_PARAMETER, "set_config requires a parameter name")
        columns.append(pa.array([set_config(name, value, bool(is_local))], pa.string()))
    return pa.record_batch(columns, schema=schema)


class Outcome(msgspec.Struct):
    """The command tag and result rows of a statement. ``left`` is the number of rows still to send, or None for all."""

    tag: str
    rows: RowStream | None = None
    left: int | None = None
    copy: CopyFormat | None = None

    def completed(self, count: int) -> str:
        """Return the tag for CommandComplete after ``count`` rows have been sent."""
        return f"{self.tag} {count}" if self.tag in _COUNTED else self.tag


class DescribedSchema(msgspec.Struct):
    """The result schema that was described to the client, or None if it has not been described."""

    schema: Any = None


class Portal(msgspec.Struct):
    """A PostgreSQL portal: a statement with bound parameters that is ready to run.

    ``command`` is None for an empty query string. ``formats`` holds the column format codes that the client requested.
    ``told`` is the result schema that was described to the client, and is shared by all portals of a prepared
    statement.
    """

    command: Command | None
    parameters: Sequence[object] = ()
    formats: Sequence[int] = ()
    told: DescribedSchema = msgspec.field(default_factory=DescribedSchema)
    outcome: Outcome | None = None
    is_held: bool = False
    """Whether the portal outlives its transaction (WITH HOLD)."""
    settings: Mapping[str, Any] | None = None
    """The session's settings when the portal was created.

    The portal's query runs later, but must not be affected by later changes.
    """
    declared: tuple[str, ...] = ()
    """The type that the client declared for each parameter, or an empty string."""
    is_counted: bool = False
    """Whether the statistics include the statement, whose rows a client may fetch with several messages."""
    depth: int = 0
    """The transaction nesting depth at which the portal was created, or 0 outside a transaction.

    Rolling back to this depth closes the portal.
    """


class StatementRunner:
    """Runs the statements of one session as the user ``login``.

    ``notify`` sends the client a message that is not part of a result.
    """

    def __init__(
        self,
        questions: QueryGateway,
        settings: SessionSettings,
        login: Login,
        notify: Callable[[bytes], None],
        row_memory: RowMemory,
    ) -> None:
        self._queries = questions
        self._login = login
        self._notify = notify
        self._row_memory = row_memory
        self.settings = settings
        self.transaction = IDLE
        self.process_id = 0
        self._transaction_start_us = 0
        self.is_implicit_block = False
        """Whether the current message has several statements, which form a transaction block without BEGIN."""
        self.portals: NamedObjects[Portal] = NamedObjects("portal", SqlState.UNKNOWN_CURSOR, SqlState.EXISTING_CURSOR)
        self.forget_statements: Callable[[str | None], None] = lambda _: None
        """A callback that deallocates the named prepared statement, or all prepared statements if called with None."""
        self.add_statement: Callable[[commands.Prepare], Awaitable[None]] | None = None
        """A callback that validates and stores the statement of a PREPARE command."""

    def verify(self, command: Command | None) -> None:
        """Raise PgsqlError if the login has expired, or if ``command`` is not allowed in a failed transaction."""
        self._login.verify()
        self.settings.is_admin = self._login.is_admin
        is_rollback = isinstance(command, commands.Savepoint) and command.tag == "ROLLBACK"
        if self.transaction == FAILED and not is_rollback and not isinstance(command, commands.End):
            raise PgsqlError(
                SqlState.FAILED_TRANSACTION,
                "current transaction is aborted, commands ignored until end of transaction block",
            )

    def fail(self) -> None:
        """Abort the transaction after an error."""
        self.settings.abort()
        if self.transaction == OPEN:
            self.transaction = FAILED

    def finish(self) -> None:
        """Commit an implicit transaction, and report changed settings. Call this before ReadyForQuery."""
        self.is_implicit_block = False
        if self.transaction == IDLE:
            self.settings.commit()
            self._transaction_start_us = 0
        for name, value in self.settings.take_reports().items():
            self._notify(server.setting(name, value))

    async def _access(self) -> StatementAccess:
        """Prepare to run a query, and return the object that checks the user's privileges for it.

        This first finishes the session's running statements by buffering their rows, and waits until the node's
        metadata is up to date.
        """
        await self._release_slots()
        await self._queries.catch_up()
        return StatementAccess(self._login)

    async def describe(self, query: Query, declared: tuple[str, ...] = ()) -> Description:
        """Return the parameter types and result columns of a query. Raises DSDBError."""
        session = msgspec.structs.replace(
            (await self._access()).session, parameter_types=declared, **self.settings.for_statement()
        )
        try:
            return await self._queries.describe(query.text, session)
        except SqlError as error:
            raise pgsql_error(error, query.offset) from error

    async def schema_of(self, portal: Portal) -> Any:
        """Return the schema of a statement's rows, or None if it returns no rows.

        If the statement is a query, this method starts running it.
        """
        match portal.command:
            case commands.Query():
                rows = (await self.start(portal)).rows
                return None if rows is None else rows.schema
            case commands.SetConfig(query, names):
                return result_schema((await self.describe(query)).schema, names)
            case commands.Show(name, query):
                if self._shown(name) is None:
                    return (await self.describe(query)).schema
                return pa.schema([(column, pa.string()) for column in self._columns(name)])
            case commands.FetchRows(name, _, False):
                return await self.schema_of(self.portals.get(name))
        return None

    async def start(self, portal: Portal) -> Outcome:
        """Run the statement of a portal, unless it has already started. Raises DSDBError."""
        assert portal.command is not None, "an empty statement does not run"
        self.verify(portal.command)
        if portal.outcome is None:
            self._transaction_start_us = self._transaction_start_us or time.time_ns() // 1000
            portal.outcome = await self._run(portal.command, portal)
        return portal.outcome

    async def _run(self, command: Command, portal: Portal) -> Outcome:
        match command:
            case commands.Query():
                tag = "EXPLAIN" if command.text[:7].upper() == "EXPLAIN" else "SELECT"
                return Outcome(tag, await self._run_query(command, portal))
            case commands.CopyOut(query, form):
                return Outcome("COPY", await self._run_query(query, portal), copy=form)
            case commands.SetConfig(query, names):
                batch = await apply_calls(await self._run_query(query, portal), names, self._set)
                return Outcome("SELECT", self._stream(batch))
            case commands.Show(name, query):
                rows = self._shown(name)
                if rows is None:
                    return Outcome("SHOW", await self._run_query(query, portal))
                return Outcome("SHOW", self._stream(text_batch(self._columns(name), rows)))
            case commands.DeclareCursor(name, query, is_held):
                if self.transaction == IDLE and not is_held:
                    raise _needs_transaction("DECLARE CURSOR")
                cursor = Portal(query, portal.parameters, is_held=is_held, declared=portal.declared)
                self.add_portal(name, cursor, len(query.text))
                return Outcome("DECLARE CURSOR")
            case commands.FetchRows(name, count, is_move):
                return await self._fetch(self.portals.get(name), count, is_move=is_move)
            case commands.CloseCursor(name):
                await self._close_cursor(name)
                return Outcome("CLOSE CURSOR" if name is not None else "CLOSE CURSOR ALL")
            case commands.Begin() | commands.End() | commands.Savepoint():
                return Outcome(await self._change_transaction(command))
            case commands.Unsupported(word, writes):
                if writes:
                    raise PgsqlError(SqlState.READ_ONLY, f"cannot execute {word}: SQL is read-only", READ_ONLY_HINT)
                raise PgsqlError(SqlState.NOT_SUPPORTED, f"{word} is not supported")
            case _:
                return Outcome(await self._change_session(command))

    async def _release_slots(self) -> None:
        """Buffer the remaining rows of this session's running statements, which frees their SQL worker processes.

        A session must not hold one worker while it waits for another, because that could deadlock.
        """
        for rows in self.running_rows():
            await rows.buffer_remaining()

    def add_portal(self, name: str, portal: Portal, size_bytes: int) -> None:
        """Store a portal together with a snapshot of the session's current settings. Raises PgsqlError."""
        portal.settings = self._session_fields()
        portal.depth = 0 if self.transaction == IDLE else self.settings.depth
        size_bytes += sum(len(name) + len(value) for name, value in portal.settings["settings"].items())
        self.portals.put(name, portal, size_bytes)

    def _session_fields(self) -> dict[str, Any]:
        """Return the settings and transaction state that the SQL engine needs, as arguments for ``SqlSession``."""
        is_block = self.transaction != IDLE or self.is_implicit_block
        start_us = self._transaction_start_us if is_block else 0
        return self.settings.for_statement() | {"transaction_start_us": start_us, "process_id": self.process_id}

    async def _run_query(self, query: Query, portal: Portal) -> RowStream:
        access = await self._access()
        session = msgspec.structs.replace(
            access.session, parameter_types=portal.declared, **(portal.settings or self._session_fields())
        )
        try:
            answer = await self._queries.run(query.text, session, portal.parameters)
        except SqlError as error:
            raise pgsql_error(error, query.offset) from error
        if answer.warning:
            self._warn(SqlState.WARNING, answer.warning)
        return RowStream(answer, self._row_memory, self, access.verify)

    def _stream(self, batch: Any) -> RowStream:
        return RowStream(single_batch_result(batch), self._row_memory, self, self._login.verify)

    async def _fetch(self, cursor: Portal, count: int | None, *, is_move: bool) -> Outcome:
        if cursor.outcome is None and not isinstance(cursor.command, commands.Query):
            raise PgsqlError(SqlState.NOT_SUPPORTED, "FETCH and MOVE require a cursor or portal that runs a query")
        rows = (await self.start(cursor)).rows
        if not is_move or rows is None:
            return Outcome("FETCH", rows, count)
        passed = 0
        while count is None or passed < count:
            batch = await rows.next(None if count is None else count - passed)
            if batch is None:
                break
            passed += batch.num_rows
        return Outcome(f"MOVE {passed}")

    async def _change_transaction(self, command: commands.Begin | commands.End | commands.Savepoint) -> str:
        """Run a transaction command. Transactions affect only settings and cursors."""
        match command:
            case commands.Begin():
                if self.transaction != IDLE:
                    self._warn(SqlState.IN_TRANSACTION, "there is already a transaction in progress")
                self.transaction = OPEN
                return "BEGIN"
            case commands.End(is_rollback, begins):
                if self.transaction == IDLE:
                    self._warn(SqlState.NO_TRANSACTION, "there is no transaction in progress")
                tag = "ROLLBACK" if is_rollback or self.transaction == FAILED else "COMMIT"
                if tag == "ROLLBACK":
                    self.settings.rollback()
                else:
                    self.settings.commit()
                self.transaction = OPEN if begins and self.transaction != IDLE else IDLE
                self._transaction_start_us = 0 if self.transaction == IDLE else time.time_ns() // 1000
                await self._leave_levels(1, is_rollback=tag == "ROLLBACK")
                await self.close_portals()
                return tag
            case commands.Savepoint(tag, name):
                if self.transaction == IDLE:
                    raise _needs_transaction(tag)
                if tag == "SAVEPOINT":
                    self.settings.savepoint(name)
                elif tag == "RELEASE":
                    self.settings.release(name)
                    await self._leave_levels(self.settings.depth + 1, is_rollback=False)
                else:
                    self.settings.rollback_to(name)
                    await self._leave_levels(self.settings.depth, is_rollback=True)
                self.transaction = OPEN
                return tag

    async def _leave_levels(self, depth: int, *, is_rollback: bool) -> None:
        """Update the open cursors when a savepoint at nesting level ``depth`` is rolled back or released.

        A rollback closes the cursors declared at that level or deeper. Otherwise they move to the enclosing level.
        """
        for name in self.portals.names():
            portal = self.portals.get(name)
            if portal.depth >= depth:
                portal.depth = depth - 1
                if is_rollback and isinstance(portal.command, commands.Query):
                    await self.close_portal(name)

    async def _change_session(self, command: Command) -> str:
        match command:
            case commands.Assignment(name, value, tag, is_local):
                if is_local and self.transaction == IDLE and not self.is_implicit_block:
                    self._warn(SqlState.NO_TRANSACTION, "SET LOCAL can only be used in transaction blocks")
                self._set(name, value, is_local)
                return tag
            case commands.ResetAll(forgets):
                self.settings.reset()
                if not forgets:
                    return "RESET"
                if self.transaction == IDLE:
                    # Connection pools send the next client's statement immediately afterwards, and an error in it must
                    # not undo the reset.
                    self.settings.commit()
                self.forget_statements(None)
                await self._close_cursor(None)
                return "DISCARD ALL"
            case commands.Prepare() if self.add_statement is not None:
                await self.add_statement(command)
                return "PREPARE"
            case commands.Deallocate(name):
                self.forget_statements(name)
                return "DEALLOCATE" if name is not None else "DEALLOCATE ALL"
            case commands.Ignored(tag):
                return tag
        raise AssertionError(command)

    def _shown(self, name: str) -> list[tuple[str, ...]] | None:
        """Return the rows for SHOW, or None if the setting does not exist."""
        if name == "all":
            return [(*setting, "") for setting in self.settings.all()]
        value = self.settings.get(name)
        return None if value is None else [(value,)]

    def _columns(self, name: str) -> Sequence[str]:
        if name == "all":
            return ("name", "setting", "description")
        return (canonical_name(name) if self.settings.get("dsdb.dialect") == "postgresql" else name,)

    def _set(self, name: str, value: str | None, is_local: bool) -> str:
        """Change a setting, and return its new value."""
        if not self.settings.set(name, value, is_local=is_local):
            self._warn(SqlState.UNKNOWN_SETTING, f'"{name}" has no effect in DSDB')
        return self.settings.get(name) or ""

    def _warn(self, state: SqlState, message: str) -> None:
        if (self.settings.get("client_min_messages") or "").lower() != "error":
            self._notify(server.notice(state, message))

    async def _close_cursor(self, name: str | None) -> None:
        if name is None:
            await self.close_portals(all_of_them=True)
        else:
            self.portals.get(name)
            await self.close_portal(name)

    def running_rows(self) -> list[RowStream]:
        """Return the row streams of the statements that are still running."""
        outcomes = (self.portals.get(name).outcome for name in self.portals.names())
        return [one.rows for one in outcomes if one is not None and one.rows is not None and one.rows.runs]

    async def close_portal(self, name: str) -> None:
        """Remove a portal and stop its statement."""
        portal = self.portals.pop(name)
        if portal is None or isinstance(portal.command, commands.FetchRows):
            return  # the rows of FETCH belong to its cursor
        if portal.outcome is not None and portal.outcome.rows is not None:
            await portal.outcome.rows.close()

    async def close_portals(self, *, all_of_them: bool = False) -> None:
        """Close the portals of the transaction. With ``all_of_them``, also close WITH HOLD cursors."""
        for name in self.portals.names():
            if all_of_them or not self.portals.get(name).is_held:
                await self.close_portal(name)


def _needs_transaction(tag: str) -> PgsqlError:
    return PgsqlError(SqlState.NO_TRANSACTION, f"{tag} can only be used in transaction blocks")
