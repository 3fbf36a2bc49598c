"""Translates one PostgreSQL statement into a DuckDB statement. This is the dialect's entry point."""

from __future__ import annotations

import functools
from collections.abc import Sequence
from typing import Any

import msgspec
import pyarrow as pa

from dsdbd.sql.interface import SqlError
from dsdbd.sql.literals.timestamps import Context
from dsdbd.sql.postgresql import casts, values
from dsdbd.sql.postgresql.environment import CatalogStatement, Environment, FindTable, UserFunctions
from dsdbd.sql.postgresql.errors import unsupported
from dsdbd.sql.postgresql.parser import Node, names, parse, too_complex
from dsdbd.sql.postgresql.queries import translate_query
from dsdbd.sql.postgresql.scopes import Scope
from dsdbd.sql.postgresql.sources import is_catalog_relation, table_path
from dsdbd.sql.postgresql.types import NAMES, TEXT, UNKNOWN, Parameter, Type
from dsdbd.sql.statements.statement import nodes


class Translation(msgspec.Struct, frozen=True):
    """A statement for DuckDB, with PostgreSQL's names and types for its result columns and its parameter types."""

    text: str
    names: tuple[str, ...]
    types: tuple[Type, ...]
    parameters: tuple[Any, ...]
    """The Arrow type of each parameter."""

    def schema(self, duckdb_schema: Any) -> Any:
        """Return the Arrow schema of the result for the client, given the schema that DuckDB returns."""
        kinds = [
            given if kind.name == "other" or (kind == TEXT and pa.types.is_dictionary(given)) else kind.arrow
            for kind, given in zip(self.types, duckdb_schema.types, strict=True)
        ]
        return pa.schema(list(zip(self.names, kinds, strict=True)))


def converted(batch: Any, schema: Any) -> Any:
    """Cast a DuckDB batch to ``Translation.schema``, because DuckDB does not preserve the type of a NULL."""
    columns = [
        pa.nulls(len(column), kind) if column.null_count == len(column) else column.cast(kind)
        for column, kind in zip(batch.columns, schema.types, strict=True)
    ]
    return pa.record_batch(columns, schema=schema)


def translate(
    text: str, find_table: FindTable, functions: UserFunctions, context: Context, parameter_types: Sequence[str] = ()
) -> Translation | None:
    """Translate a query. Raises SqlError.

    Args:
        text: The statement, without EXPLAIN.
        find_table: Looks up the tables of the statement.
        functions: The user-defined functions.
        context: The session settings that affect literals.
        parameter_types: The type name that the client declared for each parameter, or an empty string.

    Returns:
        None if the statement is not a single query, or if it only reads PostgreSQL's catalogs.

    """
    values.CONTEXT.set(context)
    values.INTERVALS.set({})
    try:
        statements = parse(text)
        if len(statements) != 1 or "SelectStmt" not in statements[0]:
            return None
        environment = Environment(text, functools.cache(find_table), functions, translate_query)
        return _translate(statements[0]["SelectStmt"], environment, parameter_types)
    except RecursionError:
        raise too_complex() from None


def _translate(select: Node, environment: Environment, parameter_types: Sequence[str]) -> Translation | None:
    try:
        for number, name in enumerate(parameter_types, 1):
            environment.parameters[number] = Parameter(number, _declared(name))
        query = environment.query(select, Scope())
    except (CatalogStatement, SqlError) as error:
        catalogs, others = _tables(select)
        if isinstance(error, SqlError) and (others or not catalogs):
            raise
        if others:
            raise unsupported(f"{error} in a statement that also reads the table {others[0]}") from None
        if not catalogs and _needs_translation(select):
            raise unsupported(f"{error} in a statement with JSON, numeric or floating-point values") from None
        return None
    numbers = range(1, max(environment.parameters, default=0) + 1)
    parameters = [environment.parameters.get(number, Parameter(number)).type for number in numbers]
    return Translation(
        query.sql,
        tuple(column.name for column in query.columns),
        tuple(casts.resolved(column.expr).type for column in query.columns),
        tuple((TEXT if kind == UNKNOWN else kind).arrow for kind in parameters),
    )


def _declared(name: str) -> Type:
    element = name.removeprefix("_")
    if element in ("", "unknown"):
        return UNKNOWN
    if element not in NAMES:
        raise CatalogStatement(f"a parameter of type {name}")
    return Type(element) if element == name else Type(element).array


def _tables(select: Node) -> tuple[list[str], list[str]]:
    """Return the names of the catalog relations and of the other tables that a statement reads."""
    found = list(nodes(select))
    defined = {(node["ctename"],) for node in found if "ctename" in node}
    paths = [table_path(node) for node in found if "relname" in node]
    catalogs = [path[-1] for path in paths if is_catalog_relation(path)]
    return catalogs, [path[-1] for path in paths if path not in defined and not is_catalog_relation(path)]


def _needs_translation(select: Node) -> bool:
    """Return whether a statement would give a wrong result if it bypassed the ``postgresql`` dialect's translator.

    Without translation, DuckDB would lose digits of some numbers, or format JSON differently.
    """
    if any("fval" in node or "json_build_object" in names(node.get("funcname", ())) for node in nodes(select)):
        return True
    types = (node["typeName"] for node in nodes(select) if "typeName" in node)
    return any(names(kind["names"])[-1] in ("numeric", "float8") and "typmods" not in kind for kind in types)
