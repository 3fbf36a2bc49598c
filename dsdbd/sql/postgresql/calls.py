"""Translates function calls, including the clauses of aggregates and window functions."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from dsdbd.sql.catalog.functions import FUNCTIONS as CATALOG_FUNCTIONS
from dsdbd.sql.postgresql import aggregates, casts, strings
from dsdbd.sql.postgresql.datetimes import define_datetimes, series
from dsdbd.sql.postgresql.environment import CatalogStatement, Environment
from dsdbd.sql.postgresql.errors import bad_argument, fail, invalid, unsupported
from dsdbd.sql.postgresql.numbers import define_numbers
from dsdbd.sql.postgresql.parser import Node, names
from dsdbd.sql.postgresql.scopes import Scope
from dsdbd.sql.postgresql.signatures import Signatures
from dsdbd.sql.postgresql.types import (
    DATETIMES,
    INT8,
    INTERVAL,
    NAMES,
    NUMERIC,
    TEXT,
    Expr,
    Type,
    from_duckdb,
    repeatable,
)
from dsdbd.sql.statements.row_order import TRANSLATED_CALLS
from dsdbd.sql.statements.statement import quoted

_INTERVAL_PARAMETERS = ("years", "months", "weeks", "days", "hours", "mins", "secs")
_FRAME_UNITS = {0x2: "RANGE", 0x4: "ROWS", 0x8: "GROUPS"}
_FRAME_STARTS = {0x20: "UNBOUNDED PRECEDING", 0x200: "CURRENT ROW", 0x800: "{} PRECEDING", 0x2000: "{} FOLLOWING"}
_FRAME_ENDS = {0x100: "UNBOUNDED FOLLOWING", 0x400: "CURRENT ROW", 0x1000: "{} PRECEDING", 0x4000: "{} FOLLOWING"}
_FRAME_EXCLUSIONS = {0x8000: " EXCLUDE CURRENT ROW", 0x10000: " EXCLUDE GROUP", 0x20000: " EXCLUDE TIES"}
"""Maps the bits of ``frameOptions`` in PostgreSQL's parse tree to the SQL text of a window frame.

