"""Splits the non-time part of a WHERE clause into a tag predicate for the index and a row filter."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator

import msgspec

from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.influxql.format.expressions import to_text
from dsdbd.influxql.where import mirrored
from dsdbd.model.metric_storage import HISTOGRAM, is_bound_field
from dsdbd.model.predicate import EVERY_SERIES, AllOf, AnyOf, TagEquals, TagMatches, TagPredicate, flattened
from dsdbd.query.functions import math_functions
from dsdbd.query.logical_plan import Expr, FieldLeaf, Lit, MathCall, Op, Pattern, TagLeaf, fields_in
from dsdbd.query.schema import MeasurementSchema

NO_SERIES = AnyOf(())
_NO_VALUE = MathCall("abs", [Lit("")])
"""An operand that has no value in any row, so every comparison with it is false."""
_WITHOUT_ROW_VALUE = frozenset({ast.DurationLiteral, ast.TimeLiteral})
_COMPARISONS = frozenset({"=", "!=", "<", "<=", ">", ">=", "=~", "!~"})


class RowCondition(msgspec.Struct, frozen=True):
    """A WHERE condition split for one measurement.

    ``predicate`` selects series, and ``filter`` selects rows within them (None selects all rows). ``fields`` lists the
    fields that the filter reads.
    """

    predicate: TagPredicate = EVERY_SERIES
    filter: Expr | None = None
    fields: tuple[str, ...] = ()


def split_row_condition(condition: ast.Expr | None, schema: MeasurementSchema) -> RowCondition:
    """Split a condition into a tag predicate and a row filter for one measurement.

    As in InfluxDB 1.x, a name refers to a field if the measurement has such a field. Any other name refers to a tag,
    even if no such tag exists.
    """
    if condition is None:
        return RowCondition()
    if (whole := _tag_predicate(condition, schema)) is not None:
        return RowCondition(flattened(whole))
    predicates: list[TagPredicate] = []
    filters: list[Expr] = []
    for part in ast.operands(condition, "AND"):
        predicate = _tag_predicate(part, schema)
        if predicate is None:
            filters.append(_row_expr(part, schema))
        else:
            predicates.append(predicate)
    combined: Expr | None = None
    for part_filter in filters:
        combined = part_filter if combined is None else Op("AND", combined, part_filter)
    fields = sorted({name for part_filter in filters for name in fields_in(part_filter)}) if filters else ()
    return RowCondition(
        flattened(predicates[0] if len(predicates) == 1 else AllOf(tuple(predicates))), combined, tuple(fields)
    )


def without_absent_fields(condition: ast.Expr, schema: MeasurementSchema, whole: MeasurementSchema) -> ast.Expr:
    """Replace comparisons with false if their field is in the merged schema ``whole`` but not in ``schema``.

    The name would otherwise be treated as an empty tag, and ``status != 'ok'`` would match every point of the
    measurement.
    """

    def is_absent(expr: ast.Expr) -> bool:
        if type(expr) is not ast.VarRef or expr.type is not None:
            return False
        return expr.name in whole.fields and expr.name not in schema.fields and expr.name not in schema.tags

    return _rewrite_comparisons(
        condition, lambda one: ast.BooleanLiteral(False) if is_absent(one.lhs) or is_absent(one.rhs) else one
    )


def with_field_casts(condition: ast.Expr, names: Collection[str]) -> ast.Expr:
    """Add a ``::field`` cast to each comparison operand that is one of ``names``."""

    def cast(expr: ast.Expr) -> ast.Expr:
        if type(expr) is ast.VarRef and expr.type is None and expr.name in names:
            return ast.VarRef(expr.name, "field")
        return expr

    return _rewrite_comparisons(condition, lambda one: ast.BinaryExpr(one.op, cast(one.lhs), cast(one.rhs)))


def without_tag_casts(condition: ast.Expr) -> ast.Expr:
    """Remove ``::tag`` from the comparisons on a subquery, whose tags are compared as columns."""

    def plain(expr: ast.Expr) -> ast.Expr:
        return ast.VarRef(expr.name) if type(expr) is ast.VarRef and expr.type == "tag" else expr

    return _rewrite_comparisons(condition, lambda one: ast.BinaryExpr(one.op, plain(one.lhs), plain(one.rhs)))


def _rewrite_comparisons(expr: ast.Expr, rewrite: Callable[[ast.BinaryExpr], ast.Expr]) -> ast.Expr:
    match expr:
        case ast.ParenExpr(inner):
            return ast.ParenExpr(_rewrite_comparisons(inner, rewrite))
        case ast.BinaryExpr("AND" | "OR" as op, lhs, rhs):
            return ast.BinaryExpr(op, _rewrite_comparisons(lhs, rewrite), _rewrite_comparisons(rhs, rewrite))
        case ast.BinaryExpr():
            return rewrite(expr)
    return expr


def tags_only_predicate(condition: ast.Expr | None) -> TagPredicate:
    """Convert a condition to a tag predicate, treating every name as a tag, as SHOW statements do.

    Raises RequestError if the condition has a comparison that tags do not support.
    """
    if condition is None:
        return EVERY_SERIES
    predicate = _tag_predicate(condition, MeasurementSchema({}, frozenset()))
    if predicate is None:
        raise RequestError(
            f"the WHERE clause of this statement can only compare tags with constants: {to_text(condition)}"
        )
    return predicate


def references(expr: ast.Expr) -> Iterator[ast.VarRef]:
    """Yield the fields and tags that an expression names."""
    return (node for node in ast.walk(expr) if isinstance(node, ast.VarRef))


def _is_tag(expr: ast.Expr, schema: MeasurementSchema) -> bool:
    if type(expr) is not ast.VarRef or expr.type not in (None, "tag"):
        return False
    return expr.type == "tag" or not (expr.name in schema.fields or is_implied_field(expr.name, schema))


def is_implied_field(name: str, schema: MeasurementSchema) -> bool:
    """Return True for a bound of a histogram. The count at a bound can be known even if no row stores it."""
    return HISTOGRAM in schema.fields and name not in schema.tags and is_bound_field(name)


def _tag_predicate(expr: ast.Expr, schema: MeasurementSchema) -> TagPredicate | None:
    """Convert ``expr`` to an equivalent tag predicate, or return None if it uses fields or compares two tags."""
    if type(expr) is ast.BinaryExpr:
        op, lhs, rhs = expr.op, expr.lhs, expr.rhs
        if op in ("AND", "OR"):
            left, right = _tag_predicate(lhs, schema), _tag_predicate(rhs, schema)
            if left is None or right is None:
                return None
            return AllOf((left, right)) if op == "AND" else AnyOf((left, right))
        if op in _COMPARISONS and type(lhs) is ast.VarRef and _is_tag(lhs, schema):
            return _tag_comparison(op, lhs.name, rhs)
        if op in _COMPARISONS and type(rhs) is ast.VarRef and _is_tag(rhs, schema):
            return _tag_comparison(mirrored(op), rhs.name, lhs)
    elif type(expr) is ast.ParenExpr:
        return _tag_predicate(expr.expr, schema)
    elif type(expr) is ast.BooleanLiteral:
        return EVERY_SERIES if expr.value else NO_SERIES
    return None


def _tag_comparison(op: str, key: str, value: ast.Expr) -> TagPredicate | None:
    """Convert a tag comparison to a predicate, or return None if the tag is compared with another column.

    Tags only support equality and regex matches against constants. Any other comparison matches no series.
    """
    if type(value) is ast.StringLiteral and op in ("=", "!="):
        return TagEquals(key, value.value, op == "!=")
    if type(value) is ast.RegexLiteral and op in ("=~", "!~", "=", "!="):
        return TagMatches(key, value.pattern, op in ("!~", "!="))
    return None if type(value) is ast.VarRef else NO_SERIES


def constant(expr: ast.Expr) -> Lit | None:
    """Convert a literal to a plan constant, or return None for any other expression."""
    match expr:
        case ast.NumberLiteral(value) | ast.IntegerLiteral(value) | ast.StringLiteral(value):
            return Lit(value)
        case ast.BooleanLiteral(truth):
            return Lit(truth)
        case ast.UnsignedLiteral(value):
            return Lit(float(value))
    return None


def _row_expr(expr: ast.Expr, schema: MeasurementSchema) -> Expr:
    match expr:
        case ast.ParenExpr(inner):
            return _row_expr(inner, schema)
        case ast.VarRef(name):
            return TagLeaf(name) if _is_tag(expr, schema) else FieldLeaf(name)
        case ast.BinaryExpr(op, lhs, rhs):
            if op in _COMPARISONS and (_is_tag(lhs, schema) or _is_tag(rhs, schema)):
                return _row_tag_comparison(op, lhs, rhs, schema)
            return Op(op, _operand(lhs, rhs, schema), _operand(rhs, lhs, schema))
        case ast.Call(name, args) if name in math_functions.ARGUMENT_COUNTS:
            return MathCall(name, [_row_expr(arg, schema) for arg in args])
        case ast.RegexLiteral(pattern):
            return Pattern(pattern)
        case ast.DurationLiteral() | ast.TimeLiteral():
            return _NO_VALUE
    literal = constant(expr)
    if literal is not None:
        return literal
    raise RequestError(f"this expression is not supported in WHERE: {to_text(expr)}")


def _operand(expr: ast.Expr, other: ast.Expr, schema: MeasurementSchema) -> Expr:
    """Convert an operand for a row filter.

    A duration or time literal becomes false if the other operand has a different type.
    """
    if type(expr) in _WITHOUT_ROW_VALUE and type(other) not in _WITHOUT_ROW_VALUE:
        return Lit(False)
    return _row_expr(expr, schema)


def _row_tag_comparison(op: str, lhs: ast.Expr, rhs: ast.Expr, schema: MeasurementSchema) -> Expr:
    if not _is_tag(lhs, schema):
        lhs, rhs, op = rhs, lhs, mirrored(op)
    left = _row_expr(lhs, schema)
    match rhs:
        case ast.StringLiteral(text) if op in ("=", "!="):
            return Op(op, left, Lit(text))
        case ast.RegexLiteral(pattern):
            return Op("!~" if op in ("!=", "!~") else "=~", left, Pattern(pattern))
        case ast.VarRef() if op in ("=", "!="):
            return _compare_tag_with_column(op, left, _row_expr(rhs, schema))
    return Lit(False)


def _compare_tag_with_column(op: str, tag: Expr, other: Expr) -> Expr:
    """Build the filter that compares a tag with a field or another tag.

    An absent tag is neither equal nor unequal to a field. Two tags are unequal unless the series has both with the same
    value.
    """
    compared, present = Op(op, tag, other), Op("!=", tag, Lit(""))
    if op == "!=" and isinstance(other, TagLeaf):
        return Op("OR", compared, Op("=", tag, Lit("")))
    return Op("AND", compared, present)


def check_condition(condition: ast.Expr | None) -> None:
    """Raise RequestError for an unknown function in WHERE, or a wrong number of arguments."""
    pending = [condition]
    while pending:
        expr = pending.pop()
        if type(expr) is ast.BinaryExpr:
            pending += expr.rhs, expr.lhs
        elif type(expr) is ast.ParenExpr:
            pending.append(expr.expr)
        elif type(expr) is ast.Call:
            _check_call(expr)


def _check_call(condition: ast.Call) -> None:
    match condition:
        case ast.Call("now" | "today", ()):
            return
        case ast.Call(name, args):
            if name not in math_functions.ARGUMENT_COUNTS:
                raise RequestError(f"invalid function call in condition: {to_text(condition)}")
            expected = math_functions.ARGUMENT_COUNTS[name]
            if len(args) != expected:
                raise RequestError(f"invalid number of arguments for {name}, expected {expected}, got {len(args)}")
            for arg in args:
                check_condition(arg)
