"""Formatting of result cells, matching Go's encoding/json and InfluxDB's CSV output for floats and strings."""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from decimal import Decimal
from typing import Any, Protocol

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.query.output.text_matrix import (
    Part,
    blank_cells,
    fixed_width,
    format_with_arrow,
    integer_parts,
    longest_text,
    overwrite_cells,
    rfc3339_parts,
    short_decimal_parts,
)
from dsdbd.query.tables.column_ops import is_dictionary, is_string_list
from dsdbd.query.time_zones import local_times_and_suffixes
from dsdbd.text.spreadsheet_cells import escape, escape_text

_ESCAPED = {ord(c): f"\\u{ord(c):04x}" for c in "<>&\u2028\u2029"}
_ESCAPED |= {code: f"\\u{code:04x}" for code in range(32)}
_ESCAPED |= {ord("\n"): "\\n", ord("\r"): "\\r", ord("\t"): "\\t", ord('"'): '\\"', ord("\\"): "\\\\"}
_NEEDS_ESCAPE = r'[\x00-\x1f"\\<>&\x{2028}\x{2029}]'
_ESCAPED_CHARACTER = re.compile(f"[{re.escape(''.join(map(chr, _ESCAPED)))}]")
_NEEDS_QUOTES = r'[,"\r\n]|^\\\.$|^\s'
_encode = msgspec.json.Encoder().encode
_BOOLEANS = np.array([b"false", b"true"])
_MIN_PLAIN, _MAX_PLAIN = 1e-4, 1e15
"""The range of floats that msgspec's JSON encoder writes without an exponent, as Go does."""
_MAX_PREFORMATTED_STRINGS = 1 << 16
"""The maximum dictionary size for which a column's distinct strings are formatted once, up front."""


class CellStyle(msgspec.Struct, frozen=True):
    """The rules for formatting missing values, floats, strings and lists in an output format (JSON or CSV)."""

    missing: bytes
    exponents: bool
    strings: Callable[[Any], Any]
    lists: Callable[[list[str]], str]


class Cells(Protocol):
    """The interface of a formatter for the cells of one column."""

    def width(self, start: int, stop: int) -> int:
        """Return the estimated size in bytes of the widest cell in rows ``start`` to ``stop``."""

    def parts(self, start: int, stop: int) -> list[Part]:
        """Format the column's values in rows ``start`` to ``stop`` as arrays of fixed-width text."""


class CellFormatter:
    """Formats the cells of one column, encoding each distinct string only once."""

    def __init__(self, column: Column, style: CellStyle) -> None:
        self._column = column
        self._style = style
        self._distinct_cells: Part | None = None
        self._list_cells: Part | None = None
        if is_string_list(column):
            self._list_cells = fixed_width(
                pa.array([style.lists(texts) for texts in column.values.to_pylist()], pa.string())
            )
        if is_dictionary(column) and 0 < len(column.values.dictionary) <= _MAX_PREFORMATTED_STRINGS:
            self._distinct_cells = self._encode_distinct(column.values.dictionary)

    def width(self, start: int, stop: int) -> int:
        """Return the estimated size in bytes of the widest cell in rows ``start`` to ``stop``."""
        if self._column.type is not FieldType.STRING:
            return 32
        if self._list_cells is not None:
            return int(self._list_cells.dtype.itemsize)
        if self._distinct_cells is not None:
            return int(self._distinct_cells.dtype.itemsize)
        values = self._column.values[start:stop]
        return 6 * longest_text(values.dictionary if is_dictionary(self._column) else values) + 8

    def parts(self, start: int, stop: int) -> list[Part]:
        """Format the column's values in rows ``start`` to ``stop`` as arrays of fixed-width text."""
        column, style = self._column, self._style
        if self._list_cells is not None:
            return [self._list_cells[start:stop]]
        values = column.values[start:stop]
        valid = None if column.valid is None else column.valid[start:stop]
        if column.type is FieldType.STRING:
            return [self._string_part(values, valid)]
        if column.type is FieldType.FLOAT:
            parts = float_parts(values, exponents=style.exponents)
        elif column.type is FieldType.INTEGER:
            parts = integer_parts(values)
        else:
            parts = [_BOOLEANS[values.astype(np.intp)]]
        return parts if valid is None or bool(valid.all()) else blank_cells(parts, ~valid, style.missing)

    def _encode_distinct(self, texts: Any) -> Part:
        """Format distinct strings as a lookup table whose last entry represents a missing value."""
        return fixed_width(pa.concat_arrays([self._style.strings(texts), pa.array([self._style.missing], pa.string())]))

    def _string_part(self, values: Any, valid: Any) -> Part:
        table = self._distinct_cells
        if table is None:
            if pa.types.is_dictionary(values.type):
                values = values.cast(pa.string())
            values = values.dictionary_encode()
            table = self._encode_distinct(values.dictionary)
        codes = values.indices.fill_null(len(table) - 1).to_numpy()
        return table[codes if valid is None else np.where(valid, codes, len(table) - 1)]


def float_parts(values: Any, *, exponents: bool = True) -> list[Part]:
    """Format floats as arrays of fixed-width text for ``join_rows``, with the same output as ``format_floats``."""
    parts, others = short_decimal_parts(values)
    if others is None:
        return parts
    if not parts:
        return [fixed_width(format_floats(values, exponents=exponents))]
    other_values = values[others]
    if exponents:
        texts = _encode(floats_for_encoder(other_values))[1:-1].split(b",")
    else:
        texts = [text.encode() for text in format_floats(other_values, exponents=exponents).to_pylist()]
    return overwrite_cells(parts, others, texts)


