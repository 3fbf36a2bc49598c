"""Translates FROM clauses.

Every item gets a unique alias and every column reference is qualified, so DuckDB never applies its own name resolution
rules. Those rules ignore case, and prefer aliases in different clauses than PostgreSQL does.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from dsdbd.sql.catalog.definitions import definitions
from dsdbd.sql.catalog.names import INFORMATION_SCHEMA, PG_CATALOG
from dsdbd.sql.postgresql import calls, casts, comparisons
from dsdbd.sql.postgresql.environment import CatalogStatement, Environment
from dsdbd.sql.postgresql.errors import invalid, unsupported
from dsdbd.sql.postgresql.expressions import Expressions
from dsdbd.sql.postgresql.parser import Node, names, unwrap
from dsdbd.sql.postgresql.scopes import Column, Namespace, Query, Scope, column_name
from dsdbd.sql.postgresql.types import INT8, Expr, from_arrow, repeatable
from dsdbd.sql.statements.statement import quoted

_COLUMN_WORK = 50


class Source(msgspec.Struct, frozen=True):
    """A FROM item translated to DuckDB SQL.

    ``relations`` pairs each table name or alias in the item with its columns. ``columns`` lists the columns that can be
    referenced without a table name.
    """

    sql: str
    relations: list[tuple[tuple[str, ...], Namespace]]
    columns: list[Column]


def table_path(fields: Node) -> tuple[str, ...]:
    """Return the parts of the qualified table name in a ``RangeVar`` node of PostgreSQL's parse tree."""
    return tuple(fields[key] for key in ("catalogname", "schemaname", "relname") if key in fields)


def is_catalog_relation(path: tuple[str, ...]) -> bool:
    """Return whether a table name refers to ``pg_catalog`` or ``information_schema``."""
    if len(path) > 1:
        return path[-2] in (PG_CATALOG, INFORMATION_SCHEMA)
    return path[0].startswith("pg_") and path[0] in definitions()


def translate_source(environment: Environment, node: Node, scope: Scope, lateral: Scope) -> Source:
    """Translate a FROM item to DuckDB SQL.

    ``lateral`` is the name scope for LATERAL references, which includes the preceding FROM items. ``scope`` does not
    include them.
    """
    kind, fields = unwrap(node)
    if kind == "RangeVar":
        source = _table(environment, fields, scope)
    elif kind == "RangeSubselect":
        query = environment.query(fields["subquery"]["SelectStmt"], lateral if fields.get("lateral") else scope)
        source = derived_table(environment, f"({query.sql})", query.columns)
    elif kind == "RangeFunction":
        source = _function(environment, fields, lateral)
    elif kind == "JoinExpr":
        source = _join(environment, fields, scope, lateral)
    else:
        raise unsupported("TABLESAMPLE, XMLTABLE and JSON_TABLE")
    environment.charge(len(source.sql) + _COLUMN_WORK * len(source.columns))
    if "alias" not in fields:
        return source
    columns = renamed(source.columns, names(fields["alias"].get("colnames", ())))
    return Source(source.sql, [((fields["alias"]["aliasname"],), Namespace(columns))], columns)


def renamed(columns: Sequence[Column], aliases: Sequence[str]) -> list[Column]:
    """Return ``columns`` with the leading columns renamed to ``aliases``."""
    if len(aliases) > len(columns):
        raise invalid(f"{len(aliases)} column aliases are specified for {len(columns)} columns")
    return [
        *(Column(alias, column.expr) for alias, column in zip(aliases, columns, strict=False)),
        *columns[len(aliases) :],
    ]


def derived_table(environment: Environment, sql: str, columns: Sequence[Column]) -> Source:
    """Return a FROM item for a parenthesized query or for the name of a common table expression."""
    alias = environment.alias()
    visible = [
        Column(column.name, Expr(f"{alias}.c{index}", casts.resolved(column.expr).type))
        for index, column in enumerate(columns)
    ]
    return Source(f"{sql} AS {alias}({', '.join(f'c{index}' for index in range(len(columns)))})", [], visible)


def _table(environment: Environment, fields: Node, scope: Scope) -> Source:
    path = table_path(fields)
    for level in scope.levels() if len(path) == 1 else ():
        if query := level.common_tables.get(path[0]):
            source = derived_table(environment, query.sql, query.columns)
            return Source(source.sql, [(path, Namespace(source.columns))], source.columns)
        if path[0] in level.undefined_tables:
            raise unsupported(f'this reference to "{path[0]}" before its definition in WITH RECURSIVE')
    if is_catalog_relation(path):
        raise CatalogStatement(f"the relation {path[-1]}")
    written = tuple(map(environment.full_name, path))
    table, alias = environment.find_table(written), environment.alias()
    columns = [
        Column(name, Expr(f"{alias}.{quoted(name)}", from_arrow(kind)), name in table.hidden)
        for name, kind in table.columns.items()
    ]
    namespace = Namespace(columns)
    relations = [((*qualifier, path[-1]), namespace) for qualifier in {(), path[:-1], *table.qualifiers}]
    return Source(f"{'.'.join(map(quoted, written))} AS {alias}", relations, columns)


