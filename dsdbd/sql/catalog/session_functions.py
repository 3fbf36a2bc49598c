"""The PostgreSQL functions that depend on the session, as DuckDB expressions."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.sql.catalog.functions import NULL_VARCHAR, lookup
from dsdbd.sql.catalog.names import string_literal
from dsdbd.sql.catalog.settings import canonical_name
from dsdbd.sql.interface import SqlError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.sql.catalog.view import SessionView

SESSION_FUNCTIONS = (
    "current_database",
    "current_schema",
    "current_schemas",
    "current_setting",
    "pg_backend_pid",
    "set_config",
)


def session_call(name: str, arguments: list[str], database: str, view: SessionView) -> str:
    """Return the DuckDB expression for a call to a session-dependent PostgreSQL function. Raises SqlError.

    ``SESSION_FUNCTIONS`` lists these functions.
    """
    match name, arguments:
        case "current_database", []:
            return string_literal(database)
        case "current_schema", []:
            return string_literal(view.schemas[0]) if view.schemas else NULL_VARCHAR
        case "current_schemas", [with_implicit]:
            searched, listed = _list(view.searched), _list(view.schemas)
            return f"CASE CAST({with_implicit} AS BOOLEAN) WHEN TRUE THEN {searched} WHEN FALSE THEN {listed} END"
        case "current_setting", [setting]:
            # A constant needs no subquery, so that conditions that use it can be pushed down.
            value = view.settings.get(canonical_name(setting[1:-1])) if setting[0] == setting[-1] == "'" else None
            return _setting(setting, "FALSE") if value is None else f"CAST({string_literal(value)} AS VARCHAR)"
        case "current_setting", [setting, missing_ok]:
            return _setting(setting, missing_ok)
        case "pg_backend_pid", []:
            return f"CAST({view.process_id} AS INTEGER)"
        case "set_config", _:
            raise SqlError(
                "set_config is supported only on the PostgreSQL port, and only as the last columns of a simple SELECT\n"
                "Run SELECT set_config(name, value, is_local) as a separate statement, or use SET.",
                "Not implemented",
            )
    raise SqlError(f"No function matches {name} with {len(arguments)} arguments", "Unknown Function")


def _list(names: Sequence[str]) -> str:
    return f"CAST(ARRAY[{', '.join(map(string_literal, names))}] AS VARCHAR[])"


def _setting(name: str, missing_ok: str) -> str:
    name = f"CAST({name} AS VARCHAR)"
    error = f"error('unrecognized configuration parameter \"' || {name} || '\"')"
    missing = f"CASE WHEN {name} IS NOT NULL AND NOT CAST({missing_ok} AS BOOLEAN) THEN {error} END"
    return f"coalesce({lookup('dsdb_settings', f'lower({name})')}, {missing})"
