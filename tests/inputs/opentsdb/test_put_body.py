from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.errors import RequestError
from dsdbd.inputs.opentsdb.put_body import decode_put
from tests.helpers.parsed_points import lines_of

DATA = Path(__file__).parent / "data"
NOON_S = 1_797_636_100
NOON = NOON_S * 10**9
POINT = {"metric": "a", "timestamp": NOON_S, "value": 1}


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, f"a value=1 {NOON}"),
        ({"value": "7.5", "timestamp": f"{NOON_S}123"}, f"a value=7.5 {NOON + 123_000_000}"),
        ({"value": 10**30, "timestamp": NOON_S * 1000 + 123}, f"a value=1e+30 {NOON + 123_000_000}"),
        ({"timestamp": NOON_S + 0.5}, f"a value=1 {NOON + 500_000_000}"),
        (
            {"tags": {"b": "c d", "core": 0, "up": True, "none": None, "e": ""}},
            rf"a,b=c\ d,core=0,up=true value=1 {NOON}",
        ),
        ({"tags": None, "other": [1]}, f"a value=1 {NOON}"),
    ],
)
def test_points(changes: dict[str, Any], expected: str) -> None:
    for body in (POINT | changes, [POINT | changes]):
        parsed = decode_put(json.dumps(body).encode())
        assert (lines_of(parsed), parsed.error_count) == ([expected], 0)


@pytest.mark.parametrize(
    ("bad", "reason"),
    [
        (1, "a data point must be an object"),
        ({}, "timestamp is not a number"),
        (POINT | {"timestamp": None}, "timestamp is not a number"),
        (POINT | {"value": True}, "value is not a number"),
        (POINT | {"value": ""}, '"" is not a finite number'),
        (POINT | {"metric": ""}, "missing measurement"),
        (POINT | {"metric": 7}, "a data point must have a metric, and its tags must be an object"),
        (POINT | {"tags": ["a"]}, "a data point must have a metric, and its tags must be an object"),
        (POINT | {"tags": {"a": [1]}}, "a tag value cannot be an array or an object"),
        (POINT | {"tags": dict.fromkeys(map(str, range(20_000)), 1)}, "20000 tags exceed the limit for a series"),
    ],
)
def test_rejected_data_points_do_not_affect_other_points(bad: object, reason: str) -> None:
    parsed = decode_put(json.dumps([POINT, bad, POINT]).encode())
    (error,) = parsed.errors
    assert (parsed.rows, error.line_number, json.loads(error.text), error.reason) == (2, 2, bad, reason)


def test_arrays_without_a_data_point() -> None:
    assert decode_put(b"[\n\n]\n").rows == decode_put(b"[]").rows == 0


@pytest.mark.parametrize(
    "body", [b"", b"x", b"[", b"7", b'"a"', b"\xff", b'{"a":"\xff"}', b"[" * 100_000, b"put a 1 1"]
)
def test_invalid_json_is_rejected(body: bytes) -> None:
    with pytest.raises(RequestError):
        decode_put(body)


@pytest.mark.parametrize("entry", [b"{}", b"1", b'"a"', b"[]", b"{            }"])
def test_excessive_json_entries_are_rejected(entry: bytes) -> None:
    with pytest.raises(RequestError, match="too many JSON entries"):
        decode_put(b"[" + b",".join([entry] * 20_000) + b"]")


def test_captured_netdata_request() -> None:
    sent = (DATA / "netdata.json").read_bytes()
    lines = lines_of(decode_put(sent))
    assert len(lines) == len(json.loads(sent))
    tags = "_has_unstable_connection=false,_is_ephemeral=false,host=web1"
    assert f"netdata.system.ram.free,{tags} value=21582.775 1797636208000000000" in lines


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text(),
    lambda inner: (
        st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(["metric", "timestamp", "value", "tags"]), inner)
    ),
)


@pytest.mark.slow
@given(st.lists(JSON, max_size=4), st.integers(0, 300))
def test_arbitrary_json_is_parsed_or_rejected(body: list[object], cut: int) -> None:
    sent = json.dumps(body).encode()
    parsed = decode_put(sent)
    assert len(lines_of(parsed)) == parsed.rows <= len(body) - parsed.error_count
    if cut < len(sent):
        with pytest.raises(RequestError):
            decode_put(sent[:cut])