def _function(environment: Environment, fields: Node, lateral: Scope) -> Source:
    if len(fields["functions"]) > 1 or "coldeflist" in fields:
        raise unsupported("ROWS FROM and column definition lists")
    node, expressions = fields["functions"][0]["List"]["items"][0], Expressions(environment, lateral)
    function = column_name(node, {})
    name = fields["alias"]["aliasname"] if "alias" in fields else function
    if function == "unnest" and len(node.get("FuncCall", {}).get("args", ())) > 1:
        arrays = expressions.translate_all(node["FuncCall"]["args"])
        return _zipped(environment, name, arrays, has_ordinality=fields.get("ordinality", False))
    rows = calls.rows_of(expressions, node["FuncCall"]) if "FuncCall" in node else None
    if rows is None:
        value = casts.resolved(expressions.translate(node))
        if function == "regexp_matches":
            raise unsupported("regexp_matches() in FROM", "Call it in the select list of a subquery.")
        element, call = value.type, f"unnest([{value}])"
    else:
        # The table function generate_series produces its rows as they are needed.
        element, call = rows.type.element, rows.sql if rows.sql.startswith("generate_series(") else f"unnest({rows})"
    columns = [Column(name, Expr(f"CAST(f.value AS {element.duckdb})", element))]
    if fields.get("ordinality"):
        columns.append(Column("ordinality", Expr("f.place", INT8)))
    listed = ", ".join(column.expr.sql for column in columns)
    table = f"{call} WITH ORDINALITY AS f(value, place)" if len(columns) > 1 else f"{call} AS f(value)"
    source = derived_table(environment, f"(SELECT {listed} FROM {table})", columns)
    return Source(source.sql, [((name,), Namespace(source.columns))], source.columns)


def _zipped(environment: Environment, name: str, arrays: Sequence[Expr], *, has_ordinality: bool) -> Source:
    """Translate ``unnest(a, b)``, which pads the shorter arrays with NULL."""
    if not all(array.type.is_array for array in arrays):
        raise unsupported("unnest() of anything other than arrays")
    columns = [Column("unnest", Expr(f"unnest({array})", array.type.element)) for array in arrays]
    if has_ordinality:
        longest = f"greatest({', '.join(f'len({repeatable(array)})' for array in arrays)})"
        columns.append(Column("ordinality", Expr(f"unnest(generate_series(1, {longest}))", INT8)))
    source = derived_table(environment, f"(SELECT {', '.join(column.expr.sql for column in columns)})", columns)
    return Source(source.sql, [((name,), Namespace(source.columns))], source.columns)


def _join(environment: Environment, fields: Node, scope: Scope, lateral: Scope) -> Source:
    if "join_using_alias" in fields:
        raise unsupported("an alias for a USING clause")
    kind = fields["jointype"].removeprefix("JOIN_")
    left = translate_source(environment, fields["larg"], scope, lateral)
    with_left = Scope(lateral)
    with_left.add(left.relations, left.columns)
    right = translate_source(environment, fields["rarg"], scope, with_left)
    relations, columns = left.relations + right.relations, left.columns + right.columns
    if "quals" in fields:
        both = Scope(scope)
        both.add(relations, columns)
        condition = Expressions(environment, both).condition(fields["quals"])
    else:
        shared = names(fields.get("usingClause", ()))
        if fields.get("isNatural"):
            right_names = {column.name for column in right.columns if not column.is_hidden}
            shared = [column.name for column in left.columns if column.name in right_names and not column.is_hidden]
        condition, merged = _using(kind, shared, Namespace(left.columns), Namespace(right.columns))
        omitted = set(shared)
        columns = merged + [column for column in columns if column.name not in omitted]
    second = f"({right.sql})" if "JoinExpr" in fields["rarg"] else right.sql
    return Source(f"{left.sql} {kind} JOIN {second} ON {condition}", relations, columns)


def _using(kind: str, shared: Sequence[str], left: Namespace, right: Namespace) -> tuple[Expr, list[Column]]:
    """Return the condition and the merged columns of a join with USING."""
    conditions, merged = [], []
    for name in shared:
        first, second = left.find(name), right.find(name)
        if first is None or second is None:
            raise invalid(f'column "{name}" of the USING clause not found in both tables', "Unknown Column")
        conditions.append(comparisons.compare("=", first.expr, second.expr))
        one, other = casts.unify([first.expr, second.expr])
        if kind == "INNER" and first.expr.type.name != one.type.name:  # PostgreSQL prefers the column without a cast
            one = other
        value = {"RIGHT": other, "FULL": Expr(f"coalesce({one}, {other})", one.type)}.get(kind, one)
        merged.append(Column(name, value))
    return comparisons.connect("AND", conditions), merged


def as_source(environment: Environment, query: Query) -> Source:
    """Return a FROM item for a query."""
    return derived_table(environment, f"({query.sql})", query.columns)
