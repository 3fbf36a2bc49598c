"""Converts the tag, timestamp and field columns of an Arrow record batch to points and line protocol."""

from __future__ import annotations

import functools
import re
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Column, Int32s, Points
from dsdbd.model.field_type import possible_keys
from dsdbd.model.line_protocol.writer import format_lines, joined
from dsdbd.model.series import Series

_ODD_BACKSLASHES = r"(?:^|[^\\])\\(?:\\\\)*"
_LINE_BREAK = r"\r|(?:^|[^\\])(?:\\\\)*\n"
_BAD_TAG = rf"{_LINE_BREAK}|\\$"
_BAD_MEASUREMENT = rf"{_BAD_TAG}|^[#\t\x00\x{{feff}}]"
_BAD_FIELD_KEY = re.compile(rf"{_LINE_BREAK}|{_ODD_BACKSLASHES}(?:[, =]|\Z)")
_SKIPPED_BEFORE_FIELDS = ("\t", "\0")
_LINE_END = re.compile(r"\r\n?|\n")


class ExactLines(NamedTuple):
    """Line protocol, its number of points, and the number of skipped rows by cause."""

    body: bytes
    points: int
    skipped: Mapping[str, int]


def points_of(measurement: Any, tags: Mapping[str, Any], times: Any, fields: Mapping[str, Any]) -> Points:
    """Convert Arrow arrays to points, sanitizing tag values with ``tag_text``. Empty tags are omitted.

    ``measurement`` is a name, or an array with one name per row. ``times`` are int64 nanoseconds. ``fields`` are
    float64, int64, bool or string arrays.
    """
    keys, index = series_of(_names(measurement, len(times)), tags, tag_text)
    columns = {key: Column.from_arrow(values) for key, values in fields.items()}
    return Points("", keys, index, np.asarray(times), columns)


def tag_text(value: str) -> str:
    """Sanitize a tag value for line protocol: replace line breaks with spaces and remove trailing backslashes."""
    return _LINE_END.sub(" ", value.rstrip("\r\n")).rstrip("\\")


def exact_lines(measurement: Any, tags: Mapping[str, Any], times: Any, fields: Sequence[tuple[str, Any]]) -> ExactLines:
    """Convert rows to line protocol losslessly. Rows that cannot be represented are skipped rather than altered.

    The arguments are the same as for ``points_of``, except that ``fields`` is a sequence of pairs, because a field can
    have one array per type. A row that has several types of one field needs an additional line for each further type.
    """
    if not len(times):
        return ExactLines(b"", 0, {})
    names = _names(measurement, len(times))
    first, further = _first_values(fields)
    found = _exact_lines(names, tags, times, first)
    if not further:
        return found
    rows = functools.reduce(pc.or_, (values.is_valid() for _, values in further))
    rest = exact_lines(
        names.filter(rows),
        {key: values.filter(rows) for key, values in tags.items()},
        np.asarray(times)[np.asarray(rows)],
        [(key, values.filter(rows)) for key, values in further],
    )
    return ExactLines(
        found.body + rest.body, found.points + rest.points, Counter(found.skipped) + Counter(rest.skipped)
    )


def _first_values(fields: Sequence[tuple[str, Any]]) -> tuple[list[tuple[str, Any]], list[tuple[str, Any]]]:
    """Divide the arrays into the first value of each field in each row, and the further values."""
    first, further = [], []
    earlier: dict[str, list[Any]] = {}
    for key, values in fields:
        own = values
        if key in earlier:
            is_taken = functools.reduce(pc.or_, map(pc.is_valid, earlier[key]))
            if pc.and_(is_taken, values.is_valid()).true_count:
                further.append((key, pc.if_else(is_taken, values, None)))
                own = pc.if_else(is_taken, None, values)
        first.append((key, own))
        earlier.setdefault(key, []).append(values)
    return first, further


