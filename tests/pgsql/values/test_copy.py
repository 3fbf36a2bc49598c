"""COPY output matches the output of PostgreSQL 15."""

from __future__ import annotations

import csv
import io

import pyarrow as pa
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.pgsql.values.copy import CopyFormat, encode_copy, header_line
from tests.helpers.examples import examples

TEXTS = ["a", "", None, "a\tb", "x\\y", "l\nm", "\r\v\f\b", "q'q", "a,b", "\\N", "\\.", "ü;"]


@pytest.mark.parametrize(
    ("form", "expected"),
    [
        (CopyFormat(), r"a||\N|a\tb|x\\y|l\nm|\r\v\f\b|q'q|a,b|\\N|\\.|ü;"),
        (CopyFormat(delimiter=";", null="no"), r"a||no|a\tb|x\\y|l\nm|\r\v\f\b|q'q|a,b|\\N|\\.|ü\;"),
        (CopyFormat("csv", ",", ""), 'a|""||a\tb|x\\y|"l\nm"|"\r\v\f\b"|q\'q|"a,b"|\\N|"\\."|ü;'),
        (
            CopyFormat("csv", ";", "a", quote="'", escape="\\"),
            "'a'||a|a\tb|x\\y|'l\nm'|'\r\v\f\b'|'q\\'q'|a,b|\\N|'\\\\.'|'ü;'",
        ),
    ],
)
def test_lines(form: CopyFormat, expected: str) -> None:
    lines = encode_copy([pa.array(TEXTS)], ["t"], form, "UTC").to_pylist()
    assert "|".join(line.decode().removesuffix("\n") for line in lines) == expected


def test_multiple_columns_and_header_line() -> None:
    columns = [pa.array([1, None]), pa.array(["x", "y"])]
    form = CopyFormat("csv", ",", "", quoted=frozenset("b"))
    assert encode_copy(columns, ["a", "b"], form, "UTC").to_pylist() == [b'1,"x"\n', b',"y"\n']
    assert header_line(["a", "b,"], form) == b'a,"b,"\n'


@settings(max_examples=examples(100))
@given(st.lists(st.text("ab,\"'\n\\. ", min_size=1, max_size=4), min_size=2, max_size=2))
def test_csv_output_round_trips_through_python_csv(row: list[str]) -> None:
    lines = encode_copy([pa.array([text]) for text in row], ["a", "b"], CopyFormat("csv", ",", ""), "UTC")
    assert list(csv.reader(io.StringIO(lines[0].as_py().decode(), newline=""))) == [row]
