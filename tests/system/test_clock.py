"""Periodic tasks align their waits so that they wake up together."""

from __future__ import annotations

import math
import time

import pytest

from dsdbd.system.clock import until_next_period_s


@pytest.mark.parametrize("period_s", [0.2, 0.5, 1.0, 2.0])
def test_wait_is_aligned_to_multiple_of_period(period_s: float) -> None:
    before_s = time.monotonic()
    wait_s = until_next_period_s(period_s)
    after_s = time.monotonic()
    assert wait_s > 0
    # A multiple of the period falls between the earliest and latest wake-up, allowing for timers firing 1 ms early.
    assert math.floor((after_s + wait_s) / period_s) > math.floor((before_s + wait_s - 0.001) / period_s)
