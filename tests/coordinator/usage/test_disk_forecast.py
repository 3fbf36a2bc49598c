"""The time until a disk is full."""

import math

import pytest

from dsdbd.coordinator.usage.forecast import Change, days_until_full, steady_growth

WEEKLY_EXPIRY = [*steady_growth(10, 21), Change(5, -70), Change(12, -70), Change(19, -20)]


@pytest.mark.parametrize(
    ("room", "changes", "days"),
    [
        (100, steady_growth(10, math.inf), 10),
        (100, steady_growth(10, 9), None),
        (100, [*steady_growth(10, 5), *steady_growth(1, math.inf)], 50),
        (40, WEEKLY_EXPIRY, 4),
        (60, WEEKLY_EXPIRY, None),
        (100, steady_growth(0, math.inf), None),
        (-1, [], 0),
    ],
)
def test_days_until_full(room, changes, days):
    assert days_until_full(room, changes) == days
