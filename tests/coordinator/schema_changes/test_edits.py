"""Downsampling states follow their field, and other markers follow their point."""

from __future__ import annotations

from dsdbd.coordinator.schema_changes.edits import edit_of
from dsdbd.influxql import parse
from dsdbd.model.line_protocol.parser import parse_lines
from dsdbd.model.line_protocol.writer import format_lines, joined


def edited(change: str, *lines: str) -> list[str]:
    (points,) = parse_lines("\n".join(lines).encode(), precision="ns", default_time_ns=0).points
    (copies,) = edit_of(*parse(f"ALTER MEASUREMENT m {change}")).apply(points)
    return joined(format_lines(copies, 0, len(copies))).decode().splitlines()


def unordered(*lines: str) -> list[list[str]]:
    """Ignore the order of the fields, which differs between the native parser and the Python parser."""
    return [sorted(line.replace(",", " ").split()) for line in lines]


def test_states_follow_their_field() -> None:
    own = "{0}=1,__summary_count_float__{0}=2i,__summary_sum_float____nonfinite__{0}=3"
    others = "a__v=4,__summary_sum_float__a__v=5,__summary_rows_60s__=1i"
    line = f"m {own},{others} 1"
    assert unordered(*edited("RENAME FIELD v TO x", line.format("v"))) == unordered(line.format("x"))
    assert unordered(*edited("DROP FIELD v", line.format("v"))) == unordered(f"m {others} 1")


def test_marker_is_kept_if_another_write_gave_its_point_a_field() -> None:
    rows = ("m w=1 1", "m v=1,__histogram__=0 1", "m v=1,__histogram__=0 2")
    assert edited("DROP FIELD v", *rows) == ["m w=1 1", "m __histogram__=0 1"]
