"""Repair after lost hints is retried soon after the owner has recovered."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from dsdbd.replication.repair.lost_hints import RetryTimes

LONGEST_S = 4.0
PAST = st.lists(st.tuples(st.sampled_from([2, 4]), st.floats(0.0, 5.0), st.booleans()), max_size=60)


@given(past=PAST, is_back=st.booleans(), look_s=st.floats(0.1, 1.0))
def test_owner_is_retried_soon_after_recovery(
    past: list[tuple[int, float, bool]], is_back: bool, look_s: float
) -> None:
    attempts, now_s = RetryTimes(LONGEST_S), 0.0
    for owner, pause_s, goes_well in past:
        now_s += pause_s
        if attempts.is_due(owner, now_s):
            attempts.succeeded(owner) if goes_well else attempts.failed(owner, now_s)
    mended_s = now_s
    if is_back:
        attempts.reset()
        assert attempts.is_due(2, now_s) and attempts.is_due(4, now_s)
    while not (attempts.is_due(2, now_s) and attempts.is_due(4, now_s)):
        now_s += look_s
    assert now_s - mended_s <= LONGEST_S + look_s


def test_backoff_doubles_up_to_maximum_and_resets_on_success() -> None:
    attempts, pauses_s, now_s = RetryTimes(LONGEST_S), [], 100.0
    for _ in range(4):
        attempts.failed(7, now_s)
        began_s = now_s
        while not attempts.is_due(7, now_s):
            now_s += 0.5
        pauses_s.append(now_s - began_s)
    assert pauses_s == [2.0, 4.0, 4.0, 4.0]
    assert attempts.is_due(8, now_s), "failures count by owner"
    attempts.succeeded(7)
    attempts.failed(7, now_s)
    assert attempts.is_due(7, now_s + 2.0)


def test_success_or_a_returning_node_ends_the_backoff() -> None:
    attempts = RetryTimes(LONGEST_S)
    attempts.failed(7, 0.0)
    for end in (attempts.reset, lambda: attempts.succeeded(7)):
        end()
        assert attempts.is_due(7, 0.0)
        attempts.failed(7, 0.0)
        assert attempts.is_due(7, 2.0)
