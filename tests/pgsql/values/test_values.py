"""Text and binary encoding of column values for PostgreSQL clients."""

from __future__ import annotations

import datetime
import json
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Any

import duckdb
import pyarrow as pa
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from psycopg.adapt import PyFormat, Transformer
from psycopg.pq import Format

from dsdbd.pgsql.messages.reader import MessageReader
from dsdbd.pgsql.values.binary import to_binary
from dsdbd.pgsql.values.parameters import decode
from dsdbd.pgsql.values.rows import encode_rows, slices
from dsdbd.pgsql.values.text import to_text
from dsdbd.pgsql.values.types import type_of_oid
from dsdbd.sql.catalog.types import postgres_type
from dsdbd.sql.literals.timestamps import Context
from tests.helpers.examples import examples

if TYPE_CHECKING:
    from collections.abc import Iterator

RECORDED = [json.loads(line) for line in (Path(__file__).parent / "values.jsonl").read_text().splitlines()]
"""DuckDB expressions with the text and binary values that PostgreSQL 15 sends in the Europe/Berlin time zone."""


@pytest.fixture(scope="module")
def connection() -> Iterator[duckdb.DuckDBPyConnection]:
    with duckdb.connect() as found:
        found.execute("SET TimeZone = 'UTC'")
        yield found


@pytest.mark.parametrize(("expression", "text", "binary"), RECORDED, ids=[one[0] for one in RECORDED])
def test_encoded_values_match_postgresql(
    connection: duckdb.DuckDBPyConnection, expression: str, text: str, binary: str
) -> None:
    query = f"SELECT x FROM (SELECT 1 AS n, {expression} AS x UNION ALL SELECT 2, NULL) ORDER BY n"
    values = connection.sql(query).to_arrow_table().column("x").combine_chunks()
    # Also encode the values at different positions in their buffers.
    for column in (values, pa.concat_arrays([values, values])[1:3].take(pa.array([1, 0]))):
        assert to_text(column, "Europe/Berlin").to_pylist() == [text.encode(), None]
        assert to_binary(column).to_pylist() == [bytes.fromhex(binary), None]


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("{'a': 1, 'b': 'x'}", b'{"a":1,"b":"x"}'),
        ("map {'a': 1}", b'{"a":1}'),
        ("[[1], [2, 3]]", b"[[1],[2,3]]"),
        ("array_value(1, 2)", b"{1,2}"),
        ("'a'::ENUM ('a', 'b')", b"a"),
    ],
)
def test_duckdb_only_types_are_encoded_as_text(
    connection: duckdb.DuckDBPyConnection, expression: str, expected: bytes
) -> None:
    values = connection.sql(f"SELECT {expression} AS x").to_arrow_table().column("x").combine_chunks()
    assert to_text(values, "UTC").to_pylist() == [expected]


COLUMNS: dict[Any, st.SearchStrategy[Any]] = {
    pa.bool_(): st.booleans(),
    pa.int16(): st.integers(-(2**15), 2**15 - 1),
    pa.int64(): st.integers(-(2**63), 2**63 - 1),
    pa.float64(): st.floats(allow_nan=False),
    pa.string(): st.text(st.characters(codec="utf-8", exclude_characters="\0"), max_size=8),
    pa.binary(): st.binary(max_size=8),
    pa.date32(): st.dates(),
    pa.timestamp("us"): st.datetimes(),
    pa.timestamp("us", "UTC"): st.datetimes(timezones=st.just(datetime.UTC)),
    pa.decimal128(38, 7): st.decimals(-(10**30), 10**30, places=7),
    pa.decimal128(38, 0): st.integers(1 - 10**38, 10**38 - 1).map(Decimal),
    pa.list_(pa.string()): st.lists(st.none() | st.text('ab\\"{},; N', max_size=3), max_size=3),
    pa.list_(pa.int32()): st.lists(st.none() | st.integers(-9, 9), max_size=3),
}


@st.composite
def batches(draw: st.DrawFn) -> pa.RecordBatch:
    types = draw(st.lists(st.sampled_from(list(COLUMNS)), min_size=1, max_size=5))
    rows = draw(st.integers(1, 4))
    columns = [
        pa.array(draw(st.lists(st.none() | COLUMNS[kind], min_size=rows, max_size=rows)), kind) for kind in types
    ]
    return pa.record_batch(columns, [f"c{place}" for place in range(len(columns))])


@pytest.mark.slow
@settings(max_examples=examples(200))
@given(batches(), st.booleans())
def test_psycopg_decodes_encoded_rows(batch: pa.RecordBatch, binary: bool) -> None:
    reader = MessageReader()
    for part in slices(batch, 64):
        reader.feed(bytes(encode_rows(part.columns, [binary] * batch.num_columns, "UTC")))
    client = Transformer()
    oids = [postgres_type(kind).oid for kind in batch.schema.types]
    client.set_loader_types(oids, Format.BINARY if binary else Format.TEXT)
    rows = []
    while (message := reader.take()) is not None:
        assert message[0] == b"D"
        rows.append(client.load_sequence(fields_of(message[1])))
    assert rows == list(zip(*(column.to_pylist() for column in batch.columns), strict=True))


def fields_of(row: bytes) -> list[bytes | None]:
    fields: list[bytes | None] = []
    place = 2
    for _ in range(int.from_bytes(row[:2], "big")):
        length = int.from_bytes(row[place : place + 4], "big", signed=True)
        place += 4
        fields.append(None if length < 0 else row[place : place + length])
        place += max(length, 0)
    assert place == len(row)
    return fields


@st.composite
def values(draw: st.DrawFn) -> tuple[Any, Any]:
    kind = draw(st.sampled_from(list(COLUMNS)))
    return kind, draw(COLUMNS[kind])


@pytest.mark.slow
@settings(max_examples=examples(200))
@given(values(), st.booleans())
def test_psycopg_parameters_are_decoded(example: tuple[Any, Any], binary: bool) -> None:
    expected, value = example
    # In text format, psycopg doubles the backslashes in bytes values if it has no connection.
    binary |= expected == pa.binary()
    dumper = Transformer().get_dumper(value, PyFormat.BINARY if binary else PyFormat.TEXT)
    data = bytes(dumper.dump(value) or b"")
    # If the OID is 0, the client lets the server infer the type.
    kind = type_of_oid(dumper.oid) if dumper.oid else postgres_type(expected)
    assert decode(data, kind, is_binary=dumper.format == Format.BINARY, context=Context()) == value
