"""The parsed commands that a PostgreSQL session can run."""

from __future__ import annotations

import msgspec

from dsdbd.pgsql.values.copy import CopyFormat


class Query(msgspec.Struct, frozen=True):
    """A query for the SQL engine. ``offset`` is its start position in the client's query string."""

    text: str
    offset: int = 0


class Begin(msgspec.Struct, frozen=True):
    """Start a transaction."""


class End(msgspec.Struct, frozen=True):
    """Commit or roll back a transaction. If ``begins`` is true (AND CHAIN), a new transaction starts."""

    is_rollback: bool
    begins: bool = False


class Savepoint(msgspec.Struct, frozen=True):
    """Create, release or roll back to a savepoint. ``tag`` is SAVEPOINT, RELEASE or ROLLBACK."""

    tag: str
    name: str


class Assignment(msgspec.Struct, frozen=True):
    """Change a setting, or reset it if ``value`` is None. ``is_local`` limits the change to the transaction."""

    name: str
    value: str | None = None
    tag: str = "SET"
    is_local: bool = False


class SetConfig(msgspec.Struct, frozen=True):
    """A SELECT whose last columns are ``set_config`` calls.

    ``names`` holds the names of those columns. ``question`` is a query that returns the other columns, followed by the
    three arguments of each call.
    """

    question: Query
    names: tuple[str, ...]


class ResetAll(msgspec.Struct, frozen=True):
    """Reset all settings. With ``forgets`` (DISCARD ALL), also drop prepared statements and cursors."""

    forgets: bool = False


class Show(msgspec.Struct, frozen=True):
    """Show a setting. If no setting has that name, the statement is passed to the engine as ``question``."""

    name: str
    question: Query


class Prepare(msgspec.Struct, frozen=True):
    """Create a prepared statement. ``types`` holds the OIDs of the declared parameter types."""

    name: str
    question: Query
    types: tuple[int, ...] = ()


class Execute(msgspec.Struct, frozen=True):
    """Run a prepared statement. ``arguments`` holds the text of each constant, or None for NULL."""

    name: str
    arguments: tuple[str | None, ...] = ()


class Deallocate(msgspec.Struct, frozen=True):
    """Deallocate a prepared statement, or all prepared statements if ``name`` is None."""

    name: str | None


class DeclareCursor(msgspec.Struct, frozen=True):
    """Declare a cursor for a query. If ``is_held`` is true, the cursor outlives its transaction."""

    name: str
    question: Query
    is_held: bool


class FetchRows(msgspec.Struct, frozen=True):
    """Fetch rows from a cursor, or skip them if ``is_move``. A ``count`` of None means all remaining rows."""

    name: str
    count: int | None
    is_move: bool = False


class CloseCursor(msgspec.Struct, frozen=True):
    """Close a cursor, or all cursors if ``name`` is None."""

    name: str | None


class CopyOut(msgspec.Struct, frozen=True):
    """Send the result of a query with COPY TO STDOUT."""

    question: Query
    format: CopyFormat


class Ignored(msgspec.Struct, frozen=True):
    """A command that is accepted but has no effect. ``tag`` is the command tag of the response."""

    tag: str


class Unsupported(msgspec.Struct, frozen=True):
    """An unsupported command. ``writes`` is true if it is rejected because SQL access is read-only."""

    word: str
    writes: bool = True


Command = (
    Query
    | Begin
    | End
    | Savepoint
    | Assignment
    | SetConfig
    | ResetAll
    | Show
    | Prepare
    | Execute
    | Deallocate
    | DeclareCursor
    | FetchRows
    | CloseCursor
    | CopyOut
    | Ignored
    | Unsupported
)
