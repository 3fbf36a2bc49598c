"""Parsed statements and the columns of a table ``cpu``, for the tests of the pushdown rules."""

from __future__ import annotations

import functools
from typing import Any

import duckdb
import msgspec

from dsdbd.model.field_type import FieldType
from dsdbd.query import MeasurementSchema
from dsdbd.sql.statements.statement import read_statement
from dsdbd.sql.tables.table import Column, columns_of

_FIELDS = {"v": FieldType.FLOAT, "n": FieldType.INTEGER, "note": FieldType.STRING, "Ä": FieldType.FLOAT}
COLUMNS = columns_of(MeasurementSchema(_FIELDS, frozenset(("host", "Rack"))), {"time_ns", "v::string"})
_parser = functools.cache(duckdb.connect)


def parsed(text: str) -> Any:
    (found,) = _parser().execute("SELECT json_serialize_sql(?)", [text]).fetchone()
    return msgspec.json.decode(found)


def tables_of(tree: Any) -> dict[int, tuple[Column, ...]]:
    return {table.start: COLUMNS for table in read_statement(tree).tables if table.path[-1] == "cpu"}
