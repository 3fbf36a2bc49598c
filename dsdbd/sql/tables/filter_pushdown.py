"""Translates the filters that DuckDB pushes down into time ranges, tag predicates and field conditions.

DuckDB passes a filter as a pyarrow expression, which has no API for inspecting its structure. This module therefore
decodes its serialized form, a record batch whose schema metadata lists the calls, fields and literals in order, and
whose columns hold the literals. Conditions that cannot be translated are evaluated by pyarrow on the scanned rows.
"""

from __future__ import annotations

import math
import re
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec
import pyarrow as pa

from dsdbd.model.predicate import EVERY_SERIES, AllOf, AnyOf, TagEquals, TagPredicate, flattened
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.logical_plan import Expr, FieldLeaf, Lit, Op

_COMPARISONS = {"equal": "=", "not_equal": "!=", "less": "<", "less_equal": "<=", "greater": ">", "greater_equal": ">="}
MICROSECOND_NS = 1_000
_CONNECTIVES = {"and_kleene": "AND", "or_kleene": "OR"}
_NUMBERS = (pa.float64(), pa.int64())
_MAX_DEPTH = 16
"""The maximum nesting depth of a translated condition.

Deeper conditions are left to pyarrow, because plans are processed recursively.
"""
_TOKEN = re.compile(r"^(call|field_ref|literal|options|end): '([^']*)'$")


class TableColumn(msgspec.Struct, frozen=True):
    """The role of a table column: ``time``, ``time_ns``, ``tag``, ``field``, ``typed`` or ``real``.

    A ``typed`` column, such as ``v::string``, holds the values of one type from a field that is stored with several
    types. A ``real`` column is hidden, and is false where the value of its field is an estimate. ``key`` is the tag or
    field key, and ``type`` is the Arrow type of a field.
    """

    role: str
    key: str = ""
    type: Any = None


class ScanFilter(msgspec.Struct, frozen=True):
    """The part of a WHERE clause that a scan evaluates itself: a time range, a tag predicate and a field condition.

    ``rows`` is the condition on the fields listed in ``fields``, or None to select all rows. If ``is_exact`` is true,
    the scanned rows need no further filtering.
    """

    min_ns: int = MIN_TIME_NS
    max_ns: int = MAX_TIME_NS
    predicate: TagPredicate = EVERY_SERIES
    rows: Expr | None = None
    fields: frozenset[str] = frozenset()
    is_exact: bool = True


class _Call(msgspec.Struct, frozen=True):
    """A function call in a pyarrow expression. The call's options, if any, are its last argument."""

    name: str
    args: list[Any]
    depth: int = 1


class _Field(msgspec.Struct, frozen=True):
    name: str


class _Literal(msgspec.Struct, frozen=True):
    value: Any


_UNTRANSLATED = ScanFilter(is_exact=False)


def scan_filter(expression: Any, columns: Mapping[str, TableColumn]) -> ScanFilter:
    """Translate a pyarrow expression, which may be None, into a scan filter.

    ``columns`` is keyed by the generated column names of the Arrow schema.
    """
    if expression is None:
        return ScanFilter()
    try:
        tree = _decode(expression)
    except (ValueError, IndexError, KeyError, pa.ArrowException):
        return _UNTRANSLATED
    parts = tree.args if isinstance(tree, _Call) and tree.name == "and_kleene" else [tree]
    found = [_condition(part, columns) for part in parts]
    rows = [one.rows for one in found if one.rows is not None]
    return ScanFilter(
        min_ns=max(one.min_ns for one in found),
        max_ns=min(one.max_ns for one in found),
        predicate=flattened(AllOf(tuple(one.predicate for one in found))),
        rows=_joined("AND", rows) if rows else None,
        fields=frozenset().union(*(one.fields for one in found)),
        is_exact=all(one.is_exact for one in found),
    )


def _decode(expression: Any) -> Any:
    """Decode a pyarrow expression into a tree. Raises ValueError, IndexError, KeyError or a pyarrow error."""
    with pa.ipc.open_file(expression.__reduce__()[1][0]) as reader:
        literals = reader.get_batch(0)
    text = literals.schema.to_string(show_field_metadata=False, show_schema_metadata=True, truncate_metadata=False)
    _, _, listed = text.partition("-- schema metadata --\n")
    calls = [_Call("", [])]
    for line in listed.splitlines():
        token = _TOKEN.match(line)
        if token is None:
            raise ValueError(line)
        match token.groups():
            case "call", name:
                calls.append(_Call(name, []))
            case "field_ref", name:
                calls[-1].args.append(_Field(name))
            case "end", _:
                call = calls.pop()
                calls[-1].args.append(_completed(call))
            case _, place:  # a literal, or the options of a call
                calls[-1].args.append(_Literal(literals.column(int(place))[0]))
    (tree,) = calls[0].args
    return tree


def _completed(call: _Call) -> _Call:
    """Return a call node of a decoded filter with its depth computed and its nested ANDs or ORs flattened."""
    args: list[Any] = []
    depth = 1
    for arg in call.args:
        is_chain = isinstance(arg, _Call) and arg.name == call.name and arg.name in _CONNECTIVES
        args += arg.args if is_chain else [arg]
        if isinstance(arg, _Call):
            depth = max(depth, arg.depth if is_chain else arg.depth + 1)
    return _Call(call.name, args, depth)


