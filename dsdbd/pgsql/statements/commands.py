"""Statements as the PostgreSQL port understands them."""

from __future__ import annotations

import msgspec

from dsdbd.pgsql.values.copy import CopyFormat


class Question(msgspec.Struct, frozen=True):
    """What the SQL engine answers. ``offset``: characters in front of it, in the text that the client sent."""

    text: str
    offset: int = 0


class Begin(msgspec.Struct, frozen=True):
    """Begin a transaction."""


class End(msgspec.Struct, frozen=True):
    """End it. ``begins``: the next one, at once."""

    is_rollback: bool
    begins: bool = False


class Savepoint(msgspec.Struct, frozen=True):
    """Create, release or roll back to a savepoint. ``tag`` is SAVEPOINT, RELEASE or ROLLBACK."""

    tag: str
    name: str


class Assignment(msgspec.Struct, frozen=True):
    """Change a setting, or reset it if ``value`` is None. ``is_local``: only until the transaction ends."""

    name: str
    value: str | None = None
    tag: str = "SET"
    is_local: bool = False


class SetConfig(msgspec.Struct, frozen=True):
    """A SELECT whose last columns, called ``names``, are calls of ``set_config``.

    ``question`` returns the other columns, followed by the three arguments of each call.
    """

    question: Question
    names: tuple[str, ...]


class ResetAll(msgspec.Struct, frozen=True):
    """Give every setting the value from the begin of the session. ``forgets``: DISCARD ALL, everything else, too."""

    forgets: bool = False


class Show(msgspec.Struct, frozen=True):
    """Show a setting; if there is none of that name, ``question`` may mean something to the engine."""

    name: str
    question: Question


class Prepare(msgspec.Struct, frozen=True):
    """Name a query. ``types`` has the OIDs of the parameter types that the statement declares."""

    name: str
    question: Question
    types: tuple[int, ...] = ()


class Execute(msgspec.Struct, frozen=True):
    """Run a prepared statement. ``arguments`` has the text of each constant, or None for NULL."""

    name: str
    arguments: tuple[str | None, ...] = ()


class Deallocate(msgspec.Struct, frozen=True):
    """Forget a prepared statement; None for all."""

    name: str | None


class DeclareCursor(msgspec.Struct, frozen=True):
    """Name a question whose rows are fetched in parts. ``is_held``: beyond the transaction."""

    name: str
    question: Question
    is_held: bool


class FetchRows(msgspec.Struct, frozen=True):
    """Get rows of a cursor, or pass them with ``is_move``. ``count``: None for all that are left."""

    name: str
    count: int | None
    is_move: bool = False


class CloseCursor(msgspec.Struct, frozen=True):
    """Close a cursor; None for all."""

    name: str | None


class CopyOut(msgspec.Struct, frozen=True):
    """Send the rows of a question as a file."""

    question: Question
    format: CopyFormat


class Ignored(msgspec.Struct, frozen=True):
    """Something that is done by doing nothing. ``tag``: for the answer."""

    tag: str


class Refused(msgspec.Struct, frozen=True):
    """Something that SQL does not do here. ``writes``: because it would change something."""

    word: str
    writes: bool = True


Command = (
    Question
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
    | Refused
)
