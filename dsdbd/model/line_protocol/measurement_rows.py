"""Conversion of the parsed rows of a measurement, which may have different fields, into columns."""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Column, Points
from dsdbd.model.field_type import FieldType, key_for
from dsdbd.model.line_protocol.grammar import Value
from dsdbd.model.line_protocol.parsed import reserved_name
from dsdbd.model.row_parts import Part, points_of
from dsdbd.model.samples import SampledField, Samples

VALUE_TYPES = {float: FieldType.FLOAT, int: FieldType.INTEGER, str: FieldType.STRING, bool: FieldType.BOOLEAN}
_DTYPES: dict[FieldType, Any] = {FieldType.FLOAT: np.float64, FieldType.INTEGER: np.int64, FieldType.BOOLEAN: np.bool_}


class _Row(NamedTuple):
    number: int
    series: int
    time_ns: int
    values: list[Value]


class MeasurementRows:
    """The parsed rows of one measurement, grouped by their set of field keys."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.types: dict[str, FieldType] = {}
        self.series: dict[bytes, int] = {}
        self.rows: dict[tuple[str, ...], list[_Row]] = {}
        self.count = 0

    def add(self, series: bytes, time_ns: int, cells: list[tuple[str, Value]]) -> str | None:
        """Add a row and return None, or return the reason why the row was dropped.

        As in InfluxDB 1.x, a field named ``time`` is ignored, and a row without any other field is dropped. If a field
        appears twice, the last value wins.
        """
        given: dict[str, tuple[str, Value]] = {}
        for name, value in cells:
            if name != "time":
                sent = VALUE_TYPES[type(value)]
                key = key_for(name, sent, self.types.setdefault(name, sent))
                self.types[key] = sent
                given[name] = key, value
        if not given:
            return reserved_name("field", self.name)
        values = dict(sorted(given.values()))
        place = self.series.setdefault(series, len(self.series))
        self.rows.setdefault(tuple(values), []).append(_Row(self.count, place, time_ns, list(values.values())))
        self.count += 1
        return None

    def points(self) -> list[Points]:
        """Convert the collected rows to columnar tables."""
        parts = []
        for names, rows in self.rows.items():
            numbers, places, times, values = zip(*rows, strict=True)
            columns = zip(names, zip(*values, strict=True), strict=True)
            fields = {name: _column(self.types[name], cells) for name, cells in columns}
            parts.append(
                Part(np.array(numbers, np.int64), np.array(places, np.int32), np.array(times, np.int64), fields)
            )
        return points_of(self.name, list(self.series), parts)


def _column(field_type: FieldType, values: tuple[Value, ...]) -> Column:
    if field_type is FieldType.STRING:
        return Column(field_type, pa.array(values, pa.string()))
    return Column(field_type, np.array(values, _DTYPES[field_type]))


def samples_of(measurements: Iterable[MeasurementRows]) -> Samples:
    """Convert all rows into one ``Samples`` table, preserving the line order within each measurement."""
    keys: list[bytes] = []
    fields: dict[SampledField, int] = {}
    cells: list[tuple[int, int, int, bool]] = []
    """For each sample: the series index, the field index, the timestamp, and whether the sample starts a point."""
    values: list[Value] = []
    for found in measurements:
        rows = [(row, names) for names, held in found.rows.items() for row in held]
        for row, names in sorted(rows, key=lambda one: one[0].number):
            for place, name in enumerate(names):
                field = fields.setdefault(SampledField(found.name, name, found.types[name]), len(fields))
                cells.append((len(keys) + row.series, field, row.time_ns, place == 0))
            values += row.values
        keys += found.series
    texts = [value for value in values if isinstance(value, str)]
    text_places = iter(range(len(texts)))
    words = [_word(value, text_places) for value in values]
    key_of, field_of, times, begins = zip(*cells, strict=True)
    return Samples(
        keys,
        list(fields),
        np.array(key_of, np.int32),
        np.array(field_of, np.int32),
        np.array(times, np.int64),
        np.array(words, np.int64),
        pa.array(texts, pa.string()),
        np.array(begins, np.bool_),
    )


def _word(value: Value, text_places: Iterator[int]) -> int:
    if isinstance(value, str):
        return next(text_places)
    return int.from_bytes(struct.pack("<d", value), "little", signed=True) if isinstance(value, float) else int(value)
