"""Converts the JSON objects that store a table by column or by key to records. This module performs no I/O."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, islice
from typing import Any

from dsdb_cli.importing.tables.json.columns import Record, Shape, ShapeError, leaves, text_of
from dsdb_cli.importing.tables.json.points import from_series
from dsdb_cli.importing.tables.json.steps import has_start_and_step, stepped_times
from dsdb_cli.importing.tables.json.time_keys import is_date, is_moment, is_period, is_time, name_rank
from dsdb_cli.importing.tables.names import unused_name
from dsdb_cli.importing.tables.rare_layouts import rare_layouts

SAMPLE = 20
"""The number of keys or elements that are examined to recognize a shape."""
_HEADER_WORDS = ("col", "field", "head", "name", "label", "key", "schema", "meta", "legend")
_CLOCK = re.compile(r"\d\d?:\d\d(?::\d\d)?")
IsTime = Callable[[str, Any], bool]


def table_in(value: Record, has_time: IsTime) -> Shape | None:
    """Return the table that an object represents, or None if the object is a record or only a wrapper."""
    if records := from_series(value):
        return Shape(records, {})
    if not any(isinstance(member, dict | list) for member in value.values()):
        return _keyed_by_time(value)
    return (
        rare_layouts().from_cube(value)
        or _data_frame(value)
        or _keyed_by_time(value)
        or _named_rows(value)
        or _keyed_columns(value, has_time)
        or _arrays(value, has_time)
        or _stepped(value)
    )


def with_named_pairs(value: Record) -> Record:
    """Name the cells of Graphite's ``[value, time]`` pairs, because a large value also looks like a time."""
    pairs = value.get("datapoints") if "target" in value else None
    if isinstance(pairs, list) and all(is_row(one) and len(one) == 2 and is_moment(one[1]) for one in pairs):
        return {**value, "datapoints": [from_row(("value", "time"), one) for one in pairs]}
    return value


def is_row(value: Any) -> bool:
    """Return True for an array of cells, as opposed to an array of records."""
    if not isinstance(value, list) or not value or isinstance(value[0], dict | list):
        return False
    return value[0] is not None or not any(isinstance(one, dict | list) for one in value)


def unique_names(cells: Iterable[Any]) -> list[str]:
    """Return a different column name for each cell of a header."""
    names: dict[str, None] = {}
    for number, cell in enumerate(cells, 1):
        name = text_of(cell) or f"column{number}"
        names[unused_name(name, names) if name in names else name] = None
    return list(names)


def from_row(names: Sequence[str], row: Sequence[Any]) -> Record:
    """Return an array of cells as a record. A cell without a name is named after its position."""
    record = dict(zip(names, row, strict=False))
    for position in range(len(names), len(row)):
        name = f"column{position + 1}"
        record[unused_name(name, record) if name in record else name] = row[position]
    return record


def _has_time_keys(value: Record) -> bool:
    return 2 * sum(map(is_period, islice(value, SAMPLE))) > min(len(value), SAMPLE)


def _with_time(time: Any, record: Record) -> Record:
    """Add the key or index of a record as its time. If the record has a more precise time, the key is only a date."""
    is_day = is_date(time) and ":" not in time
    if is_day and any(name_rank(key) == 2 and (":" in text_of(one) or is_moment(one)) for key, one in record.items()):
        return {**record, unused_name("date", record): time}
    return {unused_name("time", record): time, **record}


def _keyed_by_time(value: Record) -> Shape | None:
    """Read ``{"2026-01-31": {"a": 1}}`` and ``{"2026-01-31": 1}``."""
    if not _has_time_keys(value):
        return None
    records: list[Record] = []
    rest = {}
    for key, member in _finest_periods(value):
        if not any(map(str.isdigit, key)):
            rest[key] = member
            continue
        for one in member if isinstance(member, list) and not is_row(member) else [member]:
            record = one if isinstance(one, dict) else from_row((), one) if is_row(one) else {"value": one}
            if not records and key.isdigit() and (_contains_times(member) or _wraps_series(record)):
                return None  # The keys are identifiers or years that group the records.
            records.append(_with_time(key, record))
    return Shape(records, rest) if records else None


