"""The waits of periodic work, which ends together."""

from __future__ import annotations

import math
import time

import pytest

from dsdbd.system.clock import until_next_period_s


@pytest.mark.parametrize("period_s", [0.2, 0.5, 1.0, 2.0])
def test_a_wait_ends_at_a_multiple_of_its_period(period_s: float) -> None:
    before_s = time.monotonic()
    wait_s = until_next_period_s(period_s)
    after_s = time.monotonic()
    assert wait_s > 0
    # A multiple lies between the earliest and the latest end, less the millisecond that timers are early.
    assert math.floor((after_s + wait_s) / period_s) > math.floor((before_s + wait_s - 0.001) / period_s)
