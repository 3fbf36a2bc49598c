"""Connects the ``postgresql`` dialect to a worker's DuckDB instance and to the daemon's tables."""

from __future__ import annotations

import functools
import inspect
import re
from typing import TYPE_CHECKING, Any

from dsdbd.query import decode_schema
from dsdbd.sql import protocol
from dsdbd.sql.postgresql import runtime
from dsdbd.sql.postgresql.environment import Table
from dsdbd.sql.postgresql.translation import Translation, translate
from dsdbd.sql.tables.table import columns_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.sql.worker.functions import Functions

_TYPED_FIELD = re.compile(r'(?<=")[^"]*+(?=")')


def prepare_connection(connection: Any) -> None:
    """Apply the dialect's settings and register its functions on a new DuckDB connection."""
    for name, value in runtime.SETTINGS.items():
        connection.execute(f"SET {name} = '{value}'")
    for function in runtime.FUNCTIONS:
        # DuckDB counts the parameters in the Python signature.
        call: Any = functools.partial(function.apply)
        call.__signature__ = inspect.Signature(
            [
                inspect.Parameter(f"column{index}", inspect.Parameter.POSITIONAL_ONLY)
                for index in range(len(function.parameters))
            ]
        )
        connection.create_function(
            function.name, call, list(function.parameters), function.result, type="arrow", null_handling="special"
        )


def translate_query(
    text: str, client: protocol.Client, functions: Functions, find: Callable[[tuple[str, ...]], protocol.FoundTable]
) -> Translation | None:
    """Return the translation of a query, or None if it does not need one. Raises SqlError and RequestFailed."""
    optional = {"time_ns", *(name.lower() for name in _TYPED_FIELD.findall(text) if "::" in name)}

    def find_table(path: tuple[str, ...]) -> Table:
        found = find(path)
        if not found.policy:
            return Table({field.name: field.type for field in protocol.decode_rows(found.content)[0]}, found.qualifiers)
        (schema,) = decode_schema(found.content).values()
        columns: dict[str, Any] = {}
        for column in columns_of(schema, optional):
            columns.setdefault(column.name if column.stored_name in columns else column.stored_name, column.type)
        hidden = columns.keys() - {name for one in columns_of(schema) for name in (one.name, one.stored_name)}
        return Table(columns, found.qualifiers, frozenset(hidden))

    signatures = {function.name: (function.parameters, function.result) for function in functions.found}
    return translate(text, find_table, signatures, client.literal_context, client.parameter_types)
