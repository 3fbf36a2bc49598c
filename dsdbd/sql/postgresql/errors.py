"""Errors of the ``postgresql`` dialect, including errors raised while DuckDB runs a translated statement."""

from __future__ import annotations

import re

from dsdbd.sql.interface import SqlError

SWITCH_DIALECT = "To use DuckDB's SQL instead, run SET dsdb.dialect = 'duckdb'."
_MARKED = re.compile(r"<postgresql ([\w ]{1,20})>([^<]*+)</postgresql>")


def unsupported(construct: str, advice: str = "") -> SqlError:
    """Return the error for a construct that cannot be translated without deviating from PostgreSQL."""
    message = f"the postgresql dialect does not support {construct}\n" + f"{advice} {SWITCH_DIALECT}".lstrip()
    return SqlError(message, "Not implemented")


def invalid(message: str, kind: str = "Binder") -> SqlError:
    """Return the error for a statement that PostgreSQL also rejects."""
    return SqlError(message, kind)


def out_of_range(message: str) -> SqlError:
    """Return the error for a value that does not fit its type."""
    return SqlError(message, "Out of Range")


def bad_argument(message: str) -> SqlError:
    """Return the error for an argument that a function does not accept."""
    return SqlError(message, "Invalid Input")


def division_by_zero() -> SqlError:
    """Return the error for a division by zero."""
    return SqlError("division by zero", "Divide by Zero")


def marked(error: SqlError) -> str:
    """Encode an error as a string that ``runtime_error`` can extract from a DuckDB error message."""
    return f"<postgresql {error.kind}>{error.message.replace('<', '‹')}</postgresql>"


def fail(error: SqlError, duckdb_type: str) -> str:
    """Return an expression that raises ``error`` when it is evaluated.

    It is an invalid cast, because DuckDB's ``error()`` is volatile and would prevent constant folding and pushdown.
    """
    cast = f"CAST('{marked(error)}' AS DOUBLE)"
    return cast if duckdb_type == "DOUBLE" else f"CAST(CAST({cast} AS VARCHAR) AS {duckdb_type})"


def runtime_error(message: str) -> SqlError | None:
    """Extract the postgresql dialect error embedded in a DuckDB error message, if there is one."""
    found = _MARKED.search(message.partition("\n\nLINE ")[0])
    if found and message.startswith(("Conversion Error: Could not convert string '<", "Invalid Input Error: Python")):
        return SqlError(found[2], found[1])
    return division_by_zero() if message.startswith("Invalid Input Error: Division by zero") else None
