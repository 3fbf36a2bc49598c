"""Values written to a shared segment are read back under the IDs of the reader's catalog."""

from __future__ import annotations

import random
import tempfile
from pathlib import Path

import numpy as np
import pyarrow as pa
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.errors import CorruptData
from dsdbd.model.columns import ARROW_TYPES, Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.storage.blocks.value_table import ValueTable, concat_values
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.measurement.column_names import fields_in_file_order, name_columns, number_columns
from dsdbd.storage.measurement.shared_rows import SharedRows
from dsdbd.storage.segment import shared_segment
from dsdbd.storage.segment.column_cache import ColumnCache
from dsdbd.storage.segment.format import RunTableLocation, encode_footer
from dsdbd.storage.segment.shared_format import ColumnNames, SharedFooter, decode_shared_footer
from dsdbd.storage.segment.shared_segment import SharedSegment, write_shared_segment
from tests.helpers.examples import examples

KINDS = {"f": FieldType.FLOAT, "i": FieldType.INTEGER, "s": FieldType.STRING, "b": FieldType.BOOLEAN}
Value = tuple[str, str, str, int, int, object]
"""The measurement, tag value, field key, timestamp, version and value."""

values = st.sampled_from("fisb").flatmap(
    lambda key: st.tuples(
        st.sampled_from(["m", "n,1", "ü"]),
        st.sampled_from(["", "a", "b"]),
        st.just(key),
        st.integers(-3_000, 3_000),
        st.integers(1, 9),
        {
            "f": st.floats(allow_nan=False),
            "i": st.integers(-(1 << 63), (1 << 63) - 1),
            "s": st.sampled_from(["", "x", "ü"]),
            "b": st.booleans(),
        }[key],
    )
)


def table_of(written: list[Value], catalog: SeriesCatalog) -> ValueTable:
    parts = []
    for name, tag, key, time_ns, version, value in written:
        series = name.replace(",", "\\,") + (f",tag={tag}" if tag else "")
        number = np.array([catalog.entry(name).number(series.encode())])
        column = Column.from_arrow(pa.array([value], ARROW_TYPES[KINDS[key]]))
        field = catalog.fields.number(name, key, KINDS[key])
        parts.append(ValueTable.of_column(field, number, np.array([time_ns]), np.array([version]), column))
    return concat_values(parts)


def found_in(table: ValueTable, catalog: SeriesCatalog) -> list[tuple]:
    found = []
    for number, part in table.in_order().of_fields(sorted(set(table.fields.tolist()))):
        name, key, _ = catalog.fields.field(number)
        keys = catalog.entry(name).keys(part.series)
        cells = part.values().to_arrow().to_pylist()
        found += list(zip([name] * len(part), keys, [key] * len(part), part.time_ns, part.version, cells, strict=True))
    return sorted(found, key=lambda one: one[:5])


def portions_of(table: ValueTable, catalog: SeriesCatalog, fields_each: int = 99) -> list[ValueTable]:
    """Split the values into tables of ``fields_each`` fields, in file order."""
    fields = fields_in_file_order(np.unique(table.fields), catalog)
    portions = (fields[first : first + fields_each] for first in range(0, len(fields), fields_each))
    return [table.take(np.isin(table.fields, some)).in_order(some) for some in portions]


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(60))
@given(st.lists(values, max_size=40), st.lists(values, max_size=5), st.integers(1, 50))
def test_values_round_trip_between_catalogs(written: list[Value], known: list[Value], group_rows: int) -> None:
    writer, reader = SeriesCatalog(), SeriesCatalog()
    table = table_of(written, writer).in_order()
    table_of(known, reader)
    with tempfile.TemporaryDirectory() as directory, pytest.MonkeyPatch.context() as patch:
        patch.setattr(shared_segment, "GROUP_ROWS", group_rows)
        path = Path(directory) / "00000001.parquet"
        write_shared_segment(path, portions_of(table, writer, group_rows), lambda some: name_columns(some, writer))
        for _ in range(2):
            file = SharedSegment(path, 1, 1)
            file.number_columns(lambda columns: number_columns(columns, reader))
            assert file.values == len(table)
            assert found_in(file.read(), reader) == found_in(table, writer)
            parts = [file.read(at, min(at + 7, file.values)) for at in range(0, file.values, 7)]
            assert found_in(concat_values(parts), reader) == found_in(table, writer)


@pytest.mark.slow
@pytest.mark.parametrize("group_rows", [7, 40, 1000])
def test_selected_series_are_read_from_file_and_cache(tmp_path, monkeypatch, group_rows):
    choose, writer, reader = random.Random(group_rows), SeriesCatalog(), SeriesCatalog()
    cells = [choose.choice([("f", n / 2), ("i", n), ("s", str(n)), ("b", n % 2 == 0)]) for n in range(300)]
    written = [
        (choose.choice("am"), choose.choice("abcdef"), key, n, n + 1, cell) for n, (key, cell) in enumerate(cells)
    ]
    table_of(written[::-1], reader)  # The reader's series IDs are not in file order.
    monkeypatch.setattr(shared_segment, "GROUP_ROWS", group_rows)
    portions = portions_of(table_of(written, writer).in_order(), writer)
    write_shared_segment(tmp_path / "file", portions, lambda some: name_columns(some, writer))
    file = SharedSegment(tmp_path / "file", 1, 1, ColumnCache(1 << 24, 1))
    file.number_columns(lambda columns: number_columns(columns, reader))
    for _ in range(100):
        key, tags = choose.choice("fisb"), choose.sample("abcdef", choose.randint(1, 3))
        wanted = {reader.entry("m").number(f"m,tag={tag}".encode()): tag for tag in tags}
        found = [
            ("m", wanted[series], key, *row)
            for rows in SharedRows.find(file, "m", reader.fields).rows_of([key], np.array(sorted(wanted)))
            for series, *row in zip(
                rows.series, rows.time_ns, rows.version, rows.fields[key].to_arrow().to_pylist(), strict=True
            )
            if series in wanted
        ]
        assert sorted(found) == sorted(one for one in written if one[0] == "m" and one[1] in tags and one[2] == key)


@pytest.mark.parametrize("file_format", [1, 3])
def test_unknown_format_is_rejected(file_format: int) -> None:
    with pytest.raises(CorruptData, match=f"unsupported file format {file_format}; this version reads format 2"):
        decode_shared_footer(encode_footer(SharedFooter(file_format, 1, RunTableLocation(0, 0, 0))))


def test_inconsistent_column_table_is_rejected(tmp_path: Path) -> None:
    catalog = SeriesCatalog()
    table = table_of([("m", "a", "f", 1, 1, 0.5), ("n", "", "i", 2, 1, 7)], catalog).in_order()
    path = tmp_path / "00000001.parquet"

    def wrong_names(columns: Int64s) -> ColumnNames:
        names = name_columns(columns, catalog)
        return names._replace(fields=[*names.fields, "x"])

    write_shared_segment(path, portions_of(table, catalog), wrong_names)
    file = SharedSegment(path, 1, 1)
    with pytest.raises(CorruptData, match="corrupt column table"):
        file.number_columns(lambda columns: number_columns(columns, SeriesCatalog()))
