"""Encoding of SQL results as JSON, CSV, Arrow and Parquet."""

from __future__ import annotations

import io
import json
from decimal import Decimal
from functools import partial
from typing import Any

import pyarrow as pa
import pyarrow.parquet
import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.errors import RequestError
from dsdbd.sql.output import DOCUMENTS, batch_strings

SECOND_US = 10**6
VALUES: dict[str, tuple[Any, str, str]] = {
    "time": (pa.array([SECOND_US + 500_000], pa.timestamp("us", "UTC")), '"1970-01-01T00:00:01.5Z"', "1.5Z"),
    "wall": (pa.array([SECOND_US], pa.timestamp("us")), '"1970-01-01T00:00:01"', "00:00:01"),
    "far": (pa.array([32_503_680_000], pa.timestamp("s", "UTC")), '"3000-01-01T00:00:00.000000Z"', "000Z"),
    "day": (pa.array([20], pa.date32()), '"1970-01-21"', "1970-01-21"),
    "clock": (pa.array([36_000_250_000], pa.time64("us")), '"10:00:00.25"', "10:00:00.25"),
    "span": (pa.array([(1, 2, 3_500_000_000)], pa.month_day_nano_interval()), '"P1M2DT3.5S"', "P1M2DT3.5S"),
    "big": (pa.array([-(1 << 63)]), "-9223372036854775808", "-9223372036854775808"),
    "bigger": (pa.array([(1 << 64) - 1], pa.uint64()), "18446744073709551615", "18446744073709551615"),
    "sum": (pa.array([Decimal(10) ** 30], pa.decimal128(38)), "1" + "0" * 30, "1" + "0" * 30),
    "price": (pa.array([Decimal("1.50")]), "1.50", "1.50"),
    "short": (pa.array([1.1], pa.float32()), "1.1", "1.1"),
    "nan": (pa.array([float("nan")]), "null", "NaN"),
    "endless": (pa.array([float("-inf")]), "null", "-Inf"),
    "word": (pa.array(["a"]).dictionary_encode(), '"a"', "a"),
    "text": (pa.array(['a,"b"\n']), '"a,\\"b\\"\\n"', '"a,""b""\n"'),
    "bytes": (pa.array([b"ab"]), '"YWI="', "YWI="),
    "list": (pa.array([[1, None]]), "[1,null]", '"[1,null]"'),
    "struct": (pa.array([{"a": 1}]), '{"a":1}', '"{""a"":1}"'),
    "nothing": (pa.nulls(1), "null", ""),
}
"""For each column: a value, its JSON encoding, and the suffix of its CSV cell."""


def written(name: str, table: pa.Table, unit_ns: int = 0) -> bytes:
    document = DOCUMENTS[name](unit_ns)
    parts = [document.begin(table.schema)]
    for batch in table.to_batches():
        parts += document.rows(batch)
    return b"".join([*parts, document.end()])


@pytest.mark.parametrize("name", VALUES)
def test_every_type_is_encoded_in_json_and_csv(name: str) -> None:
    array, as_json, as_csv = VALUES[name]
    table = pa.table({name: pa.concat_arrays([array, pa.nulls(1, array.type)])})
    document = written("json", table).decode()
    assert document.endswith(f'"rows":[\n[{as_json}],\n[null]\n]}}\n')
    assert json.loads(document)["columns"][0]["name"] == name
    lines = written("csv", table).decode()
    assert lines.startswith(f"{name}\n")
    assert lines.endswith(f"{as_csv}\n\n")


@pytest.mark.slow
@given(
    st.lists(
        st.tuples(
            st.integers(-(1 << 63), (1 << 63) - 1) | st.none(),
            st.floats() | st.none(),
            st.text(st.characters(exclude_categories=["Cs"]), max_size=4) | st.none(),
            st.booleans() | st.none(),
            st.integers(-(1 << 55), 1 << 55),
            st.integers(-(10**20), 10**20) | st.none(),
        ),
        min_size=1,
        max_size=9,
    ),
    st.sampled_from([0, 1, 10**9]),
)
def test_compiled_encoder_matches_python(rows: list[tuple[Any, ...]], unit_ns: int) -> None:
    kinds = (pa.int64(), pa.float64(), pa.string(), pa.bool_(), pa.timestamp("us", "UTC"), pa.decimal128(38))
    columns = list(zip(*rows, strict=True))
    columns[-1] = tuple(None if value is None else Decimal(value) for value in columns[-1])
    table = pa.table([pa.array(column, kind) for column, kind in zip(columns, kinds, strict=True)], list("abcdef"))
    text = written("json", table, unit_ns)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(batch_strings, "compiled_writer", None)
        assert text == written("json", table, unit_ns)


