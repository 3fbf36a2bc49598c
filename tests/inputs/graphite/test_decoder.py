from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd import limits
from dsdbd.inputs.graphite.decoder import GraphiteDecoder
from dsdbd.inputs.graphite.templates import Templates
from dsdbd.inputs.message import Message
from dsdbd.model.line_protocol.parsed import Parsed
from tests.helpers.parsed_points import lines_of

NOW_NS = 1_797_636_100_123_456_789
DECODE = GraphiteDecoder(Templates(["servers.* .host.measurement"]))


def decode(*messages: bytes) -> Parsed:
    return DECODE([Message(data, NOW_NS + number * 10**9) for number, data in enumerate(messages)])


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("a 1e3 1000", "a value=1000 1000000000000"),
        ("a 12 1000\r", "a value=12 1000000000000"),
        ("  a\t+4.5  1012.5 ", "a value=4.5 1012500000000"),
        ("a 1_0 1000", "a value=10 1000000000000"),
        ("a 2 0", "a value=2 0"),
        ("a 2 -5", "a value=2 -5000000000"),
        ("a 2 4000000000", "a value=2 4000000000000000000"),
        ("disk;host=web1;_is_ephemeral=false 7 1", "disk,_is_ephemeral=false,host=web1 value=7 1000000000"),
        ("servers.web1.disk;host=b;dc= 7 1", "disk,host=b value=7 1000000000"),
        ("disk;raid 7 1", "disk;raid value=7 1000000000"),
        ("disk;=x 7 1", "disk;=x value=7 1000000000"),
        ("servers.web1.disk\\ 7 1", "disk,host=web1 value=7 1000000000"),
    ],
)
def test_points(line: str, expected: str) -> None:
    parsed = decode(f"{line}\n".encode())
    assert (lines_of(parsed), parsed.error_count) == ([expected], 0)


@pytest.mark.parametrize("value", ["nan", "NaN", "-nan"])
def test_nan_is_silently_skipped(value: str) -> None:
    assert decode(f"a {value} 1\nb 1 1\n\n".encode()).rows == 1
    alone = decode(f"a {value} 1\n".encode())
    assert (list(alone.points), alone.rows, alone.error_count) == ([], 0, 0)


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        (b"a", "expected a name, a value and a timestamp in seconds"),
        (b"a 1 1 1", "expected a name, a value and a timestamp in seconds"),
        (b"a x 1", 'the value "x" is not a finite number'),
        (b"a inf 1", 'the value "inf" is not a finite number'),
        (b"a 1 x", 'the timestamp "x" is not a valid number of seconds since 1970'),
        (b"a 1 nan", 'the timestamp "nan" is not a valid number of seconds since 1970'),
        (b"a 1 1797631609123", 'the timestamp "1797631609123" is not a valid number of seconds since 1970'),
        (b"\xff 1 1", "the name is not UTF-8"),
        (b"a \xff 1", 'the value "\udcff" is not a finite number'),
        (b"a;time=1 1 1", 'invalid tag key: input tag "time" on measurement "a" is invalid'),
        (b"\\ 1 1", "missing measurement"),
        (b"a" * (limits.MAX_KEY_BYTES + 1) + b" 1 1", "max key length exceeded: 65536 > 65535"),
    ],
)
def test_rejected_lines_do_not_affect_other_lines(line: bytes, reason: str) -> None:
    parsed = decode(b"b 1 1\n" + line + b"\nb 2 2\n")
    assert lines_of(parsed) == ["b value=1 1000000000", "b value=2 2000000000"]
    assert (parsed.error_count, [error.reason for error in parsed.errors]) == (1, [reason])


def test_field_named_time_is_rejected() -> None:
    parsed = GraphiteDecoder(Templates(["measurement.field"]))([Message(b"m.time 1 1\nm.free\\ 2 2\n", 0)])
    assert lines_of(parsed) == ["m free=2 2000000000"]
    assert parsed.errors[0].reason == 'invalid field name: input field "time" on measurement "m" is invalid'


def test_every_rejected_line_is_counted() -> None:
    parsed = decode(b"a x 1\n" * 30 + b"a\n" * 30)
    assert (parsed.error_count, len(parsed.errors)) == (60, limits.MAX_REPORTED_LINES)


def test_lines_without_timestamp_use_arrival_time() -> None:
    parsed = decode(b"a 1\na 2 -1", b"a 3\nb 4 1")
    assert lines_of(parsed) == [
        f"a value=1 {NOW_NS}",
        f"a value=2 {NOW_NS + 1}",
        f"a value=3 {NOW_NS + 10**9 + 2}",
        "b value=4 1000000000",
    ]


def test_names_mapping_to_same_series_are_merged() -> None:
    parsed = decode(b"servers.a.disk 1 1\ndisk;host=a 2 2\n")
    (points,) = parsed.points
    assert (points.series, points.series_index.tolist()) == ([b"disk,host=a"], [0, 0])


PARTS = st.sampled_from(
    [b"a", b"a.b", b";", b"=", b"1", b"-1", b"nan", b"inf", b"1e400", b" ", b"\t", b"\n", b"\r", b"\0"]
)


@pytest.mark.slow
@given(st.lists(st.lists(PARTS | st.binary(max_size=3), max_size=30).map(b"".join), max_size=3))
def test_arbitrary_bytes_never_raise(messages: list[bytes]) -> None:
    parsed = decode(*messages)
    lines = sum(1 for data in messages for line in data.split(b"\n") if line.strip())
    assert parsed.rows == sum(map(len, parsed.points))
    assert parsed.rows + parsed.error_count <= lines


@given(st.lists(PARTS, max_size=30).map(b"".join))
def test_fast_path_matches_general_path(data: bytes) -> None:
    plain, beside = decode(data), decode(data, b"\t")
    assert (lines_of(plain), plain.error_count) == (lines_of(beside), beside.error_count)


def test_crlf_line_endings_from_collectd() -> None:
    data = b"a 1 1\r\nb nan 1\r\n\r\na 2 2\r\n"
    assert lines_of(decode(data)) == ["a value=1 1000000000", "a value=2 2000000000"]
