from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.inputs.message import Message
from dsdbd.inputs.opentsdb.lines import decode_lines
from dsdbd.model.line_protocol.parsed import Parsed
from tests.helpers.parsed_points import lines_of

DATA = Path(__file__).parent / "data"
NOON_S = 1_797_636_100
NOON = NOON_S * 10**9


def decode(data: bytes) -> Parsed:
    return decode_lines([Message(data, 7)])


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (f"put a {NOON_S} 1", f"a value=1 {NOON}"),
        (f"put a {NOON_S}123 1e3 host=web1  dc=x\r", f"a,dc=x,host=web1 value=1000 {NOON + 123_000_000}"),
        (f"put a {NOON_S}.5 -0.5 b=c=d", rf"a,b=c\=d value=-0.5 {NOON + 500_000_000}"),
        (f"  put\ticinga.disk./var/log  {NOON_S} 55 ", f"icinga.disk./var/log value=55 {NOON}"),
        (f"put a,b {NOON_S} 1 é=ü", rf"a\,b,é=ü value=1 {NOON}"),
        (f"put a {NOON_S} 1 word b= =c d=e", f"a,d=e value=1 {NOON}"),
        (f"put a {NOON_S} 1 b=1 b=2", f"a,b=2 value=1 {NOON}"),
    ],
)
def test_points(line: str, expected: str) -> None:
    parsed = decode(line.encode())
    assert (lines_of(parsed), parsed.error_count) == ([expected], 0)


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("stats", "expected: put METRIC TIME VALUE [TAG=VALUE ...]"),
        (f"PUT a {NOON_S} 1", "expected: put METRIC TIME VALUE [TAG=VALUE ...]"),
        (f"put a {NOON_S}", "expected: put METRIC TIME VALUE [TAG=VALUE ...]"),
        (f"put a {NOON_S} x", '"x" is not a finite number'),
        (f"put a {NOON_S} 1_0", '"1_0" is not a finite number'),
        (f"put a {NOON_S} inf", '"inf" is not a finite number'),
        ("put a 0 1", '"0" is not a valid timestamp in seconds or milliseconds since 1970'),
        ("put a -1 1", '"-1" is not a valid timestamp in seconds or milliseconds since 1970'),
        (f"put a {NOON_S}123456 1", f'"{NOON_S}123456" is not a valid timestamp in seconds or milliseconds since 1970'),
        (f"put a {NOON_S} 1 time=x", 'invalid tag key: input tag "time" on measurement "a" is invalid'),
    ],
)
def test_rejected_lines_do_not_affect_other_lines(line: str, reason: str) -> None:
    parsed = decode(f"put a {NOON_S} 1\n{line}\r\nput a {NOON_S} 1\n".encode())
    (error,) = parsed.errors
    assert (parsed.rows, error.line_number, error.text, error.reason) == (2, 2, line, reason)


def test_lines_without_a_sample() -> None:
    parsed = decode(f"version\n\n\r\nput a {NOON_S} nan\n".encode())
    assert (parsed.rows, parsed.error_count) == (0, 0)


def test_captured_collectd_lines() -> None:
    sent = (DATA / "collectd.txt").read_bytes()
    lines = lines_of(decode(sent))
    assert len(lines) == sent.count(b"\n")
    assert f"interface.lo.if_packets.rx,dc=x,fqdn=web1 value=3230818 {NOON}" in lines


WORDS = st.sampled_from(
    [b"put", b" ", b"\n", b"\t", b"=", b",", b"\\", b"\xff", b"a", b"1", b"1797636100", b"time=", b"e9"]
)


@given(st.lists(WORDS, max_size=40).map(b"".join))
def test_arbitrary_bytes_are_parsed_or_rejected(data: bytes) -> None:
    parsed = decode(data)
    assert len(lines_of(parsed)) == parsed.rows <= data.count(b"\n") + 1
    assert parsed.rows + parsed.error_count <= data.count(b"\n") + 1
