"""Converts errors to PostgreSQL errors with a SQLSTATE code, a hint and a position. This module performs no I/O."""

from __future__ import annotations

from enum import StrEnum

from dsdbd.errors import (
    DSDBError,
    Forbidden,
    NotFound,
    Overloaded,
    ReadOnly,
    RequestError,
    Unauthenticated,
    Unavailable,
)
from dsdbd.query import QueryCancelled
from dsdbd.sql.interface import SqlError

READ_ONLY_HINT = (
    "Write points with POST /write in line protocol, and manage databases, retention policies "
    "and users with InfluxQL at /query."
)


class SqlState(StrEnum):
    """The SQLSTATE codes that DSDB sends."""

    WARNING = "01000"
    CONNECTION_FAILURE = "08006"
    PROTOCOL_VIOLATION = "08P01"
    NOT_SUPPORTED = "0A000"
    TOO_MANY_ROWS = "21000"
    BAD_BINARY = "22P03"
    BAD_TEXT = "22P02"
    BAD_PARAMETER = "22023"
    OUT_OF_RANGE = "22003"
    DIVISION_BY_ZERO = "22012"
    BAD_DATETIME = "22007"
    DATETIME_OVERFLOW = "22008"
    IN_TRANSACTION = "25001"
    READ_ONLY = "25006"
    NO_TRANSACTION = "25P01"
    FAILED_TRANSACTION = "25P02"
    UNKNOWN_STATEMENT = "26000"
    NOT_AUTHORIZED = "28000"
    WRONG_PASSWORD = "28P01"  # noqa: S105 - no password
    UNKNOWN_CURSOR = "34000"
    UNKNOWN_SAVEPOINT = "3B001"
    UNKNOWN_DATABASE = "3D000"
    UNKNOWN_SCHEMA = "3F000"
    FORBIDDEN = "42501"
    REFUSED = "42000"
    SYNTAX = "42601"
    BAD_NAME = "42602"
    AMBIGUOUS_COLUMN = "42702"
    UNKNOWN_COLUMN = "42703"
    UNKNOWN_SETTING = "42704"
    WRONG_GROUPING = "42803"
    WRONG_TYPES = "42804"
    UNKNOWN_FUNCTION = "42883"
    UNKNOWN_TABLE = "42P01"
    EXISTING_CURSOR = "42P03"
    EXISTING_STATEMENT = "42P05"
    OUT_OF_RESOURCES = "53000"
    OUT_OF_MEMORY = "53200"
    TOO_MANY_CONNECTIONS = "53300"
    TOO_LARGE = "54000"
    TOO_COMPLEX = "54001"
    CANCELLED = "57014"
    STOPPING = "57P01"
    NOT_READY = "57P03"
    UNAVAILABLE = "58000"
    INTERNAL = "XX000"


class PgsqlError(RequestError):
    """An error with the fields of a PostgreSQL ErrorResponse.

    ``position`` is the 1-based character position of the error in the query string, or 0 if there is none. ``routine``
    is the name of the PostgreSQL source function by which some clients recognize the error.
    """

    def __init__(self, state: SqlState, message: str, hint: str = "", position: int = 0, routine: str = "") -> None:
        super().__init__(message)
        self.state = state
        self.hint = hint
        self.position = position
        self.routine = routine


_KINDS = {
    "Parser": SqlState.SYNTAX,
    "Syntax": SqlState.SYNTAX,
    "Catalog": SqlState.UNKNOWN_TABLE,
    "Binder": SqlState.REFUSED,
    "Conversion": SqlState.BAD_TEXT,
    "Out of Range": SqlState.OUT_OF_RANGE,
    "Divide by Zero": SqlState.DIVISION_BY_ZERO,
    "Invalid Input": SqlState.BAD_PARAMETER,
    "Mismatch Type": SqlState.WRONG_TYPES,
    "Not implemented": SqlState.NOT_SUPPORTED,
    "Permission": SqlState.FORBIDDEN,
    "Out of Memory": SqlState.OUT_OF_MEMORY,
    "Unknown Function": SqlState.UNKNOWN_FUNCTION,
    "Unknown Schema": SqlState.UNKNOWN_SCHEMA,
    "Unknown Object": SqlState.UNKNOWN_SETTING,
    "Ambiguous Column": SqlState.AMBIGUOUS_COLUMN,
    "Unknown Column": SqlState.UNKNOWN_COLUMN,
    "Grouping": SqlState.WRONG_GROUPING,
    "Read Only": SqlState.READ_ONLY,
    "Cardinality": SqlState.TOO_MANY_ROWS,
    "Too Large": SqlState.TOO_LARGE,
    "Too Deep": SqlState.TOO_COMPLEX,
    "Crash": SqlState.UNAVAILABLE,
    "INTERRUPT": SqlState.CANCELLED,
    "INTERNAL": SqlState.INTERNAL,
}
"""The SQLSTATE for each ``SqlError.kind``."""
_CLASSES: tuple[tuple[type[DSDBError], SqlState], ...] = (
    (ReadOnly, SqlState.READ_ONLY),
    (Forbidden, SqlState.FORBIDDEN),
    (Unauthenticated, SqlState.WRONG_PASSWORD),
    (QueryCancelled, SqlState.CANCELLED),
    (NotFound, SqlState.UNKNOWN_TABLE),
    (Overloaded, SqlState.OUT_OF_RESOURCES),
    (Unavailable, SqlState.UNAVAILABLE),
    (RequestError, SqlState.REFUSED),
)


def pgsql_error(error: DSDBError, offset: int = 0) -> PgsqlError:
    """Convert an error to a PgsqlError. ``offset`` is the start of the statement in the client's query string."""
    if isinstance(error, PgsqlError):
        return error
    if isinstance(error, SqlError):
        position = error.position + offset if error.position else 0
        message, _, hint = error.message.partition("\n")
        state = _KINDS.get(error.kind, SqlState.REFUSED)
    else:
        position, message, hint = 0, error.message, ""
        state = next((state for kind, state in _CLASSES if isinstance(error, kind)), SqlState.INTERNAL)
    return PgsqlError(state, message, READ_ONLY_HINT if state is SqlState.READ_ONLY else hint.strip(), position)