def _finest_periods(value: Record) -> Iterator[tuple[str, Any]]:
    """Yield the members of an object. A period whose keys are times within it is replaced by its own members."""
    for key, member in value.items():
        inner = member if isinstance(member, dict) else {}
        if inner and all(map(_CLOCK.fullmatch, inner)) and is_date(key) and ":" not in key:
            yield from ((f"{key} {clock}", one) for clock, one in inner.items())
        elif any(one.startswith(key) for one in islice(inner, 2)) and is_period(key) and all(map(is_date, inner)):
            yield from _finest_periods(inner)
        else:
            yield key, member


def _wraps_series(record: Record) -> bool:
    """Return whether an object has no numbers of its own, but an array of objects with timestamps."""
    firsts = (member[0] for member in record.values() if isinstance(member, list) and member)
    has_series = any(is_time(*member) for first in firsts if isinstance(first, dict) for member in first.items())
    return has_series and not any(type(member) in (int, bytes) for _, member in leaves(record))


def _contains_times(value: Any, name: str = "") -> bool:
    if isinstance(value, dict):
        return _has_time_keys(value) or any(_contains_times(member, key) for key, member in value.items())
    if isinstance(value, list):
        return any(is_moment(first[0]) if is_row(first) else _contains_times(first, name) for first in value[:1])
    return name_rank(name) == 2 and is_moment(value)


def _named_rows(value: Record) -> Shape | None:
    """Read ``{"columns": ["time", "a"], "data": [[0, 1]]}``, optionally with the ``index`` of pandas."""
    tables = [key for key, rows in value.items() if isinstance(rows, list) and rows and all(map(is_row, rows))]
    tables = [key for key in tables if key not in ("columns", "index")]
    if len(tables) != 1:
        return None
    rows = value[tables[0]]
    for key, header in value.items():
        if key == tables[0] or not isinstance(header, list) or not any(word in key.lower() for word in _HEADER_WORDS):
            continue
        if len(header) != len(rows[0]) or "type" in key.lower():
            continue
        names, used = unique_names(map(_column_name, header)), [key, tables[0]]
        records = [from_row(names, row) for row in rows]
        index = value.get("index")
        if isinstance(index, list) and len(index) == len(rows):
            records = _indexed(index, records)
            used.append("index")
        return Shape(records, {name: member for name, member in value.items() if name not in used})
    return None


def _data_frame(value: Record) -> Shape | None:
    """Read Grafana's ``{"schema": {"fields": […]}, "data": {"values": […]}}``, which has an array for each field."""
    match value:
        case {"schema": {"fields": list(fields)} as schema, "data": {"values": list(columns)} as data, **rest}:
            if len(fields) == len(columns) and all(map(is_row, columns)) and len(set(map(len, columns))) == 1:
                names = unique_names(map(_column_name, fields))
                for name, field in zip(names, fields, strict=True):
                    rest[name] = field.get("labels") if isinstance(field, dict) else None
                rest |= {"name": schema.get("name"), "data": data | {"values": None}}
                return Shape([from_row(names, row) for row in zip(*columns, strict=True)], rest)
    return None


def _stepped(value: Record) -> Shape | None:
    """Read ``{"start": "2026-01-31", "step": "1h", "values": [5, 6]}``. The elements can also be rows."""
    if not has_start_and_step(value):
        return None
    arrays = {key: member for key, member in value.items() if isinstance(member, list) and _are_readings(member)}
    lengths = set(map(len, arrays.values()))
    if len(lengths) != 1 or not (found := stepped_times(value, arrays, *lengths)):
        return None
    times, used = found
    columns = ([from_row((), one) if is_row(one) else one for one in array] for array in arrays.values())
    names = unique_names(["time", *arrays])
    records = [from_row(names, row) for row in zip(times, *columns, strict=True)]
    return Shape(records, {key: member for key, member in value.items() if key not in arrays and key not in used})


def _are_readings(array: list[Any]) -> bool:
    """Return True for an array of numbers, or of rows of numbers that have no time of their own."""
    rows = [one if is_row(one) else [one] for one in array[:SAMPLE]]
    if any(len(row) > 1 and any(map(is_moment, row)) for row in rows):
        return False
    return bool(rows) and all(cell is None or type(cell) in (int, bytes) for row in rows for cell in row)


