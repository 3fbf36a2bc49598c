"""An InfluxDB 2.x delete request is translated into the equivalent DELETE statement, or rejected."""

from __future__ import annotations

import pytest

from dsdbd.errors import RequestError
from dsdbd.http.api.v2.delete_predicate import DeleteRequest, deletion
from dsdbd.influxql import to_text

DAY = ("2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z")
WITHIN = "time >= 1767225600000000000 AND time < 1767312000000000000"


@pytest.mark.parametrize(
    ("predicate", "text"),
    [
        ("", f"DELETE WHERE {WITHIN}"),
        ('room=""', f"DELETE WHERE {WITHIN} AND false"),
        # InfluxDB 2.9.1 deletes the same series for each of the following predicates.
        *(
            (f"(a = {sent})", f"DELETE WHERE {WITHIN} AND a::tag = '{meant}'")
            for sent, meant in (
                ("x", "x"),
                ("007", "007"),
                ("1.", "1"),
                ("-1.5", "-1.5"),
                ("5m", "5m"),
                ("TRUE", "true"),
            )
        ),
        ('a="=1"', f"DELETE WHERE {WITHIN} AND a::tag = '=1'"),
        ("a!=1", f"DELETE WHERE {WITHIN} AND a::tag != '1' AND a::tag != ''"),
        ('a<>""', f"DELETE WHERE {WITHIN} AND a::tag != ''"),
        ("_measurement=a AND _measurement!=b", f"DELETE FROM a WHERE {WITHIN}"),
        ("_measurement=a AND _measurement!=a", f"DELETE FROM a WHERE {WITHIN} AND false"),
        ("_measurement=a AND _measurement=b", f"DELETE FROM a, b WHERE {WITHIN} AND false"),
        ('_measurement="air"', f"DELETE FROM air WHERE {WITHIN}"),
        ("_measurement='air' and room = \"a b\"", f"DELETE FROM air WHERE {WITHIN} AND room::tag = 'a b'"),
        (
            '("host"="it\'s") AND (_measurement="a.b" AND rack="1")',
            f"DELETE FROM \"a.b\" WHERE {WITHIN} AND host::tag = 'it\\'s' AND rack::tag = '1'",
        ),
    ],
)
def test_predicate_selects_measurement_and_tags(predicate: str, text: str) -> None:
    assert to_text(deletion(DeleteRequest(*DAY, predicate))) == text


@pytest.mark.parametrize(
    "predicate",
    [
        'a="1" OR b="2"',
        '_measurement!="a"',
        "a=~/x/",
        "a=1+1",
        "a=web-1",
        "a>'1'",
        "a",
        'a="1" b="2"',
        'a="1"; DROP DATABASE d',
        'a="1',
        '_field="v"',
        "time='2026-01-01'",
        "f(a)='x'",
    ],
)
def test_unsupported_predicate_is_rejected(predicate: str) -> None:
    with pytest.raises(RequestError, match=r"^delete - ") as refused:
        deletion(DeleteRequest(*DAY, predicate))
    assert predicate in refused.value.message


@pytest.mark.parametrize(
    ("start", "stop", "reason"),
    [
        ("", DAY[1], "start field in RFC3339Nano format required"),
        (DAY[0], "", "stop field in RFC3339Nano format required"),
        ("yesterday", DAY[1], 'invalid format for start field "yesterday"'),
        (DAY[1], DAY[0], "is not before"),
    ],
)
def test_valid_time_range_is_required(start: str, stop: str, reason: str) -> None:
    with pytest.raises(RequestError, match=f"^delete - .*{reason}"):
        deletion(DeleteRequest(start, stop))


def test_time_range_accepts_any_offset_and_is_clamped() -> None:
    whole = deletion(DeleteRequest("0001-01-01T00:00:00Z", "9999-12-31T23:59:59.999+02:00"))
    assert to_text(whole) == "DELETE WHERE time >= -9223372036854775806 AND time < 9223372036854775806"
    shifted = deletion(DeleteRequest("2026-01-01T02:00:00+02:00", DAY[1]))
    assert shifted == deletion(DeleteRequest(*DAY))


def test_equal_times_select_that_instant() -> None:
    instant = deletion(DeleteRequest(DAY[0], "2026-01-01T02:00:00+02:00"))
    assert to_text(instant) == "DELETE WHERE time >= 1767225600000000000 AND time <= 1767225600000000000"
    assert " time < " in to_text(deletion(DeleteRequest(*["9999-01-01T00:00:00Z"] * 2)))
