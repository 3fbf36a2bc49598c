"""Converts DuckDB errors to SqlError, with a message, an error type and a position in the statement."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator

import duckdb

from dsdbd.sql.interface import SqlError
from dsdbd.sql.worker.advice import advice

_HINT_SEPARATOR = "\n"
"""Separates a DuckDB error message from the hint that follows it."""
_MARKER = "\n\nLINE "
_FORMAT_ERROR = "Python exception occurred while executing the UDF: FormatError: "
_OUT_OF_MEMORY_MESSAGE = (
    "the statement needs more than its share of [sql] max-memory and max-temp-size ({}); read a shorter time "
    "range or fewer columns, or raise the limits"
)
_TEXTS = (
    (r"Function with name .* does not exist|No function matches", "Unknown Function"),
    (r"Schema with name .* does not exist", "Unknown Schema"),
    (r"Type with name .* does not exist", "Unknown Object"),
    (r"Ambiguous reference to column", "Ambiguous Column"),
    (r"Referenced table .* not found|Table with name .* does not exist", "Catalog"),
    (r"column .* not found|not have a column named", "Unknown Column"),
    (r"must appear in the GROUP BY clause|cannot contain aggregates", "Grouping"),
    (r"out of range", "Out of Range"),
    (r"Cannot (compare|mix|combine) ", "Mismatch Type"),
)
"""Message patterns for errors that share a DuckDB error type but have different SQLSTATE codes."""
_MAX_SEARCHED_CHARS = 2_000
"""The number of leading characters of a DuckDB error message that are searched to refine its type.

Messages can quote a long statement, and the search patterns take quadratic time.
"""
_TYPE_ERRORS = (
    "No function matches",
    "Could not choose",
    "Cannot compare",
    "Cannot mix",
    "Cannot combine",
    "Cannot deduce",
)


@contextlib.contextmanager
def sql_error(text: str) -> Iterator[None]:
    """Convert DuckDB errors raised in the block to SqlError. ``text`` is the statement."""
    try:
        yield
    except duckdb.Error as error:
        raise to_sql_error(str(error), text) from error


def to_sql_error(message: str, text: str) -> SqlError:
    """Convert a DuckDB message such as ``Binder Error: no such column`` to a SqlError.

    If the message quotes a line of the statement ``text``, the error includes the position.
    """
    summary, _, quoted = message.partition(_MARKER)
    kind, separator, rest = summary.partition(" Error: ")
    if rest.startswith(_FORMAT_ERROR):
        rest = rest.removeprefix(_FORMAT_ERROR).partition("\n\nAt:")[0]
    if kind == "Catalog" and rest.startswith("Table with name "):
        # Drop DuckDB's suggestion, which would name one of the internal views.
        rest = rest.partition("\n")[0]
    if summary.startswith("Recursion level in ArrowSchema"):
        return SqlError("a result column is nested deeper than the limit of 64 levels; use fewer levels", "Too Deep")
    if rest.startswith("Python exception occurred while executing the UDF: MemoryError"):
        kind, rest = "Out of Memory", "a user-defined function could not allocate memory"
    if kind == "Out of Memory":
        # Drop DuckDB's advice, which does not apply here.
        rest = _OUT_OF_MEMORY_MESSAGE.format(rest.partition("\n")[0].rstrip("."))
    if rest.startswith("Max expression depth limit"):
        # DuckDB's message recommends a setting that users cannot change.
        return SqlError("the statement is nested deeper than the limit of 1000 levels; use fewer levels", "Too Deep")
    if not separator:
        return SqlError(summary, refined_kind("", summary), _position(quoted, text))
    position = _position(quoted, text)
    if advised := advice(kind, rest, text, position):
        first_line, _, more = rest.partition(_HINT_SEPARATOR)
        rest = f"{first_line}{_HINT_SEPARATOR}{advised} {more.strip()}".rstrip()
    return SqlError(rest, refined_kind(kind, rest), position)


def refined_kind(kind: str, message: str) -> str:
    """Return the ``SqlError.kind`` for a DuckDB error, whose type is less specific than a SQLSTATE code."""
    if message.startswith("unrecognized configuration parameter"):
        return "Unknown Object"
    if message.startswith("More than one row returned by a subquery"):
        return "Cardinality"
    if kind in ("Binder", "Catalog", "Conversion"):
        for pattern, refined in _TEXTS:
            if re.search(pattern, message[:_MAX_SEARCHED_CHARS], re.IGNORECASE):
                return refined
    return kind


def is_type_error(error: duckdb.Error) -> bool:
    """Return True if DuckDB has rejected the type of an operand or argument."""
    return any(words in str(error) for words in _TYPE_ERRORS)


def is_empty_unit(error: duckdb.Error) -> bool:
    """Return True if ``date_part`` has rejected an empty string as its unit."""
    return 'extract specifier "" not recognized' in str(error)


def is_unknown_function(error: SqlError) -> bool:
    """Return True if DuckDB knows no function of the called name, regardless of the arguments."""
    return "Function with name" in error.message


def lacks_time_column(error: SqlError) -> bool:
    """Return True if DuckDB has found no column ``time`` in a table or subquery."""
    return 'not have a column named "time"' in error.message


def _position(quoted: str, text: str) -> int:
    """Return the 1-based position in ``text`` that the caret in a DuckDB error points at, or 0.

    ``quoted`` has the form ``NUMBER: LINE``, with the caret on the next line. DuckDB shortens a long line with
    ellipses.
    """
    number, separator, rest = quoted.partition(": ")
    line, _, below = rest.partition("\n")
    caret = below.find("^") - len(f"LINE {number}: ")
    lines = text.split("\n")
    if not separator or not number.isdecimal() or caret < 0 or int(number) > len(lines):
        return 0
    whole = lines[int(number) - 1]
    shown = line.removeprefix("...").removesuffix("...")
    start = whole.find(shown)
    if start < 0:
        return 0
    before = sum(len(one) + 1 for one in lines[: int(number) - 1])
    return before + start + caret - (3 if line.startswith("...") else 0) + 1
