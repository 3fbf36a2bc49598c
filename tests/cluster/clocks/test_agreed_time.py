"""Agreed cluster time: a minority of wrong clocks cannot move it outside the range of the correct clocks."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from dsdbd.cluster.clocks.agreed_time import TOLERANCE_NS, AgreedTime, StableClock, agreed_time, correction_ns

DAY_NS = 24 * 3600 * 10**9
TIMES = st.integers(-(2**63), 2**63 - 1)


@given(st.data(), st.integers(1, 9))
def test_minority_cannot_move_time_outside_majority_range(data: st.DataObject, members: int) -> None:
    majority = members // 2 + 1
    right = data.draw(st.lists(TIMES, min_size=majority, max_size=members))
    wrong = data.draw(st.lists(TIMES, max_size=members - len(right)))
    agreed = agreed_time(data.draw(st.permutations([*right, *wrong])), members)
    assert agreed is not None
    assert agreed.now_ns <= max(right)
    if len(right) + len(wrong) == members:
        assert agreed.now_ns >= min(right)


@given(st.data(), st.integers(1, 9), TIMES)
def test_time_is_certain_if_majority_agrees(data: st.DataObject, members: int, now_ns: int) -> None:
    majority = members // 2 + 1
    right = [now_ns + data.draw(st.integers(0, TOLERANCE_NS)) for _ in range(majority)]
    wrong = data.draw(st.lists(TIMES, max_size=members - majority))
    agreed = agreed_time([*wrong, *right], members)
    assert agreed is not None and agreed.is_certain
    assert now_ns <= agreed.now_ns <= now_ns + TOLERANCE_NS


def test_time_is_unknown_without_reachable_majority() -> None:
    assert agreed_time([5], 1) == AgreedTime(5, is_certain=True)
    assert agreed_time([5], 2) is None
    assert agreed_time([5, 5], 4) is None


def test_tie_uses_earlier_clock_and_is_uncertain() -> None:
    assert agreed_time([DAY_NS, 0], 2) == AgreedTime(0, is_certain=False)
    assert agreed_time([DAY_NS, 0, DAY_NS, 0], 4) == AgreedTime(0, is_certain=False)
    assert agreed_time([DAY_NS, 0], 3) == AgreedTime(0, is_certain=False)


def test_correction_starts_at_one_second_and_lasts_until_clock_is_right() -> None:
    assert correction_ns(9 * 10**8, 0) == 0
    assert correction_ns(-DAY_NS, 0) == -DAY_NS
    assert correction_ns(9 * 10**8, 10**9) == 9 * 10**8
    assert correction_ns(10**7, 10**9) == 0


def test_stable_duration_resets_when_clock_jumps() -> None:
    standing = StableClock()
    shown = [(0, 10.0), (5, 15.0), (5 + DAY_NS, 20.0), (DAY_NS + 7 * 10**9, 22.0), (27 * 10**9, 37.0)]
    assert [standing.look(now_ns, now_s) for now_ns, now_s in shown] == [0.0, 5.0, 0.0, 2.0, 0.0]


def test_a_clock_that_keeps_time_stays_stable_between_rare_readings() -> None:
    clock = StableClock()
    assert [clock.look(day * DAY_NS, 7.0 + day * 86_400) for day in range(3)] == [0, 86_400, 172_800]


def test_thresholds_are_inclusive() -> None:
    clock = StableClock()
    assert [clock.look(0, 0), clock.look(10**9 + TOLERANCE_NS, 1), clock.look(2 * 10**9 - 1, 2)] == [0, 1, 0]
    assert agreed_time([0, TOLERANCE_NS], 2) == AgreedTime(0, is_certain=True)
    assert agreed_time([0, TOLERANCE_NS + 1], 2) == AgreedTime(0, is_certain=False)
    assert correction_ns(10**9, 0) == 0
