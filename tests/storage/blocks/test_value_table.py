"""A ValueTable returns the newest value for each field, series and timestamp, for all field types."""

from __future__ import annotations

import numpy as np
import pyarrow as pa
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.storage.blocks.value_table import ValueTable, concat_values
from dsdbd.storage.catalog.field_numbers import FieldNumbers
from tests.helpers.examples import examples

VALUES = {
    FieldType.FLOAT: st.sampled_from([0.0, -1.5, 1e300]),
    FieldType.INTEGER: st.sampled_from([0, -1, (1 << 63) - 1]),
    FieldType.STRING: st.sampled_from(["", "ON", "grün"]),
    FieldType.BOOLEAN: st.booleans(),
}
FIELDS = [("a", "value", FieldType.FLOAT), ("a", "state", FieldType.STRING), ("b", "value", FieldType.BOOLEAN)]
FIELDS += [("b", "value", FieldType.INTEGER), ("c", "state", FieldType.STRING)]
values = st.sampled_from(FIELDS).flatmap(
    lambda field: st.tuples(
        st.just(field), st.integers(0, 2), st.integers(0, 3), st.integers(1, 3), st.none() | VALUES[field[2]]
    )
)


def column_of(kind: FieldType, held: list) -> Column:
    valid = np.array([one is not None for one in held])
    if kind is FieldType.STRING:
        return Column(kind, pa.array(held, pa.string()), None if valid.all() else valid)
    dtype = {FieldType.FLOAT: np.float64, FieldType.INTEGER: np.int64, FieldType.BOOLEAN: np.bool_}[kind]
    return Column(kind, np.array([one or 0 for one in held], dtype), None if valid.all() else valid)


def table_of(numbers: FieldNumbers, rows: list) -> ValueTable:
    tables = []
    for field in dict.fromkeys(row[0] for row in rows):
        held = [row[1:] for row in rows if row[0] == field]
        series, times, versions = (np.array([one[at] for one in held], np.int64) for at in range(3))
        column = column_of(field[2], [one[3] for one in held])
        tables.append(ValueTable.of_column(numbers.number(*field), series, times, versions, column))
    return concat_values(tables)


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(150))
@given(st.lists(st.lists(values, max_size=8), max_size=4))
def test_newest_value_per_field_series_and_timestamp_wins(written: list) -> None:
    numbers, expected = FieldNumbers(), {}
    for batch in written:
        for field, series, time, version, value in batch:
            known = expected.get((field, series, time))
            if value is not None and (known is None or version >= known[0]):
                expected[field, series, time] = version, value
    table = concat_values([table_of(numbers, rows) for rows in written]).in_order().without_unused_strings()
    assert len(table) == len(expected)
    assert len(table.starts()) == len({one[:2] for one in expected})
    found = {}
    for measurement in "abc":
        for number, part in table.of_fields(numbers.of(measurement)):
            field = tuple(numbers.field(number))
            rows = part.rows(field[1])
            held = rows.fields[field[1]].to_arrow().to_pylist()
            for row in zip(rows.series.tolist(), rows.time_ns.tolist(), rows.version.tolist(), held, strict=True):
                found[field, *row[:2]] = row[2:]
    assert found == expected


def test_field_has_one_id_per_type() -> None:
    numbers = FieldNumbers()
    first = numbers.number("m", "v", FieldType.FLOAT)
    second = numbers.number("m", "v", FieldType.STRING)
    assert first != second and numbers.number("m", "v", FieldType.FLOAT) == first
    assert numbers.field(second) == ("m", "v", FieldType.STRING) and numbers.of("m") == (first, second)
    assert not numbers.of("n") and len(numbers) == 2
