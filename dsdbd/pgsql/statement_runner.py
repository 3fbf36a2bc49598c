"""Runs the statements of one session: questions by the SQL engine, all others here."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec
import pyarrow as pa

from dsdbd.pgsql.messages import server
from dsdbd.pgsql.row_stream import RowStream, few_rows
from dsdbd.pgsql.shelf import Shelf
from dsdbd.pgsql.sqlstate import READ_ONLY_HINT, PgsqlError, SqlState, pgsql_error
from dsdbd.pgsql.statements import commands
from dsdbd.sql.answer import SqlError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from dsdbd.cluster.load.byte_budget import ByteBudget
    from dsdbd.pgsql.questions import Questions
    from dsdbd.pgsql.session_settings import SessionSettings
    from dsdbd.pgsql.statements.commands import Command, Question
    from dsdbd.pgsql.values.copy import CopyFormat
    from dsdbd.sql.answer import Description, SqlSession

IDLE, OPEN, FAILED = b"I", b"T", b"E"
"""Whether a transaction is open, as clients are told it."""
_COUNTED = frozenset(("SELECT", "FETCH", "MOVE", "COPY"))


class Outcome(msgspec.Struct):
    """What a statement has done, and the rows that it gives. ``left``: how many of them may be taken; None for all."""

    tag: str
    rows: RowStream | None = None
    left: int | None = None
    copy: CopyFormat | None = None

    def completed(self, count: int) -> str:
        """What the client is told at the end, after ``count`` rows."""
        return f"{self.tag} {count}" if self.tag in _COUNTED else self.tag


class Told(msgspec.Struct):
    """The schema of a statement's rows as the client was told it; None if it was not."""

    schema: Any = None


class Portal(msgspec.Struct):
    """A statement with its parameters. ``formats``: of the columns, as the client asks for them.

    ``command``: None for an empty text. ``told``: the same for all portals of a prepared statement.
    """

    command: Command | None
    parameters: Sequence[object] = ()
    formats: Sequence[int] = ()
    told: Told = msgspec.field(default_factory=Told)
    outcome: Outcome | None = None
    is_held: bool = False
    """Whether it outlives its transaction."""