The lowest bit is set if the window has a frame clause.
"""


class ExpressionTranslator(Protocol):
    """Translates the arguments and clauses of a function call. ``expressions.Expressions`` implements it."""

    environment: Environment
    scope: Scope

    def translate(self, node: Node) -> Expr:
        """Translate an expression."""

    def translate_all(self, nodes: Sequence[Node]) -> list[Expr]:
        """Translate a list of expressions."""

    def condition(self, node: Node) -> Expr:
        """Translate an expression that must be a boolean."""


def _scalars() -> Signatures:
    table = Signatures()
    define_numbers(table)
    strings.define_strings(table)
    define_datetimes(table)
    # sql/catalog replaces these calls in the translated statement.
    table.define("version() text", "version()")
    table.define("current_schema() name", "current_schema()")
    table.define("current_schemas(bool) name[]", "current_schemas({0})")
    table.define("current_database() name", "current_database()")
    table.define("current_setting(text) text", "current_setting({0})")
    table.define("current_setting(text, bool) text", "current_setting({0}, {1})")
    table.define("set_config(text, text, bool) text", "set_config({0}, {1}, {2})")
    table.define("quote_ident(text) text", "quote_ident({0})")
    table.define("pg_is_in_recovery() bool", "pg_is_in_recovery()")
    table.define("pg_backend_pid() int4", "CAST(pg_backend_pid() AS INTEGER)")
    return table


def _numeric_series(*arguments: Expr) -> Expr:
    listed = ", ".join(one.sql if one.type == TEXT else casts.digits(one) for one in arguments)
    return Expr(f"postgres_numeric_series({listed})", NUMERIC.array)


def _sets() -> Signatures:
    """Return the overloads of the set-returning functions, such as ``generate_series``.

    These functions are translated to expressions that return arrays.
    """
    table = Signatures()
    zero_step = bad_argument("step size cannot equal zero")
    step = f"CASE WHEN {{2}} = 0 THEN {fail(zero_step, 'BIGINT')} ELSE {{2}} END"
    table.define("generate_series(T, T) T[]", "generate_series({0}, {1})", ("int4", "int8"))
    table.define("generate_series(T, T, T) T[]", f"generate_series({{0}}, {{1}}, {step})", ("int4", "int8"))
    table.define("generate_series(T, T, interval)", series, DATETIMES[1:])
    table.define("generate_series(numeric, numeric)", lambda *bounds: _numeric_series(*bounds, casts.string("1")))
    table.define("generate_series(numeric, numeric, numeric)", _numeric_series)
    for name in ("regexp_split_to_", "string_to_"):
        table.overloads[f"{name}table"] = SCALARS.overloads[f"{name}array"]
    return table


SCALARS = _scalars()
SETS = _sets()


def function_name(fields: Node) -> str:
    """Return the function name from a ``FuncCall`` node."""
    *schema, name = names(fields["funcname"])
    if schema == ["information_schema"]:
        raise CatalogStatement(f"the function {name}")
    if schema not in ([], ["pg_catalog"], ["public"]) or fields.get("func_variadic"):
        raise unsupported(f"this call of {'.'.join([*schema, name])}")
    return name


def rows_of(expressions: ExpressionTranslator, fields: Node) -> Expr | None:
    """Translate a call of a set-returning function to an array of its rows. Return None for any other function."""
    name = function_name(fields)
    if name != "unnest" and name not in SETS.overloads:
        return None
    arguments = expressions.translate_all(fields.get("args", ()))
    if name != "unnest":
        return SETS.call(name, arguments)
    if len(arguments) != 1 or not arguments[0].type.is_array:
        raise unsupported("unnest() of anything other than one array")
    return arguments[0]


def translate_call(expressions: ExpressionTranslator, fields: Node) -> Expr:
    """Translate a function call (a ``FuncCall`` node of PostgreSQL's parse tree) to a DuckDB expression."""
    name, nodes = function_name(fields), fields.get("args", ())
    if name in aggregates.AGGREGATES or name in aggregates.WINDOW_FUNCTIONS:
        return _aggregate(expressions, name, fields)
    if any(key in fields for key in ("over", "agg_order", "agg_filter", "agg_distinct", "agg_star")):
        raise unsupported(f"the aggregate or window function {name}")
    if rows := rows_of(expressions, fields):
        return Expr(f"CAST(unnest({rows}) AS {rows.type.element.duckdb})", rows.type.element)
    arguments = expressions.translate_all(_interval_arguments(nodes) if name == "make_interval" else nodes)
    if name == "regexp_matches" and len(arguments) in (2, 3):
        return strings.all_matches(*(casts.cast(argument, TEXT) for argument in arguments))
    if name in SCALARS.overloads:
        return SCALARS.call(name, arguments)
    if name in expressions.environment.functions:
        return _user_function(name, arguments, *expressions.environment.functions[name])
    if name in ("locf", "interpolate") and len(arguments) == 1:  # sql/influxdb3 replaces these calls
        value = casts.resolved(arguments[0])
        value = casts.cast(value, Type("float8")) if name == "interpolate" and value.type.name == "numeric" else value
        return Expr(f"{name}({value})", value.type)
    if name in NAMES and len(arguments) == 1:  # date(time)
        return casts.cast(arguments[0], Type(name))
    if expr := strings.polymorphic(name, arguments):
        return expr
    if name in CATALOG_FUNCTIONS:
        raise CatalogStatement(f"the function {name}")
    return SCALARS.call(name, arguments)


def _interval_arguments(nodes: Sequence[Node]) -> list[Node]:
    """Return all arguments of ``make_interval`` in order."""
    given: dict[str, Node] = dict.fromkeys(_INTERVAL_PARAMETERS, {"A_Const": {"ival": {}}})  # noqa: RUF024
    for position, node in zip(_INTERVAL_PARAMETERS, nodes, strict=False):
        named = node.get("NamedArgExpr", {"name": position, "arg": node})
        given[named["name"]] = named["arg"]
    return [*given.values(), *nodes[len(_INTERVAL_PARAMETERS) :]]


def _user_function(name: str, arguments: Sequence[Expr], parameters: Sequence[str], result: str) -> Expr:
    if len(arguments) != len(parameters):
        raise invalid(f"No function matches the call: {name}() takes {len(parameters)} arguments", "Unknown Function")
    converted = []
    for argument, kind in zip(arguments, map(from_duckdb, parameters), strict=True):
        if kind.name != "other" and not casts.is_implicit(argument.type.name, kind.name):
            raise invalid(
                f"No function matches the call: {name}() takes {kind.name}, not {argument.type.name}",
                "Unknown Function",
            )
        converted.append(casts.resolved(argument) if kind.name == "other" else casts.cast(argument, kind))
    return Expr(f"{quoted(name)}({', '.join(one.sql for one in converted)})", from_duckdb(result))


def _aggregate(expressions: ExpressionTranslator, name: str, fields: Node) -> Expr:
    over = f" OVER ({_window(expressions, fields['over'])})" if "over" in fields else ""
    sorts = [node["SortBy"] for node in fields.get("agg_order", ())]
    expressions.scope.aggregate_depth += not over
    nodes = fields.get("args", ())
    if name == "count" and len(nodes) == 1 and "RowExpr" in nodes[0]:  # count(DISTINCT (a, b))
        entries = map(sort_term, expressions.translate_all(nodes[0]["RowExpr"].get("args", ())))
        arguments = [Expr(f"row({', '.join(entries)})", Type("other"))]
    elif name == "count" and "agg_distinct" not in fields and (marker := _row_marker(expressions, nodes)):
        arguments = [marker]
    else:
        arguments = expressions.translate_all(nodes)
    if name in ("first", "last") and len(arguments) == 1 and not (over or sorts):
        columns = expressions.scope.columns
        arguments += [time.expr] if (time := columns.find("time_ns") or columns.find("time")) else []
        name = TRANSLATED_CALLS[name] if time and expressions.environment.has_sorted_query else name
    ordered = expressions.translate_all([sort["node"] for sort in sorts])
    condition = ""
    if "agg_filter" in fields:
        test = expressions.condition(fields["agg_filter"])
        condition, ordered = f" FILTER (WHERE {test})", [_guarded(one, test) for one in ordered]
        arguments = arguments if fields.get("agg_within_group") else [_guarded(one, test) for one in arguments]
    expressions.scope.aggregate_depth -= not over
    call = aggregates.Call(name, fields.get("agg_distinct", False), "", condition + over)
    if fields.get("agg_within_group"):
        if len(sorts) != 1:
            raise unsupported(f"{name}() with several WITHIN GROUP columns")
        return aggregates.ordered_set(name, arguments, ordered[0], call, is_descending="DESC" in direction(sorts[0]))
    if name in aggregates.WINDOW_FUNCTIONS:
        return aggregates.window_function(name, arguments, call)
    terms = [sort_term(expr) + direction(sort) for expr, sort in zip(ordered, sorts, strict=True)]
    if name in ("array_agg", "string_agg") and not (sorts or over):
        if call.is_distinct:  # PostgreSQL sorts the values to find the duplicates
            terms = [sort_term(repeatable(one)) for one in arguments[:1] if one.literal is None]
        elif expressions.environment.has_sorted_query:
            # With several threads, DuckDB does not aggregate the rows in the order of the subquery.
            raise unsupported(f"{name}() that relies on a sorted subquery", f"Put ORDER BY inside {name}().")
    return aggregates.aggregate(name, arguments, aggregates.Call(name, call.is_distinct, order_by(terms), call.suffix))


def _row_marker(expressions: ExpressionTranslator, nodes: Sequence[Node]) -> Expr | None:
    """Return the time column as a stand-in for an argument such as ``cpu.*`` in ``count(cpu.*)``.

    The time column is NULL only if an outer join found no matching row. Return None for any other argument.
    """
    path = names(nodes[0].get("ColumnRef", {}).get("fields", ())) if len(nodes) == 1 else ()
    if len(path) < 2 or path[-1]:
        return None
    columns = expressions.scope.relation(path[:-1]).columns
    is_one_table = len({column.expr.sql.partition(".")[0] for column in columns}) == 1
    return columns[0].expr if is_one_table and columns[0].expr.sql.endswith('."time"') else None


def _guarded(argument: Expr, condition: Expr) -> Expr:
    """Wrap an aggregate argument in CASE so that it cannot fail on the rows that FILTER excludes.

    DuckDB evaluates the argument for those rows too.
    """
    if '"#t' not in argument.sql or "(" not in argument.sql or condition.is_volatile:
        return argument
    sql, as_double, as_digits = (
        form and f"CASE WHEN {condition} THEN {form} END"
        for form in (argument.sql, argument.as_double, argument.as_digits)
    )
    return Expr(sql, argument.type, as_double=as_double, as_digits=as_digits)


def sort_term(expr: Expr) -> str:
    """Return the SQL for a sort or grouping key.

    A constant is wrapped in a cast, because DuckDB would treat a bare constant as a column position.
    """
    expr = casts.resolved(expr)
    key = casts.sort_key(expr)
    return (
        f"CAST({key} AS {expr.type.duckdb})" if key[0].isdecimal() or key[0] == "'" or key in ("true", "false") else key
    )


def direction(sort: Node) -> str:
    """Return the SQL for the direction and NULL order of a ``SortBy`` node.

    The default NULL order is omitted, because it is configured on the DuckDB instance.
    """
    if sort["sortby_dir"] == "SORTBY_USING":
        raise unsupported("ORDER BY with USING")
    nulls = {"SORTBY_NULLS_FIRST": " NULLS FIRST", "SORTBY_NULLS_LAST": " NULLS LAST"}.get(sort["sortby_nulls"], "")
    return (" DESC" if sort["sortby_dir"] == "SORTBY_DESC" else "") + nulls


def order_by(terms: Sequence[str]) -> str:
    """Return an ORDER BY clause with a leading space, or an empty string."""
    return f" ORDER BY {', '.join(terms)}" if terms else ""


def _window(expressions: ExpressionTranslator, window: Node) -> str:
    if "name" in window:  # OVER w
        window = _named_window(expressions, window["name"])
    if "refname" in window:
        window = _named_window(expressions, window["refname"]) | window
    partitions = [sort_term(expr) for expr in expressions.translate_all(window.get("partitionClause", ()))]
    sorts = [node["SortBy"] for node in window.get("orderClause", ())]
    ordered = expressions.translate_all([sort["node"] for sort in sorts])
    text = f"PARTITION BY {', '.join(partitions)}" if partitions else ""
    text += order_by([sort_term(expr) + direction(sort) for expr, sort in zip(ordered, sorts, strict=True)])
    options = window["frameOptions"]
    if not options & 1:
        return text
    unit, start, end, exclusion = (
        next((clause for bit, clause in table.items() if options & bit), "")
        for table in (_FRAME_UNITS, _FRAME_STARTS, _FRAME_ENDS, _FRAME_EXCLUSIONS)
    )
    first, last = (
        _frame_offset(expressions.translate(window[key]), ordered if unit == "RANGE" else None) if key in window else ""
        for key in ("startOffset", "endOffset")
    )
    return f"{text} {unit} BETWEEN {start.format(first)} AND {end.format(last)}{exclusion}"


def _named_window(expressions: ExpressionTranslator, name: str) -> Node:
    if name not in expressions.scope.windows:
        raise invalid(f'window "{name}" does not exist')
    return expressions.scope.windows[name]


def _frame_offset(offset: Expr, ordered: Sequence[Expr] | None) -> str:
    """Return the SQL for ``n`` in a window frame bound such as ``n PRECEDING``.

    ``ordered`` is the ORDER BY list of a RANGE frame, and None for other frames.
    """
    if ordered is None:
        return casts.cast(offset, INT8).sql
    if len(ordered) != 1 or casts.needs_key(ordered[0]) or ordered[0].type.name in ("time", "interval"):
        raise unsupported("RANGE with an offset for this ORDER BY clause")
    offset = casts.cast(offset, INTERVAL if ordered[0].type.name in DATETIMES else Type(ordered[0].type.name))
    if casts.needs_key(offset) or (offset.type.scale or 0) > (ordered[0].type.scale or 0):
        raise unsupported("a RANGE offset with more decimal places than the ORDER BY expression")
    return offset.sql
