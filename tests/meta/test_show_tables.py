"""Formatting of durations and timestamps in the results of SHOW statements."""

import pytest

from dsdbd.text.times import duration_text, time_text

HOUR = 3_600 * 10**9


@pytest.mark.parametrize(
    ("duration_ns", "text"),
    [
        (0, "0s"),
        (1, "1ns"),
        (1_500, "1.5µs"),
        (10_000_000, "10ms"),
        (1_500_000_000, "1.5s"),
        (90 * 10**9, "1m30s"),
        (HOUR, "1h0m0s"),
        (168 * HOUR, "168h0m0s"),
        (8736 * HOUR + 61 * 10**9 + 1, "8736h1m1.000000001s"),
        (-HOUR, "-1h0m0s"),
    ],
)
def test_durations_are_formatted_like_go(duration_ns, text):
    assert duration_text(duration_ns) == text


def test_timestamps_are_truncated_to_seconds():
    assert time_text(-1) == "1969-12-31T23:59:59Z"
    assert time_text(2**63 - 1) == "2262-04-11T23:47:16Z"
    assert time_text(-(2**63)) == "1677-09-21T00:12:43Z"