@pytest.mark.slow
def test_batches_are_concatenated() -> None:
    table = pa.Table.from_batches(pa.table({"a": range(12_000), 'b"': ["x"] * 12_000}).to_batches(max_chunksize=7000))
    rows = [[number, "x"] for number in range(12_000)]
    assert json.loads(written("json", table))["rows"] == rows
    lines = written("jsonl", table).splitlines()
    assert [list(json.loads(line).values()) for line in lines] == rows
    assert json.loads(lines[0]) == {"a": 0, 'b"': "x"}
    assert written("csv", table).startswith(b'a,"b"""\n0,x\n')


def test_empty_result_is_a_valid_document() -> None:
    empty = pa.table({"a": pa.array([], pa.int64())})
    assert json.loads(written("json", empty)) == {"columns": [{"name": "a", "type": "bigint"}], "rows": []}
    assert written("jsonl", empty) == b""
    assert written("csv", empty) == b"a\n"
    assert pa.ipc.open_stream(written("arrow", empty)).read_all() == empty
    assert pa.parquet.read_table(io.BytesIO(written("parquet", empty))) == empty


def test_binary_formats_preserve_values() -> None:
    kept = {name: array for name, (array, _, _) in VALUES.items() if name not in ("span", "nan", "far", "nothing")}
    table = pa.table(kept)
    assert pa.ipc.open_stream(written("arrow", table)).read_all() == table
    assert pa.parquet.read_table(io.BytesIO(written("parquet", table))).to_pylist() == table.to_pylist()


def test_duplicate_column_names_remain_distinct() -> None:
    table = pa.table([pa.array([1]), pa.array([2]), pa.array([3])], ["a", "a", "a_1"])
    names = ["a", "a_1", "a_1_1"]
    assert json.loads(written("jsonl", table)) == dict(zip(names, (1, 2, 3), strict=True))
    assert pa.ipc.open_stream(written("arrow", table)).read_all().column_names == names
    assert pa.parquet.read_table(io.BytesIO(written("parquet", table))).column_names == names
    assert written("csv", table).startswith(b"a,a,a_1\n")


def test_parquet_error_reports_unsupported_type() -> None:
    with pytest.raises(RequestError, match="interval"):
        written("parquet", pa.table({"span": VALUES["span"][0]}))


def test_timestamps_are_encoded_as_epoch_or_local_time() -> None:
    table = pa.table({"time": pa.array([1_767_225_600 * SECOND_US], pa.timestamp("us", "UTC"))})
    assert written("csv", table, 10**6) == b"time\n1767225600000\n"
    for zone, text in {"Europe/Berlin": b"01:00:00+01:00", "Etc/UTC": b"00:00:00Z", "GMT+2": b"00:00:00Z"}.items():
        local = table.cast(pa.schema([("time", pa.timestamp("us", zone))]))
        assert written("csv", local) == b"time\n2026-01-01T" + text + b"\n"


def test_error_after_rows_terminates_the_document() -> None:
    table = pa.table({"a": [1]})
    error = {"error": "gone", "code": "unavailable"}
    document = DOCUMENTS["json"]()
    text = document.begin(table.schema) + b"".join(document.rows(table.to_batches()[0])) + document.failure(error)
    assert json.loads(text) == {"columns": [{"name": "a", "type": "bigint"}], "rows": [[1]], **error}
    assert DOCUMENTS["jsonl"]().failure(error) == b'{"error":"gone","code":"unavailable"}\n'
    assert DOCUMENTS["csv"]().failure(error) == b""


def test_parquet_does_not_depend_on_the_default_page_version(monkeypatch: pytest.MonkeyPatch) -> None:
    def with_default(version: str) -> bytes:
        with monkeypatch.context() as patch:
            patch.setattr(pa.parquet, "ParquetWriter", partial(pa.parquet.ParquetWriter, data_page_version=version))
            return written("parquet", pa.table({"v": [1.5, None]}))

    assert with_default("2.0") == with_default("1.0")