class StatementRunner:
    """``client``: whose statements these are. ``notify`` takes messages for the client that belong to no answer.

    ``budget``: for rows that wait in memory until the client takes them.
    """

    def __init__(
        self,
        questions: Questions,
        settings: SessionSettings,
        client: SqlSession,
        notify: Callable[[bytes], None],
        budget: ByteBudget,
    ) -> None:
        self._questions = questions
        self._client = client
        self._notify = notify
        self._budget = budget
        self.settings = settings
        self.transaction = IDLE
        self.portals: Shelf[Portal] = Shelf("portal", SqlState.UNKNOWN_CURSOR, SqlState.EXISTING_CURSOR)
        self.forget_statements: Callable[[str | None], None] = lambda _: None
        """Forgets the prepared statement of a name, or all."""

    def _session(self) -> SqlSession:
        return msgspec.structs.replace(self._client, time_zone=self.settings.time_zone, dialect=self.settings.dialect)

    async def describe(self, question: Question) -> Description:
        """What a question takes and gives. Raises DSDBError."""
        await self._give_place_back()
        try:
            return await self._questions.describe(question.text, self._session())
        except SqlError as error:
            raise pgsql_error(error, question.offset) from error

    async def schema_of(self, portal: Portal) -> Any:
        """The schema of the rows of a statement, which begins for it if it only reads; None if it gives no rows."""
        match portal.command:
            case commands.Question():
                if portal.outcome is None:
                    portal.outcome = await self.run(portal.command, portal.parameters)
                return portal.outcome.rows.schema if portal.outcome.rows is not None else None
            case commands.Show(name, question):
                if self._shown(name) is None:
                    return (await self.describe(question)).schema
                return pa.schema([(column, pa.string()) for column in self._columns(name)])
            case commands.FetchRows(name, _, False):
                return await self.schema_of(self.portals.get(name))
        return None

    async def run(self, command: Command, parameters: Sequence[object] = ()) -> Outcome:
        """Run a statement. Raises DSDBError."""
        ends = isinstance(command, commands.End) or (isinstance(command, commands.Savepoint) and command.is_rollback)
        if self.transaction == FAILED and not ends:
            raise PgsqlError(
                SqlState.FAILED_TRANSACTION,
                "current transaction is aborted, commands ignored until end of transaction block",
            )
        match command:
            case commands.Question():
                tag = "EXPLAIN" if command.text[:7].upper() == "EXPLAIN" else "SELECT"
                return Outcome(tag, await self._ask(command, parameters))
            case commands.CopyOut(question, form):
                return Outcome("COPY", await self._ask(question, parameters), copy=form)
            case commands.Show(name, question):
                rows = self._shown(name)
                if rows is None:
                    return Outcome("SHOW", await self._ask(question, parameters))
                return Outcome("SHOW", RowStream(few_rows(self._columns(name), rows), self._budget))
            case commands.DeclareCursor(name, question, is_held):
                if self.transaction == IDLE and not is_held:
                    raise _needs_transaction("DECLARE CURSOR")
                portal = Portal(question, parameters, is_held=is_held)
                self.portals.put(name, portal, len(question.text))
                return Outcome("DECLARE CURSOR")
            case commands.FetchRows(name, count, is_move):
                return await self._fetch(self.portals.get(name), count, is_move=is_move)
            case commands.CloseCursor(name):
                await self._close_cursor(name)
                return Outcome("CLOSE CURSOR" if name is not None else "CLOSE CURSOR ALL")
            case commands.Begin() | commands.End() | commands.Savepoint():
                return Outcome(await self._change_transaction(command))
            case commands.Refused(word, writes):
                if writes:
                    raise PgsqlError(SqlState.READ_ONLY, f"cannot execute {word} here: SQL only reads", READ_ONLY_HINT)
                raise PgsqlError(SqlState.NOT_SUPPORTED, f"{word} is not supported")
            case _:
                return Outcome(await self._change_session(command))

    async def _give_place_back(self) -> None:
        """End what runs before the next question: with a place in the engine nobody may wait for another one."""
        for rows in self.running_rows():
            await rows.keep_rest()

    async def make_way(self) -> None:
        """End what runs if statements of other clients wait for a place."""
        for rows in self.running_rows() if self._questions.others_wait else ():
            await rows.give_way()

    async def _ask(self, question: Question, parameters: Sequence[object]) -> RowStream:
        await self._give_place_back()
        try:
            return RowStream(await self._questions.run(question.text, self._session(), parameters), self._budget)
        except SqlError as error:
            raise pgsql_error(error, question.offset) from error

    async def _fetch(self, cursor: Portal, count: int | None, *, is_move: bool) -> Outcome:
        await self.schema_of(cursor)
        assert cursor.outcome is not None, "its question has begun"
        rows = cursor.outcome.rows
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
        """Begin or end a transaction: all there is to it is what clients are told, and the end of cursors."""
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
                self.transaction = OPEN if begins and self.transaction != IDLE else IDLE
                await self.close_portals()
                return tag
            case commands.Savepoint(tag):
                if self.transaction == IDLE:
                    raise _needs_transaction(tag)
                self.transaction = OPEN
                return tag

    async def _change_session(self, command: Command) -> str:
        match command:
            case commands.Assignment(name, value, tag):
                with_report = self.settings.reported()
                if not self.settings.set(name, value):
                    self._warn(SqlState.UNKNOWN_SETTING, f'"{name}" has no effect here')
                self._report(with_report)
                return tag
            case commands.ResetAll(forgets):
                with_report = self.settings.reported()
                self.settings.reset()
                self._report(with_report)
                if not forgets:
                    return "RESET"
                self.forget_statements(None)
                await self._close_cursor(None)
                return "DISCARD ALL"
            case commands.Deallocate(name):
                self.forget_statements(name)
                return "DEALLOCATE" if name is not None else "DEALLOCATE ALL"
            case commands.Ignored(tag):
                return tag
        raise AssertionError(command)

    def _shown(self, name: str) -> list[tuple[str, ...]] | None:
        """The rows of SHOW; None if there is no such setting."""
        if name == "all":
            return [(*setting, "") for setting in self.settings.all()]
        value = self.settings.get(name)
        return None if value is None else [(value,)]

    def _columns(self, name: str) -> Sequence[str]:
        return ("name", "setting", "description") if name == "all" else (name,)

    def _report(self, before: dict[str, str]) -> None:
        """Tell the client what has changed of the settings that it follows."""
        for name, value in self.settings.reported().items():
            if before[name] != value:
                self._notify(server.setting(name, value))

    def _warn(self, state: SqlState, message: str) -> None:
        self._notify(server.notice(state, message))

    async def _close_cursor(self, name: str | None) -> None:
        if name is None:
            await self.close_portals(all_of_them=True)
        else:
            self.portals.get(name)
            await self.close_portal(name)

    def running_rows(self) -> list[RowStream]:
        """The rows of statements that still run."""
        outcomes = (self.portals.get(name).outcome for name in self.portals.names())
        return [one.rows for one in outcomes if one is not None and one.rows is not None and one.rows.runs]

    async def close_portal(self, name: str) -> None:
        """End a statement, and forget its parameters."""
        portal = self.portals.pop(name)
        if portal is not None and portal.outcome is not None and portal.outcome.rows is not None:
            await portal.outcome.rows.close()

    async def close_portals(self, *, all_of_them: bool = False) -> None:
        """End the statements of a transaction, or also those that outlive it."""
        for name in self.portals.names():
            if all_of_them or not self.portals.get(name).is_held:
                await self.close_portal(name)


def _needs_transaction(tag: str) -> PgsqlError:
    return PgsqlError(SqlState.NO_TRANSACTION, f"{tag} can only be used in transaction blocks")
