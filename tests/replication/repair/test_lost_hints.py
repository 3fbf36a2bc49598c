"""Repair after lost hints is retried soon after the owner has recovered."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from dsdbd.errors import ShardUnavailable
from dsdbd.replication.repair.lost_hints import RetryTimes
from dsdbd.replication.repair.messages import COMPLETE_PATH
from tests.replication.repair.owners import key, simulated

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


@simulated
async def test_retries_back_off_until_a_node_returns_or_a_repair_succeeds(owners) -> None:
    owners.assign({7: (1, 2)})
    handoff, failing = owners[1].handoff, {(2, COMPLETE_PATH): ShardUnavailable("busy"), ("leader", "barrier"): 0.02}
    handoff.note_lost_hints(2, [key(7)])
    owners.faults = failing
    await owners.start()
    await owners.until(15.2)
    # A delay of two or four seconds starts when the request fails, and ends at the following full second.
    assert owners.times(COMPLETE_PATH) == [1, 4, 9, 14] and handoff.lost_hints()
    owners.probes[3] = {"started_ns": 2}
    await owners.until(16.2)
    assert owners.times(COMPLETE_PATH)[4:] == [16]
    owners.faults = {}
    await owners.until(19.2)
    assert not handoff.lost_hints()
    owners.faults = failing
    handoff.note_lost_hints(2, [key(7)])
    await owners.until(23.2)
    assert owners.times(COMPLETE_PATH)[5:] == [19, 20, 23]


@simulated
async def test_only_current_owners_that_are_up_are_repaired(owners) -> None:
    owners.assign({7: (1, 2, 3)})
    del owners.probes[3]
    await owners.start()
    await owners.until(2.5)
    owners.assign({6: (1, 2), 7: (1, 3)}, nodes=[2])
    owners.write([1], 6, 1)
    for owner in (3, 9, 2):
        owners[1].handoff.note_lost_hints(owner, [key(6), key(7), key(99)])
    await owners.until(3.5)
    assert [one.body.shards for one in owners.requests(COMPLETE_PATH)] == [[6]] and owners.stored(2, 6) == [1]
    assert list(owners[1].handoff.lost_hints()) == [3] and not owners.times(COMPLETE_PATH, 3)
