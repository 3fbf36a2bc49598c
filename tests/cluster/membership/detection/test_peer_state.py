"""Unit tests for peer failure detection, clock skew estimation and the circuit breaker."""

from __future__ import annotations

import time

from hypothesis import given
from hypothesis import strategies as st

from dsdbd.cluster.membership.detection.peer_state import (
    MAX_REFUSED_CONNECTIONS,
    PAUSED_S,
    PROBE_PERIOD_S,
    SILENT_S,
    WEDGED_S,
    PeerState,
    Ticks,
    clock_ahead_s,
    clock_problems,
)
from dsdbd.cluster.rpc.circuit_breaker import FAILURES_TO_OPEN, FIRST_PAUSE_S, LONGEST_PAUSE_S, CircuitBreaker
from dsdbd.system.clock import elapsed_s


def test_timeout_marks_peer_down_and_response_marks_it_up() -> None:
    peer = PeerState.begin(10.0)
    assert not peer.tick(10.0 + SILENT_S - 0.01)
    peer.failed("no answer", refused=False)
    assert peer.tick(10.0 + SILENT_S)
    assert peer.is_down
    assert not peer.tick(20.0)
    assert peer.since_s == 10.0 + SILENT_S
    assert peer.record_response(21.0)
    assert (peer.is_down, peer.since_s, peer.reason) == (False, 21.0, "")
    assert not peer.record_response(21.5)


def test_refused_connections_mark_peer_down_immediately() -> None:
    peer = PeerState.begin(0.0)
    for _ in range(MAX_REFUSED_CONNECTIONS - 1):
        peer.failed("connection refused", refused=True)
        assert not peer.tick(0.1)
    peer.failed("no answer", refused=False)
    assert not peer.tick(0.2)
    for _ in range(MAX_REFUSED_CONNECTIONS):
        peer.failed("connection refused", refused=True)
    assert peer.tick(0.3)


def test_incoming_requests_delay_marking_peer_down_for_limited_time() -> None:
    peer, now_s = PeerState.begin(10.0), 10.0
    while now_s + 0.2 < 10.0 + WEDGED_S:
        now_s += 0.2
        peer.heard(now_s)
        peer.failed("no answer", refused=False)
        assert not peer.tick(now_s)
    peer.heard(now_s + 0.2)
    assert peer.tick(now_s + 0.4), "it asks, and answers nobody"
    peer.heard(now_s + 0.6)
    assert peer.is_down, "only an answer makes it up"
    assert peer.record_response(now_s + 0.8)
    for _ in range(MAX_REFUSED_CONNECTIONS):
        peer.heard(now_s + 1.0)
        peer.failed("connection refused", refused=True)
    assert peer.tick(now_s + 1.0), "nothing listens, whatever came in a moment ago"


TICK_S = 0.2


@given(
    last_answer=st.floats(0.0, PROBE_PERIOD_S),
    last_heard=st.floats(0.0, PROBE_PERIOD_S),
    phase=st.floats(0.0, TICK_S),
    silent_s=st.floats(0.0, 30.0),
    look_phase=st.floats(0.0, 1.0),
)
def test_failure_is_detected_in_two_seconds_and_recovery_in_five(
    last_answer: float, last_heard: float, phase: float, silent_s: float, look_phase: float
) -> None:
    """The peer responded at most 0.5 s before total packet loss, and one of its own probes was in flight."""
    peer = PeerState.begin(-last_answer)
    peer.heard(last_heard)
    now_s = phase
    while not peer.tick(now_s):
        now_s += TICK_S
    assert now_s <= 2.0
    # Probes of an unresponsive node time out after a second and restart. The first probe after the heal succeeds.
    healed_s = now_s + silent_s
    look_s = now_s + look_phase
    while look_s < healed_s:
        look_s += 1.05
    assert peer.record_response(look_s)
    assert look_s - healed_s <= 5.0 and not peer.tick(look_s)


@given(st.lists(st.floats(0.01, 100.0), min_size=1, max_size=20))
def test_local_pause_does_not_mark_peers_down(gaps_s: list[float]) -> None:
    peer, now_s = PeerState.begin(0.0), 0.0
    for gap_s in gaps_s:
        now_s += gap_s
        peer.paused(gap_s, now_s)
        assert not peer.tick(now_s)


def test_local_pause_does_not_extend_deadline_of_later_response() -> None:
    peer = PeerState.begin(0.0)
    peer.record_response(10.0)
    peer.heard(10.0)
    peer.paused(9.8, 10.0)
    assert not peer.tick(10.0)
    assert peer.tick(10.0 + SILENT_S)


@given(sent=st.integers(0, 10**12), took=st.integers(0, 10**10), at=st.floats(0, 1), off=st.integers(-(10**12), 10**12))
def test_clock_skew_is_never_overestimated(sent: int, took: int, at: float, off: int) -> None:
    found_s = clock_ahead_s(sent, sent + took, sent + int(took * at) + off)
    assert abs(found_s) <= abs(off) / 1e9 + 1e-9
    assert abs(off) / 1e9 - abs(found_s) <= took / 1e9 + 1e-9
    assert found_s * off >= 0