def _exact_lines(names: Any, tags: Mapping[str, Any], times: Any, fields: Sequence[tuple[str, Any]]) -> ExactLines:
    encoded = [one if pa.types.is_dictionary(one.type) else one.dictionary_encode() for one in (names, *tags.values())]
    columns = {}
    for key, values in sorted(fields, key=lambda field: field[0].startswith(_SKIPPED_BEFORE_FIELDS)):
        column = Column.from_arrow(values)
        columns[possible_keys(key, column.type)[1]] = column
    keys, index = series_of(encoded[0], dict(zip(tags, encoded[1:], strict=True)))
    points = Points("", keys, index, np.asarray(times), columns)
    kept, skipped = np.ones(len(times), np.bool_), {}
    for cause, rows in _inexpressible(encoded, tuple(tags), fields).items():
        if count := int((rows & kept).sum()):
            skipped[f"line protocol cannot express {cause}"] = count
            kept &= ~rows
    body, count = lines_of(points.select(np.flatnonzero(kept)) if skipped else points)
    if count < kept.sum():
        skipped["a row has no field values"] = int(kept.sum()) - count
    return ExactLines(body, count, skipped)


def _inexpressible(encoded: Sequence[Any], tags: Sequence[str], fields: Sequence[tuple[str, Any]]) -> dict[str, Any]:
    """Find the names and values that line protocol cannot represent, and return a mask of the rows for each."""
    found = {}
    subjects = ["the measurement name", *(f"a value of the tag {key!r}, such as" for key in tags)]
    for number, (subject, array) in enumerate(zip(subjects, encoded, strict=True)):
        is_bad = pc.match_substring_regex(array.dictionary.cast(pa.string()), _BAD_TAG if number else _BAD_MEASUREMENT)
        if is_bad.true_count:
            rows = is_bad.take(array.indices).fill_null(False)
            if rows.true_count:
                found[f"{subject} {array.filter(rows)[0].as_py()!r}"] = np.asarray(rows)
    bad_keys = pc.match_substring_regex(pa.array(tags, pa.string()), _BAD_TAG).to_pylist()
    for key, is_bad, array in zip(tags, bad_keys, encoded[1:], strict=True):
        if is_bad:
            found[f"the tag key {key!r}"] = np.asarray(array.is_valid())
    for key, values in fields:
        if _BAD_FIELD_KEY.search(key):
            cause = f"the field key {key!r}"
            found[cause] = np.asarray(values.is_valid()) | found.get(cause, False)
    if late := [key for key, _ in fields if key.startswith(_SKIPPED_BEFORE_FIELDS)]:
        others = (np.asarray(values.is_null()) for key, values in fields if key not in late)
        found[f"{late[0]!r} as the first field key"] = functools.reduce(
            np.logical_and, others, np.ones(len(encoded[0]), np.bool_)
        )
    return found


def lines_of(points: Points) -> tuple[bytes, int]:
    """Return the points as line protocol, and the number of lines. Rows without any field value are omitted."""
    lines = format_lines(points, 0, len(points))
    return joined(lines), len(lines)


def _names(measurement: Any, count: int) -> Any:
    if not isinstance(measurement, str):
        return measurement
    return pa.DictionaryArray.from_arrays(np.zeros(count, np.int32), [measurement])


def series_of(names: Any, tags: Mapping[str, Any], convert: Callable[[str], str] = str) -> tuple[list[bytes], Int32s]:
    """Return the keys of the distinct series, and the index of each row's series among them.

    ``names`` has the measurement of each row. ``convert`` is applied to the tag values.
    """
    index, count = np.zeros(len(names), np.int32), min(1, len(names))
    texts, codes = [], []
    for array in (names, *tags.values()):
        encoded = array if pa.types.is_dictionary(array.type) else array.dictionary_encode()
        texts.append(encoded.dictionary.cast(pa.string()).to_pylist())
        codes.append(np.asarray(encoded.indices.cast(pa.int32()).fill_null(-1)))
        if len(texts[-1]) > 1 or encoded.null_count:
            # Renumber the series after each tag, so that the combined codes stay below the row count times the tag's
            # cardinality.
            numbers = index.astype(np.int64) * (len(texts[-1]) + 1) + codes[-1] + 1 if count > 1 else codes[-1]
            combined = pa.array(numbers).dictionary_encode()
            index, count = combined.indices.to_numpy(zero_copy_only=False, writable=True), len(combined.dictionary)
    examples = np.zeros(count, np.int64)
    examples[index] = np.arange(len(index))
    keys = []
    for row in examples.tolist():
        name, *values = (own[code[row]] if code[row] >= 0 else "" for own, code in zip(texts, codes, strict=True))
        pairs = sorted((key, text) for key, value in zip(tags, values, strict=True) if (text := convert(value)))
        keys.append(Series(name, tuple(pairs)).key())
    return keys, index
