"""The InfluxDB 3 write API: parameters, automatic precision and rejected lines."""

from __future__ import annotations

import pytest

from dsdbd.errors import RequestError
from dsdbd.http.api.writes.v3 import rejection_document, with_guessed_units, write_params
from dsdbd.meta.state import MetaState
from dsdbd.model.line_protocol.parsed import LineError
from dsdbd.model.line_protocol.parser import parse_lines


@pytest.mark.parametrize(
    ("sent", "unit"),
    [("", "auto"), ("auto", "auto"), ("nanosecond", "ns"), ("Microsecond", "us"), ("millisecond", "ms"), ("s", "s")],
)
def test_v3_precision_names(sent: str, unit: str) -> None:
    params = write_params({"db": "home/month", "precision": sent, "no_sync": "true"}, MetaState())
    assert (params["db"], params["rp"], params["precision"], params["accept_partial"]) == (
        "home",
        "month",
        unit,
        "true",
    )


def test_unknown_precision_is_rejected() -> None:
    with pytest.raises(RequestError, match="use auto, nanosecond"):
        write_params({"db": "home", "precision": "fortnight"}, MetaState())


def test_precision_is_inferred_from_timestamp_magnitude() -> None:
    instant_ns = 1_767_225_600_123_456_789
    times = [instant_ns // unit for unit in (1, 10**3, 10**6, 10**9)] + [-1, 0]
    body = "\n".join(f"m v={number} {time}" for number, time in enumerate(times)) + "\nm v=9"
    parsed = with_guessed_units(parse_lines(body.encode(), precision="ns", default_time_ns=instant_ns))
    (points,) = parsed.points
    assert points.time_ns.tolist() == [
        instant_ns,
        instant_ns - 789,
        instant_ns - 456_789,
        instant_ns - 123_456_789,
        -(10**9),
        0,
        instant_ns,
    ]


def test_rejected_lines_are_listed_individually() -> None:
    lines = [LineError(2, "m v=", "missing field value"), LineError(3, "m", "missing fields")]
    first = {"original_line": "m v=", "line_number": 2, "error_message": "missing field value"}
    assert rejection_document(lines, stored_rest=False) == {
        "error": "parsing failed for write_lp endpoint",
        "data": first,
    }
    document = rejection_document(lines, stored_rest=True)
    assert document["error"] == "partial write of line protocol occurred"
    assert document["data"] == [first, {"original_line": "m", "line_number": 3, "error_message": "missing fields"}]
