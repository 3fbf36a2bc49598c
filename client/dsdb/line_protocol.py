"""Converts a table to line protocol with vectorized column operations.

Each row becomes one line, and a row without values becomes an empty line, so the line numbers in a node's errors map to
rows. Line protocol cannot express a backslash before a space, a comma, an equals sign or the end of a name.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Sequence
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from dsdb.column_types import is_number, is_text, is_time

MOST_NAMED_ROWS = 20
_TEXT = pa.large_string()  # 64-bit offsets, so that large batches cannot overflow
_MAX_INTEGER = (1 << 63) - 1
_NAME = re.compile(r'(?:[^\x00-\x1f\\]|\\(?![ ,="]|\Z))+')
_BAD_TAG_VALUE = r"[\r\n]|\\[ ,=]|\\$"


class Layout(NamedTuple):
    """The roles of a table's columns in a write: the target measurement, the tag columns and the time column.

    All other columns are fields. If ``time`` is None, every row gets the timestamp ``now_ns``.
    """

    measurement: str
    tags: Sequence[str]
    time: str | None
    now_ns: int

    def check(self, schema: Any) -> None:
        """Raise ValueError or TypeError if a table with this schema cannot be written with these column roles."""
        for name in (self.measurement, *(name for name in schema.names if name != self.time)):
            if not _NAME.fullmatch(name):
                raise ValueError(
                    f"{name!r} is not a valid name in line protocol: a name cannot be empty, contain a control "
                    "character, end with a backslash, or have a backslash before a space, a comma, a quote or an "
                    "equals sign"
                )
        if self.measurement.startswith("#"):
            raise ValueError(f"{self.measurement!r} cannot be a measurement in line protocol: # starts a comment")
        for name in (*self.tags, *([] if self.time is None else [self.time])):
            if name not in schema.names:
                raise ValueError(
                    f"column {name!r} does not exist; the columns are {', '.join(map(repr, schema.names))}"
                )
        if self.time is not None and not is_time(schema.field(self.time).type):
            raise TypeError(
                f"column {self.time!r} must contain timestamps, but has type {schema.field(self.time).type}"
            )
        fields = self.fields(schema)
        for field in fields:
            if not (is_number(field.type) or is_text(field.type) or pa.types.is_boolean(field.type)):
                raise TypeError(
                    f"column {field.name!r} has type {field.type}: fields must be numbers, strings or booleans"
                    + (f". If this column holds the timestamps, pass time={field.name!r}" * is_time(field.type))
                )
        if not fields:
            raise ValueError("the table has no field columns: every column is a tag or the timestamp")

    def fields(self, schema: Any) -> list[Any]:
        """Return the field columns, excluding columns of the null type."""
        others = {*self.tags, self.time}
        return [field for field in schema if field.name not in others and not pa.types.is_null(field.type)]

    def precision(self, schema: Any) -> str:
        """Return the precision of the timestamps."""
        if self.time is None or pa.types.is_integer(schema.field(self.time).type):
            return "ns"
        kind = schema.field(self.time).type
        return kind.unit if pa.types.is_timestamp(kind) else "s"


class Lines:
    """A table converted to line protocol, and the reasons why any rows were rejected."""

    def __init__(self, table: Any, layout: Layout) -> None:
        """Convert ``table``, which must have passed ``layout.check``. Rows are numbered from 0."""
        self.problems: dict[int, str] = {}
        self._rejected: Any = pa.scalar(False)
        key = self._key(table, layout)
        times = self._times(table, layout)
        cells = [self._cell(field, _column(table, field.name)) for field in layout.fields(table.schema)]
        has_none = functools.reduce(pc.and_, map(pc.is_null, cells))
        # Arrow's join would drop the rows in which every string is null.
        cells[0] = pc.if_else(has_none, pa.scalar("", _TEXT), cells[0])
        fields = _joined(*cells, between=",", null_handling="skip")
        lines = _joined(*key, " ", fields, " ", times, "\n")
        self.texts = pc.if_else(pc.or_(has_none, self._rejected), pa.scalar("\n", _TEXT), lines)

    def _reject(self, rows: Any, reason: str) -> None:
        """Reject the rows selected by the boolean mask ``rows``, and record the reason."""
        if pc.any(rows).as_py():
            for row in pc.indices_nonzero(rows)[:MOST_NAMED_ROWS].to_pylist():
                self.problems.setdefault(row, reason)
            self._rejected = pc.or_(self._rejected, rows)

    def _key(self, table: Any, layout: Layout) -> list[Any]:
        """Return the string parts that form each row's series key when concatenated."""
        key: list[Any] = [layout.measurement.replace(",", r"\,").replace(" ", r"\ ")]
        for name in layout.tags:
            coded = _column(table, name)
            if not pa.types.is_dictionary(coded.type):
                coded = coded.dictionary_encode()
            values = pc.cast(coded.dictionary, _TEXT)
            bad = pc.fill_null(pc.match_substring_regex(values, _BAD_TAG_VALUE), False)
            if pc.any(bad).as_py():
                reason = (
                    f"tag {name!r} contains a line break, or a backslash before a space, a comma, = or the end of "
                    "the value"
                )
                self._reject(pc.fill_null(bad.take(coded.indices), False), reason)
            for special in ",", " ", "=":
                values = pc.replace_substring(values, special, f"\\{special}")
            prefix = f",{_escaped(name)}="
            texts = pc.if_else(pc.equal(values, ""), pa.scalar("", _TEXT), _joined(prefix, values))
            key.append(pc.fill_null(texts.take(coded.indices), ""))
        return key

    def _times(self, table: Any, layout: Layout) -> Any:
        if layout.time is None:
            return str(layout.now_ns)
        times = _column(table, layout.time)
        if pa.types.is_date(times.type):
            times = pc.cast(times, pa.timestamp("s"))
        if times.null_count:
            self._reject(pc.is_null(times), f"column {layout.time!r} has no timestamp")
            times = pc.fill_null(times, 0)
        return pc.cast(pc.cast(times, pa.int64()), _TEXT)

    def _cell(self, field: Any, values: Any) -> Any:
        """Return one field column in line protocol: ``name=value`` for each row, or null if the row has no value."""
        kind, suffix = field.type, ""
        if pa.types.is_boolean(kind):
            texts = pc.cast(values, _TEXT)
        elif pa.types.is_integer(kind):
            if pa.types.is_uint64(kind):
                is_large = pc.fill_null(pc.greater(values, pa.scalar(_MAX_INTEGER, pa.uint64())), False)
                self._reject(is_large, f"{field.name!r} exceeds the maximum integer, {_MAX_INTEGER}")
            texts, suffix = pc.cast(values, _TEXT), "i"
        elif is_text(kind):
            if pa.types.is_dictionary(kind):
                values = pc.cast(values.dictionary, _TEXT).take(values.indices)
            texts = pc.replace_substring(pc.replace_substring(pc.cast(values, _TEXT), "\\", r"\\"), '"', r"\"")
            return _joined(f'{_escaped(field.name)}="', texts, '"')
        else:
            if not pa.types.is_float32(kind):
                values = pc.cast(values, pa.float64())
            self._reject(pc.fill_null(pc.is_inf(values), False), f"{field.name!r} is infinite")
            texts = pc.cast(pc.if_else(pc.is_nan(values), None, values), _TEXT)
        return _joined(f"{_escaped(field.name)}=", texts, suffix)


def _joined(*parts: Any, between: str = "", null_handling: str = "emit_null") -> Any:
    """Concatenate Arrow string arrays row by row. A plain Python string among them is repeated for every row."""
    texts = [pa.scalar(part, _TEXT) if isinstance(part, str) else part for part in (*parts, between)]
    return pc.binary_join_element_wise(*texts, null_handling=null_handling)


def _column(table: Any, name: str) -> Any:
    column = table[name]
    return column.chunk(0) if column.num_chunks == 1 else column.combine_chunks()


def _escaped(name: str) -> str:
    return re.sub(r"([ ,=])", r"\\\1", name)
