"""The order in which passwords are checked."""

from __future__ import annotations

import pytest

from dsdbd.auth.login_queue import LoginQueue, network_of
from dsdbd.limits import MAX_LOGINS_WAITING, MAX_PASSWORDS_WAITING


def test_networks_and_users_are_served_round_robin() -> None:
    queue: LoginQueue[str] = LoginQueue()
    for number in range(3):
        assert queue.add(("a", "ann"), f"a{number}")
        assert queue.add(("a", f"u{number}"), f"u{number}")
    assert queue.add(("b", "ben"), "b")
    taken = []
    while (found := queue.take(0.0)) is not None:
        taken.append(found[1])
    assert taken == ["a0", "b", "u0", "u1", "u2", "a1", "a2"]
    assert queue.ready_s() is None


def test_wrong_passwords_double_the_backoff() -> None:
    queue: LoginQueue[int] = LoginQueue()
    guesser, now_s, pauses = ("a", "ann"), 100.0, []
    for number in range(8):
        assert queue.add(guesser, number)
        assert queue.add(("a", "ben"), -1)
        assert queue.take(now_s) == (("a", "ben"), -1) if pauses else queue.take(now_s) is not None
        ready_s = queue.ready_s()
        assert ready_s is not None
        pauses.append(max(ready_s - now_s, 0.0))
        now_s = max(now_s, ready_s)
        assert queue.take(now_s) is not None
        queue.record(guesser, correct=False, now_s=now_s)
    assert pauses == pytest.approx([0, 0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 5])
    queue.record(guesser, correct=True, now_s=now_s)
    assert queue.add(guesser, 1)
    assert queue.take(now_s) == (guesser, 1)


@pytest.mark.slow
def test_one_network_cannot_fill_the_queue() -> None:
    queue: LoginQueue[int] = LoginQueue()
    taken = {}
    for network in "abc":
        taken[network] = sum(queue.add((network, f"u{number}"), number) for number in range(MAX_LOGINS_WAITING))
    assert taken["a"] == MAX_LOGINS_WAITING // 2
    assert taken["a"] > taken["b"] > taken["c"] > MAX_LOGINS_WAITING // 10
    alone: LoginQueue[int] = LoginQueue()
    assert sum(alone.add(("a", "ann"), number) for number in range(100)) == MAX_PASSWORDS_WAITING


@pytest.mark.parametrize(
    ("address", "network"),
    [
        ("192.0.2.1", "192.0.2.1"),
        ("::ffff:192.0.2.1", "192.0.2.1"),
        ("2001:db8:1:2:3:4:5:6", "2001:db8:1:2::/64"),
        ("fe80::1%eth0", "fe80::/64"),
        ("", ""),
    ],
)
def test_addresses_are_grouped_by_network(address: str, network: str) -> None:
    assert network_of(address) == network
