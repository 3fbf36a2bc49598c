"""Converts JSON records to columns of string cells. This module performs no I/O."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from itertools import chain, repeat
from types import NoneType
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.text.spreadsheet_cells import escape

Record = dict[str, Any]
ByRow = dict[int, Any]
"""Values by the index of their record, in ascending order."""

MAX_COLUMNS = 2_000
MAX_SPARSITY = 16
"""The number of rows per value beyond which a column omits the rows that lack its key."""
DOTNET_DATE = re.compile(r"/Date\((-?\d{1,15})(?:[+-]\d{4})?\)/")
"""Matches .NET's dates. The milliseconds are in UTC even if an offset follows."""
_MONGO_TYPES = frozenset(("$date", "$oid", "$numberInt", "$numberLong", "$numberDouble", "$numberDecimal"))
"""The keys with which MongoDB's Extended JSON wraps a value. They are not part of the column name."""
_LABEL_KEYS = ("name", "key", "parameter", "variable", "metric", "sensor", "channel", "value_type", "type", "index")
_VALUE_KEYS = ("value", "values")
_ARROW_TYPES = {str: pa.string(), bytes: pa.string(), int: pa.int64(), bool: pa.bool_()}


class Shape(NamedTuple):
    """The records of an object, the members that are not part of them, and the columns that are tags."""

    records: list[Record]
    rest: Record
    tags: tuple[str, ...] = ()


class ShapeError(Exception):
    """The records cannot be represented as a table."""


def leaves(record: Record, parent: str = "") -> Iterator[tuple[str, Any]]:
    """Yield the column name and the value of each member of a record, including the members of nested objects."""
    for key, value in record.items():
        value = _mongo_date(value) if key == "$date" else value
        if isinstance(value, dict) and isinstance(value := joined_time(value), dict):
            yield from leaves(value, _name(parent, key))
        else:
            yield _name(parent, key), value


def flatten(records: Sequence[Record]) -> dict[str, ByRow]:
    """Return the ``leaves`` of many records by column. A record without a value is omitted or has None.

    Arrays of named readings also become columns.
    """
    found: dict[str, ByRow] = {}
    for name, values in _columns(dict(enumerate(records)), ""):
        if name in found:
            earlier = {row: one for row, one in found[name].items() if one is not None}
            if any(values.get(row) not in (None, one) for row, one in earlier.items()):
                raise ShapeError(f'two keys of one record would both become the column "{name}". Rename one of them')
            values = dict(sorted((values | earlier).items()))
        found[name] = values
        check_width(len(found), name)
    return found


def check_width(count: int, example: str) -> None:
    """Raise ShapeError if there are too many columns."""
    if count > MAX_COLUMNS:
        raise ShapeError(
            f'the records have more than {MAX_COLUMNS:,} different keys, such as "{example}". If these keys name '
            "groups of records, replace them with * in the path of the records, as in -records 'sensors.*'"
        )


def _columns(records: ByRow, parent: str) -> Iterator[tuple[str, ByRow]]:
    holders = dict.fromkeys(chain.from_iterable(records.values()), records)
    check_width(len(holders), _name(parent, next(reversed(holders), "")))
    if len(holders) * len(records) > MAX_SPARSITY * sum(map(len, records.values())):
        holders = {key: {} for key in holders}
        for row, record in records.items():
            for key in record:
                holders[key][row] = record
    for key, own in holders.items():
        name, values = _name(parent, key), list(map(dict.get, own.values(), repeat(key)))
        values = list(map(_mongo_date, values)) if key == "$date" else values
        types = set(map(type, values))
        if list in types and (key in _VALUE_KEYS or _has_readings(values)):
            values = [_readings(record, key) for record in own.values()]
            types = set(map(type, values))
        if dict in types and any("_seconds" in one or "seconds" in one for one in values if type(one) is dict):
            values = list(map(joined_time, values))
            types = set(map(type, values))
        column = dict(zip(own, values, strict=True))
        if dict not in types:
            yield name, column
            continue
        if types - {dict, NoneType}:
            yield name, {row: one for row, one in column.items() if type(one) is not dict}
        yield from _columns({row: one for row, one in column.items() if type(one) is dict}, name)


def _has_readings(column: list[Any]) -> bool:
    firsts = [one[0] for one in column if type(one) is list and one and type(one[0]) is dict]
    return not set(chain.from_iterable(firsts)).isdisjoint(_VALUE_KEYS)


