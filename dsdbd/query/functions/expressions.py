"""Columnar expression evaluation with InfluxQL 1.x semantics for nulls, mixed types and division by zero."""

from __future__ import annotations

import operator
from collections.abc import Callable
from typing import Any

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Bools, Column
from dsdbd.model.field_type import FieldType
from dsdbd.model.patterns import pattern_of
from dsdbd.query.functions import math_functions
from dsdbd.query.logical_plan import Expr, FieldLeaf, Lit, MathCall, Op, Pattern, Slot, TagLeaf

_BOOLEAN_OPERATORS = frozenset({"&", "|", "^", "=", "!="})
COMPARISONS = frozenset({"=", "!=", "<", "<=", ">", ">=", "=~", "!~"})
_ARITHMETIC: dict[str, Callable[[Any, Any], Any]] = {"+": operator.add, "-": operator.sub, "*": operator.mul}
"""The operators that behave the same for integers and floats, which excludes division."""
_LITERAL_TYPES = {bool: FieldType.BOOLEAN, int: FieldType.INTEGER, float: FieldType.FLOAT, str: FieldType.STRING}


class Vector(msgspec.Struct, frozen=True):
    """The value of an expression: an array with one entry per row (as in ``Column``), or a scalar for all rows.

    ``type`` is None if no row has a value. ``valid`` is None if every row has a value.
    """

    type: FieldType | None
    values: Any
    valid: Bools | None = None


NO_VALUE = Vector(None, None)
Lookup = Callable[[Slot | FieldLeaf | TagLeaf], Column | None]


def evaluate(expr: Expr, lookup: Lookup) -> Vector:
    """Evaluate ``expr`` in every row; ``lookup`` returns the column of a leaf, or None if it has no values."""
    match expr:
        case Slot():
            pass
        case Lit(value):
            return Vector(_LITERAL_TYPES[type(value)], value)
        case MathCall(name, args):
            return _math_call(name, [evaluate(arg, lookup) for arg in args])
        case Op(op, lhs, rhs):
            if isinstance(rhs, Pattern):
                return _match_regex(evaluate(lhs, lookup), rhs.text, negated=op == "!~")
            return _operation(op, lhs, rhs, lookup)
        case Pattern():
            return NO_VALUE
    column = lookup(expr)
    return NO_VALUE if column is None else Vector(column.type, column.values, column.valid)


def to_column(vector: Vector, rows: int) -> Column:
    """Convert a vector to a column. An untyped vector becomes a float column in which all values are missing."""
    if vector.type is None:
        return Column.missing(FieldType.FLOAT, rows)
    values = vector.values
    if isinstance(values, bool | int | float):
        values = np.full(rows, values)
    elif isinstance(values, str):
        values = pa.repeat(pa.scalar(values, pa.string()), rows)
    return Column(vector.type, values, vector.valid)


def to_mask(vector: Vector, rows: int) -> Bools:
    """Return a mask of the rows in which a condition is true. Missing and non-boolean values are false."""
    if vector.type is not FieldType.BOOLEAN:
        return np.zeros(rows, dtype=np.bool_)
    mask = np.broadcast_to(np.asarray(vector.values, dtype=np.bool_), (rows,))
    return mask if vector.valid is None else mask & vector.valid


def both_valid(lhs: Bools | None, rhs: Bools | None) -> Bools | None:
    """Return a mask of the rows in which both operands have a value. None means that all rows do."""
    if lhs is None:
        return rhs
    return lhs if rhs is None else lhs & rhs


def _booleans(vector: Vector) -> Any:
    """Convert an operand of AND or OR to booleans, treating missing values as false."""
    if vector.type is not FieldType.BOOLEAN:
        return np.False_
    values = np.asarray(vector.values, dtype=np.bool_)
    return values if vector.valid is None else values & vector.valid


def _operation(op: str, lhs: Expr, rhs: Expr, lookup: Lookup) -> Vector:
    """Evaluate ``lhs op rhs``.

    If one operand is a boolean, a missing value in the other operand is treated as false, unless that operand is a
    field in a WHERE condition.
    """
    left, right = evaluate(lhs, lookup), evaluate(rhs, lookup)
    if op not in _BOOLEAN_OPERATORS or FieldType.BOOLEAN not in (left.type, right.type):
        return _binary(op, left, right)
    result = _binary(op, left, right)
    for operand, other_operand, other_expr in ((left, right, rhs), (right, left, lhs)):
        if operand.type is FieldType.BOOLEAN and type(other_expr) is not FieldLeaf:
            result = _missing_as_false(result, op, operand, other_operand)
    return result


def _missing_as_false(result: Vector, op: str, operand: Vector, missing: Vector) -> Vector:
    """Re-evaluate a boolean operation in the rows where one operand is null, treating the null as false.

    ``result`` is set to ``operand op false`` in rows where ``operand`` has a value but ``missing`` is null.
    """
    rows = operand.valid
    if missing.type is not None:
        if missing.valid is None:
            return result
        rows = both_valid(rows, ~missing.valid)
    value = operand.values
    with_false = _compare_values(op, value, False) if op in COMPARISONS else _bitwise(op, value, False)
    if rows is None or result.type is not FieldType.BOOLEAN:
        return Vector(FieldType.BOOLEAN, with_false, rows)
    valid = None if result.valid is None else result.valid | rows
    return Vector(FieldType.BOOLEAN, np.where(rows, with_false, result.values), valid)