def time_parts(times_ns: Int64s, unit_ns: int | None, timezone: str = "") -> list[Part]:
    """Format timestamps as integers in units of ``unit_ns``, or as quoted RFC 3339 strings if it is None.

    RFC 3339 strings use ``timezone``, which defaults to UTC.
    """
    if unit_ns is not None:
        return integer_parts(scaled_times(times_ns, unit_ns))
    if timezone:
        local_ns, ends = local_times_and_suffixes(timezone, times_ns)
        return [b'"', *rfc3339_parts(local_ns)[:-1], ends, b'"']
    return [b'"', *rfc3339_parts(times_ns), b'"']


def format_floats(values: Any, *, exponents: bool = True) -> Any:
    """Format floats as the shortest decimals that round-trip, like Go's encoding/json, and return an Arrow array.

    Magnitudes below 1e-6 or of at least 1e21 use an exponent, unless ``exponents`` is False (for CSV). In JSON,
    non-finite values are written as null.
    """
    texts = format_with_arrow(np.ascontiguousarray(values, dtype=np.float64))
    size = np.abs(values)
    unusual = (size >= 1e10) & (size < 1e21)
    if not exponents:
        unusual = (size >= 1e10) | ((size < 1e-5) & (size > 0))
    finite = np.isfinite(values)
    unusual &= finite
    if not bool(finite.all()):
        infinite = np.full(len(values), "null")
        if not exponents:
            infinite = np.where(np.isnan(values), "NaN", np.where(values > 0, "+Inf", "-Inf"))
        texts = pc.if_else(pa.array(finite), texts, pa.array(infinite, pa.string()))
    if not bool(unusual.any()):
        return texts
    shortest = _encode(values[unusual].tolist())[1:-1].decode().split(",")  # faster than repr
    written = pa.array(list(map(_without_exponent, shortest)), pa.string())
    return pc.replace_with_mask(texts, pa.array(unusual), written)


def floats_for_encoder(values: Any) -> list[Any]:
    """Prepare floats for msgspec's JSON encoder so that its output matches ``format_floats``.

    The encoder writes most floats with the same shortest digits as Go. The exceptions are preformatted: whole numbers,
    to which the encoder would append ".0", and very large or very small numbers.
    """
    prepared: list[Any] = values.tolist()
    size = np.abs(values)
    # NaN represents a missing value, so it does not matter how NaN is classified here.
    usual = (size >= _MIN_PLAIN) & (size < _MAX_PLAIN) & (np.trunc(values) != values)
    if not usual.all():
        for place in np.flatnonzero(~usual).tolist():
            prepared[place] = msgspec.Raw(format_float(prepared[place]).encode())
    return prepared


def format_float(value: float) -> str:
    """Format a single float for JSON, with the same output as ``format_floats``."""
    if not math.isfinite(value):
        return "null"
    text = repr(value)
    if "e" not in text:
        return text.removesuffix(".0")
    if 1e-6 <= abs(value) < 1e21:
        return _without_exponent(text)
    mantissa, _, exponent = text.partition("e")
    return f"{mantissa}e{exponent[0]}{exponent[1:].lstrip('0')}"


def _without_exponent(text: str) -> str:
    return (f"{Decimal(text):f}" if "e" in text else text).removesuffix(".0")


def json_string(text: str) -> str:
    """Encode a JSON string with the escapes of Go's encoding/json."""
    return f'"{text.translate(_ESCAPED)}"'


def json_strings_of_list(texts: list[str]) -> list[str]:
    """Apply ``json_string`` to each string, with a fast path if no string needs escaping."""
    if _ESCAPED_CHARACTER.search("".join(texts)):
        return list(map(json_string, texts))
    return [f'"{text}"' for text in texts]


def json_string_list(texts: list[str]) -> str:
    """Encode a JSON array of strings."""
    return f"[{','.join(map(json_string, texts))}]"


def _csv_string_list(texts: list[str]) -> str:
    """Join strings with commas, and quote the result if CSV requires it."""
    text: str = csv_strings(pa.array([",".join(texts)], pa.string()))[0].as_py()
    return text


def json_strings(texts: Any) -> Any:
    """Apply ``json_string`` to each entry of an Arrow string array, preserving nulls."""
    quoted = pc.binary_join_element_wise('"', texts, '"', "")
    odd = pc.fill_null(pc.match_substring_regex(texts, _NEEDS_ESCAPE), False)
    if not pc.any(odd).as_py():
        return quoted
    written = pa.array([json_string(text) for text in texts.filter(odd).to_pylist()], pa.string())
    return pc.replace_with_mask(quoted, odd, written)


def csv_strings(texts: Any) -> Any:
    """Apply CSV quoting to the strings in an Arrow array that need it, preserving nulls."""
    odd = pc.fill_null(pc.match_substring_regex(texts, _NEEDS_QUOTES), False)
    if not pc.any(odd).as_py():
        return texts
    return pc.if_else(odd, pc.binary_join_element_wise('"', pc.replace_substring(texts, '"', '""'), '"', ""), texts)


def scaled_times(times_ns: Int64s, unit_ns: int) -> Int64s:
    """Convert nanosecond timestamps to another unit, truncating toward zero as Go does."""
    if unit_ns == 1:
        return times_ns
    return np.where(times_ns < 0, times_ns + (unit_ns - 1), times_ns) // unit_ns


JSON = CellStyle(b"null", exponents=True, strings=json_strings, lists=json_string_list)
CSV = CellStyle(b"", exponents=False, strings=csv_strings, lists=_csv_string_list)
SPREADSHEET_CSV = CellStyle(
    b"",
    exponents=False,
    strings=lambda texts: csv_strings(escape(texts)),
    lists=lambda texts: _csv_string_list([escape_text(",".join(texts))]),
)
"""The CSV style that escapes strings that a spreadsheet would evaluate as formulas."""
