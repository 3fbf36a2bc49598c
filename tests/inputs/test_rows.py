from __future__ import annotations

import pytest

from dsdbd.inputs.rows import RowCollector
from dsdbd.model.series import Series

HOST = (("host", "a"),)


def test_rows_of_a_measurement_are_one_table() -> None:
    rows = RowCollector()
    rows.add(Series("load", HOST), 1, [("short", 1.5), ("long", 2.0)])
    rows.add(Series("load", ()), 2, [("short", 2.5), ("long", 3.0)])
    (points,) = rows.parsed().points
    assert points.series == [b"load,host=a", b"load"]
    assert points.time_ns.tolist() == [1, 2]
    assert points.fields["short"].values.tolist() == [1.5, 2.5]


@pytest.mark.parametrize(
    ("series", "time_ns", "field", "reason"),
    [
        (Series("", ()), 1, "v", "missing measurement"),
        (Series("m", (("a", "x" * 65_532),)), 1, "v", "max key length exceeded: 65536 > 65535"),
        (Series("m", (("time", "x"),)), 1, "v", 'invalid tag key: input tag "time" on measurement "m" is invalid'),
        (Series("m", ()), 1, "time", 'invalid field name: input field "time" on measurement "m" is invalid'),
        (Series("m", ()), 2**63 - 1, "v", "time outside range -9223372036854775806 - 9223372036854775806"),
    ],
)
def test_invalid_rows_are_rejected_with_write_error_messages(
    series: Series, time_ns: int, field: str, reason: str
) -> None:
    rows = RowCollector()
    rows.add(series, time_ns, [(field, 1.0)])
    parsed = rows.parsed()
    assert (parsed.points, parsed.error_count) == ((), 1)
    assert parsed.errors[0].reason == reason


@pytest.mark.slow
def test_tag_keys_above_limit_are_rejected() -> None:
    rows = RowCollector()
    for start in range(0, 201_000, 1_000):
        tags = tuple((f"t{number:06}", "x") for number in range(start, start + 1_000))
        for time_ns in (1, 2):
            rows.add(Series("m", tags), time_ns, [("v", 1.0)])
    parsed = rows.parsed()
    assert (parsed.rows, parsed.error_count) == (400, 2)
    assert "more than 200000 different fields or tag keys" in parsed.errors[0].reason
