"""Arrow responses contain the same rows as the other formats and preserve column types."""

from __future__ import annotations

import io
from typing import TYPE_CHECKING, Any

import numpy as np
import pyarrow as pa
from hypothesis import given

from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.query import ArrowDocument, ResultPart, SeriesRows
from tests.query.output.test_documents import Drawn, answers, rows_of

if TYPE_CHECKING:
    from collections.abc import Iterator


def streams_of(body: bytes) -> Iterator[Any]:
    """Yield each Arrow stream in a response as a table."""
    source = io.BytesIO(body)
    while source.tell() < len(body):
        yield pa.ipc.open_stream(source).read_all()


def encoded(*statements: list[ResultPart]) -> bytes:
    document = ArrowDocument()
    pieces = []
    for number, parts in enumerate(statements):
        pieces.append(document.begin(number))
        for part in parts:
            pieces += document.part(part)
        pieces.append(document.end())
    return b"".join([*pieces, *document.pieces()])


@given(answers())
def test_rows_are_independent_of_result_splitting(drawn: Drawn) -> None:
    whole, parts = drawn
    expected = [
        {"name": rows.name, **(rows.tags or {}), "a,b": time / 8, "s": f'"{time}]}}' if time % 3 else None}
        for rows in whole
        for time in rows.data[0].values.tolist()
    ]
    (table,) = streams_of(encoded(parts))
    assert table.drop_columns(["time"] if expected else []).to_pylist() == expected


def test_columns_have_role_metadata_and_preserve_types() -> None:
    data = (
        Column(FieldType.INTEGER, np.array([1, -(2**63)])),
        Column(FieldType.STRING, pa.array(["x", "y"])),
        Column(FieldType.INTEGER, np.array([2**53 + 1, 0]), np.array([True, False])),
        Column(FieldType.BOOLEAN, np.array([True, False])),
    )
    rows = SeriesRows("m", {"host": "a", "rack": ""}, ("time", "host", "i", "b"), data, timezone="Europe/Berlin")
    (table,) = streams_of(encoded([ResultPart([rows])]))
    roles = [field.metadata[b"dsdb.role"].decode() for field in table.schema]
    assert list(zip(roles, table.schema.names, strict=True)) == [
        ("measurement", "name"),
        ("tag", "host"),
        ("tag", "rack"),
        ("time", "time"),
        ("field", "host"),
        ("field", "i"),
        ("field", "b"),
    ]
    texts = pa.dictionary(pa.int32(), pa.string())
    times = pa.timestamp("ns", "Europe/Berlin")
    assert table.schema.types == [texts, texts, texts, times, pa.string(), pa.int64(), pa.bool_()]
    assert table.column(2).to_pylist() == [None, None], "a series without the tag"
    assert table.column(3).cast(pa.int64()).to_pylist() == [1, -(2**63)]
    assert table.column(5).to_pylist() == [2**53 + 1, None]


def test_new_stream_starts_per_statement_and_on_schema_change() -> None:
    one, two = rows_of("m", None, 0, 2), rows_of("m", {"h": "x"}, 0, 3)
    tables = list(streams_of(encoded([ResultPart([one, two])], [], [ResultPart([one])])))
    assert [(table.schema.metadata[b"dsdb.statement_id"], table.num_rows) for table in tables] == [
        (b"0", 2),
        (b"0", 3),
        (b"1", 0),
        (b"2", 2),
    ]


def test_rows_after_a_mark_are_discarded() -> None:
    document = ArrowDocument()
    rows = ResultPart([rows_of("m", None, 1, 2)])
    first = [document.begin(0), *document.part(rows), document.end(), document.begin(1)]
    document.mark()
    list(document.part(rows))
    document.back()
    tables = list(streams_of(b"".join([*first, *document.part(rows), document.end()])))
    assert [table.num_rows for table in tables] == [2, 2]
