"""The conditions that DuckDB hands to a table, as the scan understands them: times, tags, and values of fields.

DuckDB gives them as an expression of pyarrow, which can be asked for nothing but its text. Its serialized form is a
record batch: the metadata of the schema list calls, fields and literals in order, and the columns are the literals.
Whatever is not understood here is left to pyarrow, row by row.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Mapping
from typing import Any

import msgspec
import pyarrow as pa

from dsdbd.model.predicate import EVERY_SERIES, AllOf, AnyOf, TagEquals, TagPredicate, flattened
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.logical_plan import Expr, FieldLeaf, Lit, Op

_COMPARISONS = {"equal": "=", "not_equal": "!=", "less": "<", "less_equal": "<=", "greater": ">", "greater_equal": ">="}
MICROSECOND_NS = 1_000
_TOKEN = re.compile(r"^(call|field_ref|literal|options|end): '([^']*)'$")


class TableColumn(msgspec.Struct, frozen=True):
    """A column of a table by its role: ``time``, ``time_ns``, ``tag``, ``field``, or ``typed`` for one type of a field.

    ``key``: of a tag or field. ``type``: the Arrow type of a field.
    """

    role: str
    key: str = ""
    type: Any = None


class ScanFilter(msgspec.Struct, frozen=True):
    """What a scan can leave out. ``is_exact``: rows that it gives need not be tested again.

    ``rows``: a condition on fields, which are named in ``fields``; None for all rows.
    """

    min_ns: int = MIN_TIME_NS
    max_ns: int = MAX_TIME_NS
    predicate: TagPredicate = EVERY_SERIES
    rows: Expr | None = None
    fields: frozenset[str] = frozenset()
    is_exact: bool = True


class _Call(msgspec.Struct, frozen=True):
    """A call; its options are a last argument."""

    name: str
    args: list[Any]


class _Field(msgspec.Struct, frozen=True):
    name: str


class _Literal(msgspec.Struct, frozen=True):
    value: Any


_NOT_UNDERSTOOD = ScanFilter(is_exact=False)


def scan_filter(expression: Any, columns: Mapping[str, TableColumn]) -> ScanFilter:
    """The filter of a scan for a pyarrow expression, or for None; ``columns`` by names that are words."""
    if expression is None:
        return ScanFilter()
    try:
        tree = _decode(expression)
    except (ValueError, IndexError, KeyError, pa.ArrowException):
        return _NOT_UNDERSTOOD
    return functools.reduce(_both, (_condition(part, columns) for part in _parts(tree, "and_kleene")), ScanFilter())


def _decode(expression: Any) -> Any:
    """The tree of an expression. Raises ValueError, IndexError, KeyError and pyarrow's errors."""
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
                calls[-1].args.append(call)
            case _, place:  # a literal, or the options of a call
                calls[-1].args.append(_Literal(literals.column(int(place))[0]))
    (tree,) = calls[0].args
    return tree


def _parts(tree: Any, name: str) -> list[Any]:
    if isinstance(tree, _Call) and tree.name == name:
        return [part for arg in tree.args for part in _parts(arg, name)]
    return [tree]


def _both(one: ScanFilter, other: ScanFilter) -> ScanFilter:
    rows = one.rows or other.rows
    if one.rows is not None and other.rows is not None:
        rows = Op("AND", one.rows, other.rows)
    return ScanFilter(
        min_ns=max(one.min_ns, other.min_ns),
        max_ns=min(one.max_ns, other.max_ns),
        predicate=flattened(AllOf((one.predicate, other.predicate))),
        rows=rows,
        fields=one.fields | other.fields,
        is_exact=one.is_exact and other.is_exact,
    )


def _condition(tree: Any, columns: Mapping[str, TableColumn]) -> ScanFilter:
    predicate = _on_tags(tree, columns)
    if predicate is not None:
        return ScanFilter(predicate=predicate)
    times = _on_time(tree, columns)
    if times is not None:
        return times
    rows = _on_fields(tree, columns)
    if rows is not None:
        return ScanFilter(rows=rows[0], fields=rows[1])
    return _NOT_UNDERSTOOD


def _compared(tree: Any, columns: Mapping[str, TableColumn]) -> tuple[TableColumn, str, Any] | None:
    """A comparison of a column with a constant: the column, the operator and an Arrow scalar."""
    match tree:
        case _Call(name, [_Field(field), _Literal(value)]) if name in _COMPARISONS and value.is_valid:
            return columns[field], _COMPARISONS[name], value
    return None


def _on_time(tree: Any, columns: Mapping[str, TableColumn]) -> ScanFilter | None:
    found = _compared(tree, columns)
    if found is None or found[0].role not in ("time", "time_ns") or found[1] == "!=":
        return None
    column, operator, value = found
    # A microsecond holds a thousand of the times that are stored.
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
    """A condition on tags alone; None for any other. A series without the tag has NULL there, and no empty text."""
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
        case _Call("if_else", [_Call("is_valid", [_Field(valid), *_]), _Call("is_in") as inner, _Literal()]):
            # NULL IN (…) is NULL, which selects nothing.
            return _on_tags(inner, columns) if inner.args[0] == _Field(valid) else None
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
    """A condition on numbers in fields; None for any other."""
    match tree:
        case _Call("and_kleene" | "or_kleene" as name, [first, *others]):
            found = _on_fields(first, columns)
            for other in others:
                more = _on_fields(other, columns)
                if found is None or more is None:
                    return None
                found = Op(name.partition("_")[0].upper(), found[0], more[0]), found[1] | more[1]
            return found
    compared = _compared(tree, columns)
    if compared is None or compared[0].role != "field":
        return None
    column, operator, scalar = compared
    value = scalar.as_py()
    if type(value) not in (int, float) or scalar.type != column.type:
        return None
    return Op(operator, FieldLeaf(column.key), Lit(value)), frozenset((column.key,))