def _column_name(column: Any) -> Any:
    if isinstance(column, dict):
        return next((column[key] for key in ("name", "text", "label", "id", "title") if column.get(key)), None)
    return " ".join(map(text_of, column)) if isinstance(column, list) else column


def _indexed(index: Sequence[Any], records: list[Record]) -> list[Record]:
    """Add the index of a pandas frame to its records, unless it only numbers the rows."""
    labels, pairs = list(map(text_of, index[:SAMPLE])), zip(index, records, strict=True)
    has_time = any(is_time(*member) for member in records[0].items())
    if any(map(is_moment if has_time else is_period, labels)):
        return [_with_time(label, record) for label, record in pairs]
    if has_time and all(map(str.isdigit, labels)):
        return records
    return [
        {unused_name("index", record): from_row((), label) if is_row(label) else label, **record}
        for label, record in pairs
    ]


def _keyed_columns(value: Record, has_time: IsTime) -> Shape | None:
    """Read ``{"a": {"2026-01-31": 1}}`` and ``{"time": {"0": "2026-01-31"}, "a": {"0": 1}}``."""
    flat = {
        key: member
        for key, member in value.items()
        if isinstance(member, dict) and member and not isinstance(next(iter(member.values())), dict | list)
    }
    columns = {key: member for key, member in flat.items() if _has_time_keys(member)}
    if not columns:
        columns = {key: member for key, member in flat.items() if all(map(str.isdigit, member))}
        if not any(has_time(key, one) for key, member in columns.items() for one in islice(member.values(), SAMPLE)):
            return None
    records: dict[str, Record] = {label: {} for label in chain.from_iterable(columns.values())}
    for key, member in columns.items():
        for label, cell in member.items():
            records[label][key] = cell
    rest = {key: member for key, member in value.items() if key not in columns}
    return Shape(_indexed(list(records), list(records.values())), rest)


def _arrays(value: Record, has_time: IsTime) -> Shape | None:
    """Read ``{"time": [0, 1], "a": [5, 6]}``. The arrays other than the times can be in nested objects."""
    times = [
        key
        for key, member in value.items()
        if is_row(member) and any(has_time("time" if key in ("index", "x") else key, one) for one in member[:SAMPLE])
    ]
    if not times:
        return None
    time = max(times, key=lambda key: len(value[key]))
    members, length = dict(_nested_members(value, "", len(value[time]))), len(value[time])
    columns = {key: member for key, member in members.items() if is_row(member) and len(member) == length}
    for key, member in value.items():
        is_uneven = is_row(member) and len(member) != length and 2 * len(member) > length > 2
        if is_uneven and name_rank(time) and any(type(one) in (int, bytes) for one in member):
            raise ShapeError(f'the array "{key}" has {len(member):,} elements, but "{time}" has {length:,}')
    if len(columns) < 2:
        return None
    names = [unused_name("time", columns) if key == time and not name_rank(key) else key for key in columns]
    records = [dict(zip(names, row, strict=True)) for row in zip(*columns.values(), strict=True)]
    return Shape(records, {key: member for key, member in members.items() if key not in columns})


def _nested_members(value: Record, prefix: str, length: int) -> Iterator[tuple[str, Any]]:
    """Yield the members of nested objects, including objects in arrays that contain a column of the given length."""
    for key, member in value.items():
        if isinstance(member, dict):
            yield from _nested_members(member, f"{prefix}{key}.", length)
        elif isinstance(member, list) and member and all(_has_column(one, length) for one in member):
            for name, one in zip(unique_names(map(_column_name, member)), member, strict=True):
                is_named = len(member) > 1 or _column_name(one)
                yield from _nested_members(one, f"{prefix}{key}.{name}." if is_named else f"{prefix}{key}.", length)
        else:
            yield prefix + key, member


def _has_column(value: Any, length: int) -> bool:
    return isinstance(value, dict) and any(is_row(one) and len(one) == length for one in value.values())