def _joined(operator: str, operands: Sequence[Expr]) -> Expr:
    """Combine one or more operands with a binary operator into a balanced expression tree."""
    middle = len(operands) // 2
    if not middle:
        return operands[0]
    return Op(operator, _joined(operator, operands[:middle]), _joined(operator, operands[middle:]))


def _condition(tree: Any, columns: Mapping[str, TableColumn]) -> ScanFilter:
    if not isinstance(tree, _Call) or tree.depth > _MAX_DEPTH:
        return _UNTRANSLATED
    predicate = _on_tags(tree, columns)
    if predicate is not None:
        return ScanFilter(predicate=predicate)
    times = _on_time(tree, columns)
    if times is not None:
        return times
    rows = _on_fields(tree, columns)
    if rows is not None:
        return ScanFilter(rows=rows[0], fields=rows[1])
    return _UNTRANSLATED


def _compared(tree: Any, columns: Mapping[str, TableColumn]) -> tuple[TableColumn, str, Any] | None:
    """Return the column, operator and Arrow scalar if ``tree`` compares a column with a constant, or None."""
    match tree:
        case _Call(name, [_Field(field), _Literal(value)]) if name in _COMPARISONS and value.is_valid:
            return columns[field], _COMPARISONS[name], value
    return None


def _on_time(tree: Any, columns: Mapping[str, TableColumn]) -> ScanFilter | None:
    found = _compared(tree, columns)
    if found is None or found[0].role not in ("time", "time_ns") or found[1] == "!=":
        return None
    column, operator, value = found
    # Stored timestamps have nanosecond precision, so each microsecond spans 1,000 possible timestamps.
    unit = MICROSECOND_NS if column.role == "time" else 1
    if column.role == "time" and (not pa.types.is_timestamp(value.type) or value.type.unit != "us"):
        return None
    first = int(value.value if column.role == "time" else value.as_py()) * unit
    low, high = MIN_TIME_NS, MAX_TIME_NS
    if operator in ("=", ">="):
        low = first
    elif operator == ">":
        low = first + unit
    if operator in ("=", "<="):
        high = first + unit - 1
    elif operator == "<":
        high = first - 1
    return ScanFilter(min_ns=max(low, MIN_TIME_NS), max_ns=min(high, MAX_TIME_NS))


def _on_tags(tree: Any, columns: Mapping[str, TableColumn]) -> TagPredicate | None:
    """Translate a condition that involves only tags, or return None for any other condition.

    In SQL a missing tag is NULL, whereas tag predicates represent it as an empty string.
    """
    match tree:
        case _Call("and_kleene" | "or_kleene" as name, args):
            parts = [_on_tags(arg, columns) for arg in args]
            if any(part is None for part in parts):
                return None
            known = tuple(part for part in parts if part is not None)
            return AllOf(known) if name == "and_kleene" else AnyOf(known)
        case _Call("is_null", [_Field(field), *_]) if columns[field].role == "tag":
            return TagEquals(columns[field].key, "")
        case _Call("is_valid", [_Field(field), *_]) if columns[field].role == "tag":
            return TagEquals(columns[field].key, "", negated=True)
        case _Call("if_else", [_Call("is_valid", [_Field(valid), *_]), _Call("is_in") as inner, _Literal(other)]):
            # NULL IN (…) is NULL, which selects nothing.
            return _on_tags(inner, columns) if inner.args[0] == _Field(valid) and not other.is_valid else None
        case _Call("invert", [_Call("if_else", [_Call("is_valid", [_Field(field), *_]), *_]) as inner]):
            listed = _on_tags(inner, columns)
            if not isinstance(listed, AnyOf):
                return None
            values = ["", *(part.value for part in listed.parts if isinstance(part, TagEquals))]
            return AllOf(tuple(TagEquals(columns[field].key, value, negated=True) for value in values))
        case _Call("is_in", [_Field(field), _Literal(options)]) if columns[field].role == "tag":
            values = options["value_set"].as_py()
            if not all(isinstance(value, str) for value in values):
                return None
            return AnyOf(tuple(TagEquals(columns[field].key, value) for value in values if value))
    found = _compared(tree, columns)
    if found is None or found[0].role != "tag" or found[1] not in ("=", "!="):
        return None
    key, value = found[0].key, found[2].as_py()
    if found[1] == "=":
        return TagEquals(key, value) if value else AnyOf(())
    return AllOf((TagEquals(key, value, negated=True), TagEquals(key, "", negated=True)))


def _on_fields(tree: Any, columns: Mapping[str, TableColumn]) -> tuple[Expr, frozenset[str]] | None:
    """Translate a numeric condition on fields and return it with the field keys, or return None."""
    match tree:
        case _Call("is_valid", [_Field(field)]) if columns[field].role == "field" and columns[field].type in _NUMBERS:
            return Op(">", FieldLeaf(columns[field].key), Lit(-math.inf)), frozenset((columns[field].key,))
        case _Call(name, args) if name in _CONNECTIVES:
            parts = [part for arg in args if (part := _on_fields(arg, columns)) is not None]
            if len(parts) < len(args):
                return None
            return _joined(_CONNECTIVES[name], [rows for rows, _ in parts]), frozenset().union(
                *(one for _, one in parts)
            )
    compared = _compared(tree, columns)
    if compared is None or compared[0].role != "field":
        return None
    column, operator, scalar = compared
    value = scalar.as_py()
    if type(value) not in (int, float) or scalar.type != column.type or math.isnan(value):
        return None  # NumPy and DuckDB compare NaN differently
    return Op(operator, FieldLeaf(column.key), Lit(value)), frozenset((column.key,))
