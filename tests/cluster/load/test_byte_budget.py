from __future__ import annotations

import pytest

from dsdbd.cluster.load.byte_budget import ByteBudget
from dsdbd.errors import Overloaded


def test_requests_share_and_release_budget() -> None:
    budget = ByteBudget(10, "points")
    with budget.held() as one, budget.held() as two:
        one.grow(6)
        two.grow(4)
        for hold in (one, two):
            with pytest.raises(Overloaded, match=r"has reached its buffer limit with .* MB of points"):
                hold.grow(1)
        two.release()
        one.grow(4)
    assert budget.held_bytes == 0


def test_single_streamed_request_may_exceed_budget() -> None:
    budget = ByteBudget(10, "points")
    with budget.held() as large:
        for _ in range(5):
            large.grow(6)
        with budget.held() as other, pytest.raises(Overloaded):
            other.grow(1)
    assert budget.held_bytes == 0
