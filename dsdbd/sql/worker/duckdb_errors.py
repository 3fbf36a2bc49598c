"""Converts DuckDB errors to SqlError, with a message, an error type and a position in the statement."""

from __future__ import annotations

import contextlib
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
        return SqlError(summary, "", _position(quoted, text))
    position = _position(quoted, text)
    if advised := advice(kind, rest, text, position):
        first_line, _, more = rest.partition(_HINT_SEPARATOR)
        rest = f"{first_line}{_HINT_SEPARATOR}{advised} {more.strip()}".rstrip()
    return SqlError(rest, kind, position)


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
