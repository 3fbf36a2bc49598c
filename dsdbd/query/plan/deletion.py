"""Plans DELETE and DROP SERIES by determining the series, time ranges and values to delete in each measurement.

A condition selects the same points as in SELECT, with one exception. SELECT treats a name as a tag if none of its
sources has such a field, so ``status != 'ok'`` can match all points of a measurement without ``status``. In a delete, a
name that is or was a field anywhere in the statement's scope matches only points that have a field or tag of that name.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.influxql.constant_folding import join_conditions
from dsdbd.influxql.format.expressions import to_text
from dsdbd.influxql.where import split_by_time
from dsdbd.model.patterns import pattern_of
from dsdbd.model.predicate import EVERY_SERIES, TagPredicate
from dsdbd.query.plan.conditions import NO_SERIES, RowCondition, check_condition, references, split_row_condition
from dsdbd.query.plan.sources import select_measurements
from dsdbd.query.schema import MeasurementSchema

MIN_NS, MAX_NS = -(1 << 63), (1 << 63) - 1
_EQUALITY_OPERATORS = ("=", "!=")
_REGEX_OPERATORS = ("=~", "!~", *_EQUALITY_OPERATORS)
_MEASUREMENT_NAME = "_name"
_RESERVED_NAMES = ("_tagkey", "_fieldkey")
"""Lowercase names that have a special meaning in InfluxDB's index and are therefore not tags."""
_TAG_OPERANDS = (ast.StringLiteral, ast.RegexLiteral, ast.VarRef)
"""The syntax tree node types that a tag can be compared with in a SELECT statement."""


class Deletion(NamedTuple):
    """A deletion of one measurement's points in an inclusive time range. A ``predicate`` of None means all series."""

    measurement: str
    predicate: TagPredicate | None
    min_ns: int
    max_ns: int


class ValueDeletion(NamedTuple):
    """A deletion of the points that match a row filter in an inclusive time range.

    The matching points must be looked up before they can be deleted.
    """

    measurement: str
    condition: RowCondition
    min_ns: int
    max_ns: int


def depends_on_fields(statement: ast.Delete | ast.DropSeries, field_names: Collection[str], now_ns: int) -> bool:
    """Return whether ``plan_deletions`` needs the fields and tag keys that the measurements currently have."""
    return not all(
        _compares_tags(comparison, field_names)
        for condition, _ in split_by_time(statement.condition, now_ns)
        for comparison in _comparisons(condition)
    )


def plan_deletions(
    statement: ast.Delete | ast.DropSeries,
    schemas: Mapping[str, MeasurementSchema],
    field_names: Collection[str],
    now_ns: int,
) -> list[Deletion | ValueDeletion]:
    """Plan a delete in one retention policy. A missing measurement is not an error.

    Args:
        statement: The statement to plan.
        schemas: The measurements of the retention policy. Their schemas may be empty unless ``depends_on_fields``
            returns True.
        field_names: Every name that is or was a field in any measurement or retention policy that the statement covers.
        now_ns: The value of ``now()``.

    Raises:
        RequestError: The condition is ambiguous or unsupported. The message matches InfluxDB 1.x if it has an
            equivalent error.
    """
    deletions: list[Deletion | ValueDeletion] = []
    drops_series = isinstance(statement, ast.DropSeries)
    names = select_measurements(statement.sources, schemas)
    for condition, times in split_by_time(statement.condition, now_ns):
        if drops_series and not times.is_unbounded:
            raise RequestError("DROP SERIES doesn't support time in WHERE clause")
        check_condition(condition)
        low = MIN_NS if times.min_ns is None else times.min_ns
        high = MAX_NS if times.max_ns is None else times.max_ns
        for name in names:
            schema = schemas[name]
            if drops_series and not all(_compares_tags(one, schema.fields) for one in _comparisons(condition)):
                raise RequestError("fields not supported in WHERE clause during deletion")
            rows = _row_condition(condition, _Scope(name, schema, field_names))
            if rows.predicate == NO_SERIES or low > high:
                continue
            if rows.filter is None:
                deletions.append(Deletion(name, None if rows.predicate == EVERY_SERIES else rows.predicate, low, high))
            else:
                deletions.append(ValueDeletion(name, rows, low, high))
    return deletions


class _Scope(NamedTuple):
    """The fields and tags that the names in a delete condition can refer to in one measurement."""

    measurement: str
    schema: MeasurementSchema
    field_names: Collection[str]


