"""Conversions from rows to samples and from tables to rows, for tests of code that handles samples."""

from __future__ import annotations

import struct
from collections.abc import Iterable
from typing import Any

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Points
from dsdbd.model.field_type import FieldType
from dsdbd.model.samples import SampledField, Samples

SeriesRow = tuple[bytes, int, dict[str, Any]]
"""A series key, a timestamp and field values."""
TYPES = {float: FieldType.FLOAT, int: FieldType.INTEGER, str: FieldType.STRING, bool: FieldType.BOOLEAN}


def samples_of_rows(rows: Iterable[SeriesRow]) -> Samples:
    """Return one sample for each value in each row."""
    keys: dict[bytes, int] = {}
    fields: dict[SampledField, int] = {}
    texts: list[str] = []
    found = []
    for key, time_ns, values in rows:
        for place, (name, value) in enumerate(values.items()):
            field = SampledField(key.partition(b",")[0].decode(), name, TYPES[type(value)])
            if isinstance(value, str):
                texts.append(value)
                word = len(texts) - 1
            else:
                word = struct.unpack("<q", struct.pack("<d", value))[0] if isinstance(value, float) else int(value)
            series, field_number = keys.setdefault(key, len(keys)), fields.setdefault(field, len(fields))
            found.append((series, field_number, time_ns, word, place == 0))
    key_of, field_of, times, words, begins = zip(*found, strict=True) if found else ((), (), (), (), ())
    return Samples(
        list(keys),
        list(fields),
        np.array(key_of, np.int32),
        np.array(field_of, np.int32),
        np.array(times, np.int64),
        np.array(words, np.int64),
        pa.array(texts, pa.string()),
        np.array(begins, np.bool_),
    )


def rows_of(tables: Iterable[Points]) -> list[SeriesRow]:
    """Return each point's series, timestamp and values, stably sorted by series and timestamp."""
    found = []
    for points in tables:
        columns = {key: column.to_arrow().to_pylist() for key, column in points.fields.items()}
        for row, (place, time_ns) in enumerate(zip(points.series_index.tolist(), points.time_ns.tolist(), strict=True)):
            values = {key: cells[row] for key, cells in columns.items() if cells[row] is not None}
            found.append((points.series[place], time_ns, values))
    return sorted(found, key=lambda row: row[:2])