def _readings(record: Record, key: str) -> Any:
    """Return a member, with ``[{"name": "a", "values": [1], "unit": "W"}]`` read as ``{"a": 1, "a.unit": "W"}``."""
    array = record.get(key)
    if type(array) is not list or not array:
        return array
    if type(first := array[0]) is not dict:
        is_single = key in _VALUE_KEYS and len(array) == 1 and type(first) is not list
        return first if is_single and record.keys() & _LABEL_KEYS else array
    label, value = (next(filter(first.__contains__, keys), "") for keys in (_LABEL_KEYS, _VALUE_KEYS))
    if not (label and value):
        return first if key == "value" and len(array) == 1 else array
    found: Record = {}
    for one in array:
        if type(one) is not dict or type(name := one.get(label)) not in (str, int):
            return array
        own = {str(name) if at == value else f"{name}.{at}": _readings(one, at) for at in one if at != label}
        if not own or found.keys() & own:
            return array
        found |= own
    return found


def joined_time(value: Any) -> Any:
    """Format a timestamp of Firestore or Protocol Buffers. Return any other value, such as a duration, unchanged."""
    if type(value) is dict and len(value) == 2 and (seconds := value.get("_seconds", value.get("seconds"))) is not None:
        nanos = value.get("_nanoseconds", value.get("nanoseconds", value.get("nanos")))
        digits = r"-?[0-9]{1,11}" if "_seconds" in value else r"[0-9]{9,10}"
        if type(nanos) is int and 0 <= nanos < 10**9 and re.fullmatch(digits, str(seconds)):
            return f"{np.datetime64(int(seconds), 's')}.{nanos:09}Z"
    return value


def _name(parent: str, key: str) -> str:
    key = " ".join(_encodable(key).split()) or "unnamed"
    return key if not parent else parent if key in _MONGO_TYPES else f"{parent}.{key}"


def _mongo_date(value: Any) -> Any:
    """Format a numeric ``$date``, which is in milliseconds whatever its magnitude."""
    number = value.get("$numberLong") if isinstance(value, dict) else value
    if isinstance(number, int | str) and str(number).removeprefix("-").isdecimal() and len(str(number)) < 17:
        return f"{np.datetime64(int(number), 'ms')}Z"
    return value


def cells_of(column: ByRow, length: int) -> tuple[Any, Any, Any]:
    """Return a column's values as trimmed strings, a mask of the numbers, and their rows unless it has ``length``."""
    is_sparse = MAX_SPARSITY * len(column) < length
    values = list(column.values() if is_sparse or len(column) == length else map(column.get, range(length)))
    types = set(map(type, values)) - {NoneType}
    try:
        (only,) = types
        cells = pa.array(values, _ARROW_TYPES[only]).cast(pa.string())
        is_number = np.asarray(cells.is_valid()) & (only in (int, bytes))
    except (ValueError, KeyError, OverflowError):
        cells = pa.array([value if type(value) is bytes else text_of(value) for value in values], pa.string())
        is_number = np.array([type(value) in (int, bytes) for value in values], np.bool_)
    cells = pc.utf8_trim_whitespace(cells.fill_null(""))
    if str in types and pc.any(pc.starts_with(cells, "/Date(")).as_py():
        texts = cells.to_pylist()
        cells = pa.array([_mongo_date(date[1]) if (date := DOTNET_DATE.fullmatch(one)) else one for one in texts])
    if str in types and pc.any(has_apostrophe := pc.starts_with(cells, "'")).as_py():
        # The conversion of cells removes an apostrophe before a formula, but in JSON it is part of the value.
        cells = pc.if_else(has_apostrophe, escape(cells), cells)
    return cells, pa.array(is_number), pa.array(list(column) if is_sparse else [], pa.int64())


def text_of(value: Any) -> str:
    """Return the cell for a value. An array becomes JSON text, and an empty array becomes an empty cell."""
    if type(value) is int:
        return str(value)
    return "" if value is None or value == [] else _encodable(value if isinstance(value, str) else _json_text(value))


def _json_text(value: Any) -> str:
    if isinstance(value, bytes):
        return value.decode()
    if isinstance(value, list):
        return f"[{','.join(map(_json_text, value))}]"
    if isinstance(value, dict):
        return "{" + ",".join(f"{_json_text(key)}:{_json_text(one)}" for key, one in value.items()) + "}"
    return str(value) if type(value) is int else json.dumps(value, ensure_ascii=False)


def _encodable(text: str) -> str:
    """Return a string in which unpaired surrogates remain escaped, because UTF-8 cannot represent them."""
    return text if text.isascii() else text.encode(errors="backslashreplace").decode()