def _binary(op: str, lhs: Vector, rhs: Vector) -> Vector:
    if op in ("AND", "OR"):
        left, right = _booleans(lhs), _booleans(rhs)
        return Vector(FieldType.BOOLEAN, left & right if op == "AND" else left | right)
    if lhs.type is None or rhs.type is None:
        return Vector(FieldType.BOOLEAN, False) if op in COMPARISONS else NO_VALUE
    if op in COMPARISONS:
        return _compare(op, lhs, rhs)
    valid = both_valid(lhs.valid, rhs.valid)
    types = {lhs.type, rhs.type}
    if types == {FieldType.BOOLEAN}:
        if op in ("&", "|", "^"):
            return Vector(FieldType.BOOLEAN, _bitwise(op, np.asarray(lhs.values), np.asarray(rhs.values)), valid)
        return NO_VALUE
    if lhs.type is FieldType.BOOLEAN and op in ("&", "|", "^"):
        return Vector(FieldType.BOOLEAN, False, valid)
    if not types <= {FieldType.FLOAT, FieldType.INTEGER}:
        return NO_VALUE
    if types == {FieldType.INTEGER} and op != "/":
        return Vector(FieldType.INTEGER, _integer_math(op, lhs.values, rhs.values), valid)
    if op in ("&", "|", "^"):
        return NO_VALUE
    return Vector(FieldType.FLOAT, _float_math(op, lhs.values, rhs.values), valid)


def _bitwise(op: str, left: Any, right: Any) -> Any:
    if op == "&":
        return left & right
    return left | right if op == "|" else left ^ right


def _integer_math(op: str, lhs: Any, rhs: Any) -> Any:
    """Apply an integer operator. Overflow wraps around in int64, and modulo by zero returns 0."""
    left, right = np.asarray(lhs, dtype=np.int64), np.asarray(rhs, dtype=np.int64)
    with np.errstate(all="ignore"):
        if op in _ARITHMETIC:
            return _ARITHMETIC[op](left, right)
        if op == "%":
            return np.where(right == 0, 0, np.fmod(left, np.where(right == 0, 1, right)))
    return _bitwise(op, left, right)


def _float_math(op: str, lhs: Any, rhs: Any) -> Any:
    """Apply a floating-point operator. Division by zero returns 0, as in InfluxDB 1.x."""
    left, right = np.asarray(lhs, dtype=np.float64), np.asarray(rhs, dtype=np.float64)
    with np.errstate(all="ignore"):
        if op in _ARITHMETIC:
            return _ARITHMETIC[op](left, right)
        if op == "%":
            return np.fmod(left, right)
        zero = right == 0
        return np.where(zero, 0.0, left / np.where(zero, 1.0, right))


def _compare(op: str, lhs: Vector, rhs: Vector) -> Vector:
    """Compare two vectors. Every comparison with a missing value or an incompatible type is false, even ``!=``."""
    numbers = {FieldType.FLOAT, FieldType.INTEGER}
    valid = both_valid(lhs.valid, rhs.valid)
    if lhs.type is FieldType.STRING and rhs.type is FieldType.STRING:
        result = _compare_strings(op, lhs.values, rhs.values)
    elif (lhs.type in numbers and rhs.type in numbers) or (lhs.type is rhs.type and op in ("=", "!=")):
        result = _compare_values(op, np.asarray(lhs.values), np.asarray(rhs.values))
    else:
        return Vector(FieldType.BOOLEAN, False)
    return Vector(FieldType.BOOLEAN, result if valid is None else result & valid)


def _compare_values(op: str, left: Any, right: Any) -> Any:
    match op:
        case "=":
            return left == right
        case "!=":
            return left != right
        case "<":
            return left < right
        case "<=":
            return left <= right
        case ">":
            return left > right
        case ">=":
            return left >= right
    return np.False_


def _compare_strings(op: str, left: Any, right: Any) -> Any:
    """Compare strings. As in InfluxDB 1.x, only ``=`` and ``!=`` are supported; other operators return false."""
    if op not in ("=", "!="):
        return np.False_
    if isinstance(left, str) and isinstance(right, str):
        return np.bool_((left == right) == (op == "="))
    function = pc.equal if op == "=" else pc.not_equal
    return np.asarray(pc.fill_null(function(left, right), False))


def _match_regex(vector: Vector, pattern: str, *, negated: bool) -> Vector:
    """Match strings against a regex, evaluating each distinct string only once."""
    if vector.type is not FieldType.STRING:
        return Vector(FieldType.BOOLEAN, False)
    compiled = pattern_of(pattern)
    if isinstance(vector.values, str):
        return Vector(FieldType.BOOLEAN, compiled.matches(vector.values) != negated)
    encoded = vector.values.dictionary_encode()
    hits = [compiled.matches(text) != negated for text in encoded.dictionary.to_pylist()]
    if not hits:
        return Vector(FieldType.BOOLEAN, False)
    indices = encoded.indices.fill_null(0).to_numpy(zero_copy_only=False)
    present = np.asarray(vector.values.is_valid())
    result = np.array(hits, dtype=np.bool_)[indices] & present
    return Vector(FieldType.BOOLEAN, result if vector.valid is None else result & vector.valid)


def _math_call(name: str, args: list[Vector]) -> Vector:
    valid: Bools | None = None
    for arg in args:
        if arg.type not in (FieldType.FLOAT, FieldType.INTEGER):
            return NO_VALUE
        valid = both_valid(valid, arg.valid)
    values, is_integer, defined = math_functions.apply(
        name, [np.asarray(arg.values) for arg in args], all(arg.type is FieldType.INTEGER for arg in args)
    )
    return Vector(FieldType.INTEGER if is_integer else FieldType.FLOAT, values, both_valid(valid, defined))