def _row_condition(condition: ast.Expr | None, scope: _Scope) -> RowCondition:
    if condition is None:
        return RowCondition()
    rows = split_row_condition(_resolve(condition, scope), scope.schema)
    if rows.filter is not None and any(_is_measurement_name(ref, scope) for ref in references(condition)):
        raise RequestError(
            "nothing was deleted: _name cannot be combined with a condition on fields; specify the measurement in FROM"
        )
    return rows


def _resolve(expr: ast.Expr, scope: _Scope) -> ast.Expr:
    """Rewrite a condition so that, under SELECT semantics, it matches exactly the points to delete."""
    match expr:
        case ast.ParenExpr(inner):
            return _resolve(inner, scope)
        case ast.BinaryExpr("AND" | "OR" as op, lhs, rhs):
            return join_conditions(op, _resolve(lhs, scope), _resolve(rhs, scope))
        case ast.BinaryExpr():
            return _resolve_comparison(expr, scope)
    return expr


def _resolve_comparison(comparison: ast.BinaryExpr, scope: _Scope) -> ast.Expr:
    schema = scope.schema
    maybe_fields = [ref for ref in references(comparison) if not _is_tag(ref, scope.field_names)]
    missing = [ref for ref in maybe_fields if ref.name not in schema.fields]
    if any(ref.type is not None or ref.name not in schema.tags for ref in missing):
        return ast.BooleanLiteral(False)
    if isinstance(comparison.lhs, _TAG_OPERANDS) and isinstance(comparison.rhs, _TAG_OPERANDS):
        for ref in maybe_fields:
            if ref.type is None and ref.name in schema.fields and ref.name in schema.tags:
                raise _ambiguous(ref.name, scope.measurement)
    resolved = _tag_comparison(comparison, scope) if _compares_tags(comparison, schema.fields) else comparison
    for ref in missing:
        has_tag = ast.BinaryExpr("!=", ast.VarRef(ref.name, "tag"), ast.StringLiteral(""))
        resolved = join_conditions("AND", resolved, has_tag)
    return resolved


def _tag_comparison(comparison: ast.BinaryExpr, scope: _Scope) -> ast.Expr:
    """Validate a tag comparison, and reduce it to a boolean if it compares the measurement name (``_name``)."""
    op, ref, value = comparison.op, comparison.lhs, comparison.rhs
    if not isinstance(ref, ast.VarRef):
        ref, value = value, ref
    assert isinstance(ref, ast.VarRef)
    match value:
        case ast.StringLiteral(text) if op in _EQUALITY_OPERATORS:
            names_measurement = text == scope.measurement
        case ast.RegexLiteral(pattern) if op in _REGEX_OPERATORS:
            names_measurement = pattern_of(pattern).matches(scope.measurement)
        case _:
            raise RequestError(
                "invalid tag comparison operator: a delete supports = and != with a string, and =~ and !~ with a "
                "regular expression"
            )
    if ref.name.lower() in _RESERVED_NAMES:
        raise RequestError(f"{ref.name} is not supported in WHERE clause during deletion")
    if _is_measurement_name(ref, scope):
        return ast.BooleanLiteral(names_measurement != (op in ("!=", "!~")))
    return comparison


def _ambiguous(name: str, measurement: str) -> RequestError:
    tag, field = (to_text(ast.VarRef(name, kind)) for kind in ("tag", "field"))
    return RequestError(
        f'nothing was deleted: "{name}" is both a tag and a field of measurement "{measurement}"; use {tag} '
        f"or {field} to choose one"
    )


def _is_tag(ref: ast.VarRef, field_names: Collection[str]) -> bool:
    return ref.type == "tag" or (ref.type is None and ref.name not in field_names)


def _is_measurement_name(ref: ast.VarRef, scope: _Scope) -> bool:
    return ref.name == _MEASUREMENT_NAME and _is_tag(ref, scope.field_names)


def _compares_tags(comparison: ast.BinaryExpr, field_names: Collection[str]) -> bool:
    """Return whether a comparison is between a tag and a string, a regular expression or another tag."""
    operands = comparison.lhs, comparison.rhs
    refs = [operand for operand in operands if isinstance(operand, ast.VarRef)]
    return (
        bool(refs)
        and all(isinstance(operand, _TAG_OPERANDS) for operand in operands)
        and all(_is_tag(ref, field_names) for ref in refs)
    )


def _comparisons(expr: ast.Expr | None) -> Iterator[ast.BinaryExpr]:
    """Yield the individual comparisons in a tree of AND and OR operators."""
    return (one for one in (ast.operands(expr, "AND", "OR") if expr else ()) if isinstance(one, ast.BinaryExpr))
