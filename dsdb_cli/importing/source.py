"""The interface of an import source, and the items that it yields: statements, points, notes and errors."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol, runtime_checkable

from dsdb_cli.errors import ShellError
from dsdb_cli.importing.lines import parse_body
from dsdbd.model.columns import Int64s
from dsdbd.model.columns import Points as Columns
from dsdbd.model.database_options import DatabaseOptions
from dsdbd.model.field_type import FieldType, MixedTypes


@dataclass(frozen=True, slots=True)
class Definition:
    """A statement that creates a database, a retention policy, a user or a continuous query.

    ``names_default`` is true if the retention policy of ``CREATE DATABASE … WITH`` is known to be the source's default.
    ``source_options`` are the name and the options of that database, if the source lists them.
    If the statement creates a token or a bucket name, or imports a password, then ``fallback`` is not empty. It
    replaces the statement if the cluster is too old, the user is not an administrator, or a name is taken.
    ``grants`` are the privileges of the imported ``user``, by database. With ``extends_user``, they are also granted to
    a user of that name who was created by other means than an import.
    With ``is_check``, the statement has an empty hash and always fails. Its error tells whether an earlier import
    has copied that user with a password. If not, ``fallback`` runs.
    """

    statement: str
    names_default: bool = field(default=False, compare=False)
    source_options: tuple[str, DatabaseOptions] | None = None
    fallback: tuple[Definition | Note, ...] = field(default=(), compare=False)
    user: str = field(default="", compare=False)
    grants: tuple[tuple[str, Definition], ...] = field(default=(), compare=False)
    extends_user: bool = field(default=False, compare=False)
    is_check: bool = field(default=False, compare=False)


@dataclass(frozen=True, slots=True)
class Points:
    """A batch of complete line protocol lines for one database and retention policy.

    Every line has a timestamp, because a batch may be sent more than once.

    Attributes:
        retention_policy: The target retention policy, or an empty string for the default.
        position: An opaque, single-line token at which the source can resume after this batch.
        precision: The unit of the timestamps.
        read: The fraction of the input that has been read after this batch, or 0 if it is unknown.
        file: The name of the input file, for messages.
        line: The line of ``file`` at which the body starts, or 0 if body lines do not match file lines.
        ordered: Whether a later batch may overwrite these points. If not, batches are written concurrently.
        read_again: The number of points in this and earlier batches that are reread after resuming at ``position``.
        parsed: The body as columns, if the source has already parsed it.
        row_numbers: For a table, the line or row number of each point. It is used instead of ``line``.
        mixed_types: The fields that have several types in the source. These types may share a shard group.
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
    mixed_types: MixedTypes | None = field(default=None, repr=False)

    def place(self, newlines: int, index: int) -> str:
        """Return a point's location in the input, given the number of newlines and points before it in the body."""
        if self.row_numbers is not None:
            return f"{self.file}{self.row_numbers[index]}"
        return f"{self.file}:{self.line + newlines}" if self.line else "rejected"

    def columns(self) -> Sequence[Columns]:
        """Return the valid lines of the body as columns."""
        return parse_body(self.body, self.precision) if self.parsed is None else self.parsed


@dataclass(frozen=True, slots=True)
class Note:
    """A message for the user from an import source, such as a list of inferred types.

    It is shown before the points or statements that follow it are written.
    """

    text: str


@dataclass(frozen=True, slots=True)
class InputProblem:
    """An error about rejected input, with its location (such as ``house.csv:17``) and its cause.

    ``rows`` is the number of rejected rows, or 0 if that is unknown or the error is not about rows. ``text`` is the
    rejected input.
    """

    place: str
    cause: str
    rows: int = 0
    text: str = ""


@dataclass(frozen=True, slots=True)
class Skipped:
    """Rows that are skipped without being errors. In the report, ``reason`` is printed after the row count."""

    reason: str
    rows: int


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """Ends a window of a ``Windowed`` source. Its points are verified, and then ``position`` is saved."""

    position: str


WITHOUT_VALUES = "without values"
OUTSIDE_TIME_RANGE = "outside the time range"
NOT_SELECTED = "in other databases or retention policies"
Item = Definition | Points | Note | InputProblem | Skipped | Checkpoint


class Source(Protocol):
    """The interface that each import source implements."""

    def read(self, after: str = "") -> Iterator[Item]:
        """Yield the statements, points and messages of the source, resuming after the position ``after`` if given.

        Raises SourceError if the input cannot be read at all.
        """
        ...


@dataclass(frozen=True, slots=True)
class Total:
    """The totals of one measurement in the source: the value count of each field, and the sum of all numbers.

    ``spans`` contains the half-open time ranges that were counted. ``types`` contains the (field key, type) pairs that
    are known to occur in these ranges. ``error`` is the reason why the count is incomplete, if any.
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
        """The total number of values in the measurement, over all fields."""
        return sum(self.fields.values())


@runtime_checkable
class Countable(Protocol):
    """A source that can count its own data, so that the result of the import can be compared with the cluster."""

    def totals(self) -> Iterator[Total]:
        """Return the value counts and sums for each measurement, computed independently of ``read``."""
        ...

    def totals_before(self, position: str) -> Iterator[Total]:
        """Return the counts and sums of the values that an interrupted import had copied when it saved ``position``."""
        ...


@runtime_checkable
class Windowed(Protocol):
    """A source that is too large to read twice. It yields windows without common points, each with a ``Checkpoint``."""

    def spot_check(self, position: str) -> Iterator[Points]:
        """Yield some of the points that an interrupted import had copied when it saved ``position``."""
        ...


class SourceError(ShellError):
    """An input cannot be read at all. The message includes the file, the cause and the remedy."""

    code = "source"


class NoTimeSeries(SourceError):
    """No rows with timestamps were found in a file, so a folder may be complete without it."""


class EmptyTable(NoTimeSeries):
    """A table has no rows. In a folder, such a file is skipped."""


class NoDatabase(SourceError):
    """Neither the command line nor the file specifies the target database."""

    def __init__(self, path: Path) -> None:
        super().__init__(f"{path} does not specify a database. Specify the target database with -database.")
