"""What a source of an import gives: statements, batches of points, notes, and mistakes with their places."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol, runtime_checkable

from dsdb_cli.errors import ShellError
from dsdb_cli.importing.lines import parse_body
from dsdbd.model.columns import Int64s
from dsdbd.model.columns import Points as Columns
from dsdbd.model.field_type import FieldType


@dataclass(frozen=True, slots=True)
class Definition:
    """A statement that creates a database, a retention policy, a user or a continuous query.

    ``names_default`` is true if the retention policy of ``CREATE DATABASE … WITH`` is known to be the source's default.
    """

    statement: str
    names_default: bool = field(default=False, compare=False)


@dataclass(frozen=True, slots=True)
class Points:
    """Points for one database and policy: whole lines of line protocol.

    ``position`` says where the source goes on after this batch; it is one line of text that only the source reads.
    An empty ``retention_policy`` means the default one.

    ``precision`` is the unit of the times. Every line has one: a batch may be sent twice. ``read`` is the share of the
    input, from 0 to 1, that ends with this batch; 0 where the source cannot tell. ``file`` and ``line`` say where the
    body begins, if each line of the body is one of the file; else ``line`` is 0. ``ordered``: a later batch may hold
    the same series and time again, and has to win; without it several batches are written at the same time.
    ``read_again``: the points of this batch and earlier ones that are read once more behind ``position``.
    ``parsed`` is the body as columns, if the source already has them. A table has ``row_numbers`` instead of ``line``:
    the line or row of each point, which follows ``file`` in a message.
    """

    database: str
    retention_policy: str
    body: bytes
    count: int
    position: str
    precision: str = "ns"
    read: float = 0.0
    file: str = ""
    line: int = 0
    ordered: bool = True
    read_again: int = 0
    parsed: Sequence[Columns] | None = field(default=None, compare=False, repr=False)
    row_numbers: Int64s | None = field(default=None, compare=False, repr=False)

    def place(self, newlines: int, index: int) -> str:
        """Return the location of a point, given the number of newlines and of points before it in the body."""
        if self.row_numbers is not None:
            return f"{self.file}{self.row_numbers[index]}"
        return f"{self.file}:{self.line + newlines}" if self.line else "rejected"

    def columns(self) -> Sequence[Columns]:
        """Return the valid lines of the body as columns."""
        return parse_body(self.body, self.precision) if self.parsed is None else self.parsed


@dataclass(frozen=True, slots=True)
class Note:
    """What the user should know before the next item is written, such as types that were guessed."""

    text: str


@dataclass(frozen=True, slots=True)
class Mistake:
    """Input that is rejected, with its location, such as ``house.csv:17``, and the cause in one sentence.

    ``rows`` is the number of rows that are rejected; it is 0 if that is unknown or the error is not about rows.
    ``text`` is the input.
    """

    place: str
    cause: str
    rows: int = 0
    text: str = ""


@dataclass(frozen=True, slots=True)
class Skipped:
    """Rows that do not become points, although they are not errors. ``reason`` follows the number in the report."""

    reason: str
    rows: int


WITHOUT_VALUES = "without values"
OUTSIDE_TIME_RANGE = "outside the time range"
NOT_SELECTED = "in other databases or retention policies"
Item = Definition | Points | Note | Mistake | Skipped


class Source(Protocol):
    """One input of an import."""

    def read(self, after: str = "") -> Iterator[Item]:
        """Read from the beginning, or behind the ``position`` of a batch. Raises SourceError if nothing can be read."""
        ...


@dataclass(frozen=True, slots=True)
class Total:
    """What the source holds of a measurement: the number of values of each field, and the sum of all numbers.

    ``spans`` are the time ranges that were counted, each without its end. ``types`` has field keys with a type that
    they certainly have in these ranges. ``error`` is the reason why the source could not count everything.
    """

    database: str
    retention_policy: str
    measurement: str
    fields: Mapping[str, int]
    sum: float
    spans: tuple[tuple[int, int], ...]
    types: frozenset[tuple[str, FieldType]] = frozenset()
    error: str = ""

    @property
    def count(self) -> int:
        """The number of values of all fields."""
        return sum(self.fields.values())


@runtime_checkable
class Countable(Protocol):
    """A source that can tell what it holds, to be compared at the end with what the cluster has."""

    def totals(self) -> Iterator[Total]:
        """Return the totals of each measurement, without relying on what ``read`` has listed or planned."""
        ...

    def totals_before(self, position: str) -> Iterator[Total]:
        """Return the totals of the values that an import has copied when it reaches ``position``."""
        ...


class SourceError(ShellError):
    """The input as a whole cannot be read; the message names the file, the cause and what to do."""

    code = "source"


class NoDatabase(SourceError):
    """Neither the command line nor the file says which database gets the points."""

    def __init__(self, path: Path) -> None:
        super().__init__(f"{path} does not name a database. Specify the target database with -database.")
