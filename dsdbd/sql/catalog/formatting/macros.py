"""Adds the formatting functions to a DuckDB connection."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.sql.catalog.formatting.numbers import format_numbers
from dsdbd.sql.catalog.formatting.parsing import parse_timestamp
from dsdbd.sql.catalog.formatting.strftime import Strftime, is_strftime_format
from dsdbd.sql.catalog.formatting.templates import FormatError
from dsdbd.sql.catalog.formatting.times import format_times

if TYPE_CHECKING:
    from collections.abc import Callable

_PARSED = "dsdb_parse_timestamp(CAST(text AS VARCHAR), CAST(format AS VARCHAR))"
_MACROS = (
    "to_char(moment, format) AS dsdb_to_char(moment, CAST(format AS VARCHAR))",
    f"to_timestamp(seconds) AS system.main.to_timestamp(seconds), (text, format) AS CAST({_PARSED} AS TIMESTAMPTZ)",
    f"to_date(text, format) AS CAST(left({_PARSED}, 10) AS DATE)",
)


def add_formatting_functions(connection: Any, *, accepts_strftime: bool = False) -> None:
    """Define ``to_char``, ``to_timestamp`` and ``to_date``. ``accepts_strftime`` enables patterns such as ``%Y``."""
    strftime = Strftime(connection) if accepts_strftime else None

    def to_char(*columns: Any) -> Any:
        return _to_char(columns, strftime)

    # If no parameter types are declared, DuckDB passes the value to the function in its original type.
    connection.create_function("dsdb_to_char", to_char, None, "VARCHAR", type="arrow", null_handling="special")
    connection.create_function("dsdb_parse_timestamp", _parse_timestamps, ["VARCHAR"] * 2, "VARCHAR", type="arrow")
    for macro in _MACROS:
        connection.execute(f"CREATE TEMP MACRO {macro}")


def _to_char(columns: tuple[Any, ...], strftime: Strftime | None) -> Any:
    values, templates = (column.combine_chunks() for column in columns)
    result = pa.nulls(len(values), pa.string())
    for template in templates.unique().drop_null().to_pylist():
        is_selected = pc.and_(pc.equal(templates, template), values.is_valid()).fill_null(False)
        if is_selected.true_count:
            formatter = strftime if strftime and is_strftime_format(template, values.type) else _formatter(values.type)
            texts = formatter(values.filter(is_selected), template)
            result = texts if len(texts) == len(values) else pc.replace_with_mask(result, is_selected, texts)
    return result


def _formatter(kind: Any) -> Callable[[Any, str], Any]:
    if pa.types.is_temporal(kind):
        return format_times
    if pa.types.is_integer(kind) or pa.types.is_floating(kind) or pa.types.is_decimal(kind):
        return format_numbers
    raise FormatError("to_char requires a timestamp, date, time, interval or number; add a cast")


def _parse_timestamps(texts: Any, templates: Any) -> Any:
    pairs = list(zip(texts.to_pylist(), templates.to_pylist(), strict=True))
    parsed = {pair: parse_timestamp(*pair) for pair in dict.fromkeys(pairs)}
    return pa.array([parsed[pair] for pair in pairs], pa.string())