def test_skew_warning_identifies_wrong_clock() -> None:
    assert clock_problems({"a": 0.2, "b": -0.9}) == []
    assert clock_problems({"a": 0.2, "b": -9.0}) == ["the clock of b is 9.0s behind this node's"]
    assert clock_problems({"a": 60.0, "b": 61.0}) == [
        "this node's clock is 60.0s behind the clocks of 2 of 2 other nodes"
    ]
    assert clock_problems({"a": -60.0, "b": -61.0, "c": 0.0}) == [
        "this node's clock is 60.0s ahead of the clocks of 2 of 3 other nodes"
    ]
    assert len(clock_problems({"a": 60.0, "b": -61.0})) == 2


def test_breaker_opens_after_consecutive_failures_and_allows_one_trial() -> None:
    breaker = CircuitBreaker()
    for number in range(FAILURES_TO_OPEN):
        assert breaker.allows(number)
        assert breaker.is_closed
        breaker.failed(number)
    opened_s = FAILURES_TO_OPEN - 1
    assert not breaker.allows(opened_s + FIRST_PAUSE_S / 2)
    assert breaker.left_s(opened_s) == FIRST_PAUSE_S
    assert breaker.allows(opened_s + FIRST_PAUSE_S)
    assert not breaker.allows(opened_s + FIRST_PAUSE_S)
    breaker.gave_up()
    assert breaker.allows(opened_s + FIRST_PAUSE_S)
    breaker.failed(opened_s + FIRST_PAUSE_S)
    assert breaker.left_s(opened_s + FIRST_PAUSE_S) == 2 * FIRST_PAUSE_S
    breaker.healed()
    assert breaker.allows(opened_s + FIRST_PAUSE_S)
    breaker.succeeded()
    assert breaker.is_closed
    assert breaker.failures == 0


def test_checking_breaker_does_not_consume_trial() -> None:
    breaker = CircuitBreaker()
    assert not breaker.refuses(0.0)
    for _ in range(FAILURES_TO_OPEN):
        breaker.failed(0.0)
    assert breaker.refuses(FIRST_PAUSE_S / 2)
    assert not breaker.refuses(FIRST_PAUSE_S)
    assert not breaker.trial, "asking is no trial"
    assert breaker.allows(FIRST_PAUSE_S)
    assert breaker.refuses(FIRST_PAUSE_S), "one request at a time"
    breaker.healed()
    assert breaker.allows(FIRST_PAUSE_S)
    assert breaker.allows(FIRST_PAUSE_S), "as many as there are: something else has heard the peer"
    breaker.failed(FIRST_PAUSE_S)
    assert breaker.refuses(FIRST_PAUSE_S)


def test_breaker_backoff_grows_up_to_maximum() -> None:
    breaker, now_s = CircuitBreaker(), 0.0
    for _ in range(FAILURES_TO_OPEN):
        breaker.failed(now_s)
    pauses_s = []
    for _ in range(10):
        pauses_s.append(breaker.left_s(now_s))
        breaker.failed(now_s)
        assert breaker.left_s(now_s) == pauses_s[-1], "a request that began before does not make it longer"
        now_s += pauses_s[-1]
        assert breaker.allows(now_s)
        breaker.failed(now_s)
    assert pauses_s[:3] == [FIRST_PAUSE_S, LONGEST_PAUSE_S, LONGEST_PAUSE_S]
    assert max(pauses_s) == LONGEST_PAUSE_S


@given(st.lists(st.tuples(st.floats(0.0, 3.0), st.booleans()), max_size=60), st.floats(0.0, 1.0))
def test_recovered_peer_is_retried_within_maximum_backoff(past: list[tuple[float, bool]], ask_s: float) -> None:
    breaker, now_s = CircuitBreaker(), 0.0
    for pause_s, answers in past:
        now_s += pause_s
        if breaker.allows(now_s):
            breaker.succeeded() if answers else breaker.failed(now_s)
    mended_s = now_s
    while not breaker.is_closed:
        now_s += ask_s + 0.01
        if breaker.allows(now_s):
            breaker.succeeded()
    assert now_s - mended_s <= LONGEST_PAUSE_S + ask_s + 0.01


@given(st.lists(st.tuples(st.floats(0.0, 5.0), st.floats(0.0, 100.0)), max_size=30))
def test_local_pause_is_detected_including_host_suspension(gaps: list[tuple[float, float]]) -> None:
    ticks, now_s, elapsed = Ticks(0.1), 50.0, 70.0
    assert not ticks.was_paused(elapsed), "it has not begun"
    ticks.tick(now_s, elapsed)
    for gap_s, suspended_s in gaps:
        before_s = now_s
        now_s += gap_s
        elapsed += gap_s + suspended_s
        assert ticks.was_paused(elapsed) == (elapsed - ticks.elapsed_s > PAUSED_S)
        assert ticks.was_paused(elapsed) or gap_s + suspended_s < PAUSED_S + 1e-6
        # Only the time during which this node could receive responses counts toward a peer's timeout.
        assert abs(ticks.late_s(now_s) - (now_s - before_s - 0.1)) < 1e-6
        ticks.tick(now_s, elapsed)
        assert not ticks.was_paused(elapsed + PAUSED_S / 2)


def test_suspend_aware_clock_advances_with_monotonic_clock() -> None:
    first, begun_s = elapsed_s(), time.monotonic()
    assert elapsed_s() >= first
    # The monotonic interval is nested in the interval of ``elapsed_s``, so it cannot be longer.
    while time.monotonic() - begun_s < 0.01:
        pass
    assert elapsed_s() - first >= 0.009
    before_s = time.monotonic()
    assert before_s <= elapsed_s(None) <= time.monotonic(), "a system without such a clock"
