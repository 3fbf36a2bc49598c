"""Wildcard and regex expansion for the select list and GROUP BY, and the naming of result columns."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Set

from msgspec.structs import replace

from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.influxql.constant_folding import fold_constants
from dsdbd.influxql.format.expressions import column_name
from dsdbd.limits import MAX_WILDCARD_TAGS
from dsdbd.model.field_type import FieldType
from dsdbd.model.patterns import pattern_of
from dsdbd.query.functions import math_functions
from dsdbd.query.schema import MeasurementSchema, SubqueryColumns

_NUMBERS = frozenset({FieldType.FLOAT, FieldType.INTEGER})
_WILDCARD_TYPES: dict[str, frozenset[FieldType]] = {
    **dict.fromkeys(("count", "first", "last", "distinct", "elapsed", "mode", "sample"), frozenset(FieldType)),
    **dict.fromkeys(("min", "max"), _NUMBERS | {FieldType.BOOLEAN}),
}
_FOLDABLE = frozenset({ast.ParenExpr, ast.BinaryExpr, ast.Call})


def simplify_select(select: ast.Select) -> ast.Select:
    """Fold the constants in the calls and GROUP BY dimensions of a statement and its subqueries."""
    fields = tuple([_simplify_field(field) for field in select.fields])
    dimensions = tuple([simplify_dimension(expr) for expr in select.dimensions])
    sources = tuple(
        ast.SubQuery(simplify_select(source.statement)) if type(source) is ast.SubQuery else source
        for source in select.sources
    )
    return replace(select, fields=fields, dimensions=dimensions, sources=sources)


def _simplify_field(field: ast.Field) -> ast.Field:
    expr = _simplify(field.expr)
    return field if expr is field.expr else replace(field, expr=expr)


def simplify_dimension(expr: ast.Expr) -> ast.Expr:
    """Simplify ``(host)`` to ``host``, and ``time((1m))`` to ``time(1m)``."""
    return fold_constants(expr) if type(expr) is ast.ParenExpr else _simplify(expr)


def _simplify(expr: ast.Expr) -> ast.Expr:
    """Simplify ``mean((f))`` to ``mean(f)``, and ``percentile(f, 20 + 30)`` to ``percentile(f, 50)``."""
    if type(expr) is ast.VarRef:
        return expr
    if type(expr) is ast.Call:
        return expr if _FOLDABLE.isdisjoint(map(type, expr.args)) else fold_constants(expr)
    match expr:
        case ast.ParenExpr(inner):
            simplified = _simplify(inner)
            return expr if simplified is inner else ast.ParenExpr(simplified)
        case ast.BinaryExpr(op, lhs, rhs):
            left, right = _simplify(lhs), _simplify(rhs)
            return expr if left is lhs and right is rhs else ast.BinaryExpr(op, left, right)
    return expr


def is_time_column(expr: ast.Expr) -> bool:
    """Return True if the expression is the ``time`` column, which every result includes implicitly."""
    return type(expr) is ast.VarRef and expr.name == "time"


def expand_fields(
    fields: Iterable[ast.Field], schema: MeasurementSchema, grouped: frozenset[str]
) -> tuple[ast.Field, ...]:
    """Expand wildcards and regexes into columns. ``grouped`` holds the GROUP BY tags, which ``*`` excludes."""
    expanded: list[ast.Field] = []
    for field in fields:
        expr = field.expr
        while isinstance(expr, ast.ParenExpr):
            expr = expr.expr
        match expr:
            case ast.Call():
                expanded += _expand_call(field, expr, schema)
            case ast.Wildcard() | ast.RegexLiteral():
                expanded += [ast.Field(ref) for ref in _wildcard_columns(expr, schema, grouped)]
            case _:
                expanded.append(field)
    return tuple(expanded)


def _name_filter(expr: ast.Wildcard | ast.RegexLiteral) -> Callable[[str], bool]:
    if isinstance(expr, ast.Wildcard):
        return lambda _: True
    return pattern_of(expr.pattern).matches


def _wildcard_columns(
    expr: ast.Wildcard | ast.RegexLiteral, schema: MeasurementSchema, grouped: frozenset[str]
) -> list[ast.Expr]:
    """Return the fields and tags that a wildcard matches, sorted by name, with a field before a same-named tag."""
    accepts = _name_filter(expr)
    kind = expr.kind if isinstance(expr, ast.Wildcard) else ast.WildcardKind.ANY
    columns: list[tuple[str, int, str]] = []
    if kind is not ast.WildcardKind.TAG:
        columns += [(name, 0, "field") for name in schema.fields if accepts(name)]
    if schema.subquery is not None:
        columns = _subquery_wildcard_columns(columns, schema.subquery, kind, accepts)
    if kind is not ast.WildcardKind.FIELD:
        columns += [(name, 1, "tag") for name in _accepted(schema.tags - grouped, accepts)]
    return [ast.VarRef(name, cast) for name, _, cast in sorted(columns)]


def _subquery_wildcard_columns(
    fields: list[tuple[str, int, str]],
    subquery: SubqueryColumns,
    kind: ast.WildcardKind,
    accepts: Callable[[str], bool],
) -> list[tuple[str, int, str]]:
    """Return the subquery columns that a wildcard matches, including tag columns and columns without values."""
    columns = [field for field in fields if field[0] not in subquery.tags]
    if kind is not ast.WildcardKind.FIELD:
        columns += [(name, 1, "tag") for name in subquery.tags if accepts(name)]
    if kind is not ast.WildcardKind.TAG:
        columns += [(name, 0, "field") for name in subquery.untyped if accepts(name)]
    return [field for field in columns if field[0] not in subquery.hidden]


def _expand_call(field: ast.Field, call: ast.Call, schema: MeasurementSchema) -> list[ast.Field]:
    """Expand ``mean(*)`` and ``derivative(mean(/x/))`` into a call per field, named ``mean_<field>``."""
    if call.args and type(call.args[0]) is ast.VarRef:
        return [field]
    path = [call]
    while path[-1].args and isinstance(path[-1].args[0], ast.Call):
        path.append(path[-1].args[0])
    innermost = path[-1]
    if not innermost.args or not isinstance(innermost.args[0], ast.Wildcard | ast.RegexLiteral):
        return [field]
    wildcard = innermost.args[0]
    if isinstance(wildcard, ast.Wildcard) and wildcard.kind is ast.WildcardKind.TAG:
        raise RequestError(f"unable to use tag wildcard in {innermost.name}()")
    accepts = _name_filter(wildcard)
    types = _WILDCARD_TYPES.get(innermost.name, _NUMBERS)
    expanded = []
    excluded = frozenset() if schema.subquery is None else schema.subquery.tags | schema.subquery.hidden
    for name, field_type in sorted(schema.fields.items()):
        if field_type not in types or name in excluded or not accepts(name):
            continue
        inner: ast.Call = replace(innermost, args=(ast.VarRef(name, "field"), *innermost.args[1:]))
        for outer in reversed(path[:-1]):
            inner = replace(outer, args=(inner, *outer.args[1:]))
        expanded.append(ast.Field(inner, f"{column_name(field)}_{name}"))
    return expanded


def expand_dimensions(dimensions: Iterable[ast.Expr], schema: MeasurementSchema) -> list[str]:
    """Return the sorted GROUP BY tag keys, expanding ``*`` to all tags and a regex to the matching tags."""
    names: set[str] = set()
    for expr in dimensions:
        match expr:
            case ast.VarRef(name):
                names.add(name)
            case ast.Wildcard() | ast.RegexLiteral():
                names |= _accepted(schema.tags, _name_filter(expr))
    return sorted(names)


def _accepted(tags: Set[str], accepts: Callable[[str], bool]) -> set[str]:
    """Return the tags that a wildcard or regex matches. Raises RequestError if there are too many."""
    found = {name for name in tags if accepts(name)}
    if len(found) > MAX_WILDCARD_TAGS:
        raise RequestError(
            f"a wildcard or pattern matches {len(found)} tags, but the limit is {MAX_WILDCARD_TAGS}; list the "
            "tags that you need, or use *::field to select only fields"
        )
    return found


def column_names(fields: Iterable[ast.Field]) -> list[str]:
    """Return the result column names. Aliases take priority, and duplicates get the suffixes ``_1``, ``_2``, etc."""
    fields = list(fields)
    names: list[str] = [field.alias or "" for field in fields]
    taken: dict[str, int] = {name: 1 for name in names if name}
    for position, field in enumerate(fields):
        if names[position]:
            continue
        name = column_name(field)
        if name in taken:
            count = taken[name]
            while f"{name}_{count}" in taken:
                count += 1
            taken[name] = count + 1
            name = f"{name}_{count}"
        taken[name] = taken.get(name, 0) + 1
        names[position] = name
    return names


def check_no_wildcards(expr: ast.Expr) -> None:
    """Raise RequestError for a wildcard or pattern inside arithmetic."""
    for node in ast.walk(expr):
        match node:
            case ast.Call(name, (ast.Wildcard(), *_)) if name not in math_functions.ARGUMENT_COUNTS:
                raise RequestError(f"unsupported expression with wildcard: {name}()")
            case ast.Call(name, (ast.RegexLiteral(), *_)) if name not in math_functions.ARGUMENT_COUNTS:
                raise RequestError(f"unsupported expression with regex field: {name}()")
            case ast.Wildcard():
                raise RequestError("unable to use wildcard in a binary expression")
            case ast.RegexLiteral():
                raise RequestError("unable to use regex in a binary expression")
