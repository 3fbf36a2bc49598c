"""Parameter values that a round trip through a client library does not cover."""

from __future__ import annotations

import struct
from decimal import Decimal
from typing import Any

import pytest

from dsdbd.pgsql.sqlstate import PgsqlError
from dsdbd.pgsql.values.parameters import decode
from dsdbd.sql.catalog.types import postgres_types
from dsdbd.sql.literals.timestamps import Context
from dsdbd.sql.literals.values import TypedText


def decoded(type_name: str, value: str | bytes) -> Any:
    """Decode a string as the text format and bytes as the binary format."""
    data = value if isinstance(value, bytes) else value.encode()
    return decode(data, postgres_types()[type_name], is_binary=isinstance(value, bytes), context=Context())


@pytest.mark.parametrize(
    ("type_name", "value", "expected"),
    [
        ("interval", struct.pack(">qii", -5, 2, 13), TypedText("interval", "13 months 2 days -5 microseconds")),
        ("timestamptz", struct.pack(">q", -(2**63)), TypedText("timestamptz", "-infinity")),
        ("timestamp", struct.pack(">q", 2**58), TypedText("timestamp", "11133-08-28 17:22:31.711744")),
        ("date", struct.pack(">i", 2**31 - 1), TypedText("date", "infinity")),
        ("timetz", struct.pack(">qi", 10**6, -5400), TypedText("timetz", "00:00:01+01:30:00")),
        ("numeric", struct.pack(">hhHhh", 1, -1, 0x4000, 1, 9000), Decimal("-0.9")),
        ("_numeric", "{1e30,1e-50}", [Decimal("1e30"), Decimal("1e-50")]),
        ("float4", "0.1", 0.10000000149011612),
        ("_bool", "{t, OFF ,y,0}", [True, False, True, False]),
        ("bytea", " a\\\\n\\377é ", b" a\\n\xff\xc3\xa9 "),
        ("_text", '{ a b ,\\,,"",null,"NULL"}', ["a b", ",", "", None, "NULL"]),
    ],
)
def test_values(type_name: str, value: str | bytes, expected: object) -> None:
    assert repr(decoded(type_name, value)) == repr(expected)


@pytest.mark.parametrize(
    ("type_name", "value", "state"),
    [
        ("interval", "1 fortnight", "22007"),
        ("timestamptz", "2026-02-30", "22008"),
        ("timestamptz", struct.pack(">q", 2**63 - 2), "22008"),
        ("int8", "0.9", "22P02"),
        ("float8", "1e999", "22003"),
        ("float4", "1e-60", "22003"),
        ("numeric", "1e999999999", "22003"),
        ("bool", "o", "22P02"),
        ("bytea", "\\n", "22P02"),
        ("_int4", "{{1},{2}}", "22P02"),
        pytest.param("_text", "{" + " " * 500_000 + "a" + " " * 500_000, "22P02", id="no backtracking"),
        ("_text", struct.pack(">iiIiii", 1, 0, 25, 1, 1, 9) + b"short", "22P03"),
        ("_int8", struct.pack(">iiIiiid", 1, 0, 701, 1, 1, 8, 0.5), "22P03"),
        ("inet", b"\2\x20\0\4abcd", "0A000"),
    ],
)
def test_errors(type_name: str, value: str | bytes, state: str) -> None:
    with pytest.raises(PgsqlError) as raised:
        decoded(type_name, value)
    assert raised.value.state == state
