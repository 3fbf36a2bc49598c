"""Password check results are cached, and password guessing does not delay other clients."""

from __future__ import annotations

import asyncio

import pytest

from dsdbd.auth import password_cache as logins_module
from dsdbd.auth.credentials import UserPassword
from dsdbd.auth.password_cache import PasswordCache
from dsdbd.coordinator.statements.passwords import hash_password
from dsdbd.errors import Overloaded
from dsdbd.limits import MAX_PASSWORDS_WAITING
from tests.inprocess.cluster import run_simulated


@pytest.mark.slow
def test_password_is_hashed_once(monkeypatch: pytest.MonkeyPatch) -> None:
    calls = []
    verify = logins_module.verify_password

    def counted(password: str, stored: str) -> bool:
        calls.append(password)
        return verify(password, stored)

    monkeypatch.setattr(logins_module, "verify_password", counted)
    stored = hash_password("right")

    async def ask() -> None:
        logins, right, wrong = PasswordCache(), UserPassword("ann", "right"), UserPassword("ann", "wrong")
        assert logins.known(right, stored) is None
        assert await asyncio.gather(*(logins.check(right, stored) for _ in range(20))) == [True] * 20
        assert (logins.known(right, stored), logins.known(wrong, stored)) == (True, None)
        for _ in range(3):
            assert not await logins.check(wrong, stored)
            assert not await logins.check(UserPassword("nobody", "right"), None)
        assert len(calls) == 3
        # A different hash means a changed password, or a new user with the same name.
        assert logins.known(right, hash_password("right")) is None
        assert logins.known(right, None) is None

    asyncio.run(ask())


def test_password_guessing_does_not_delay_other_clients(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logins_module, "verify_password", lambda password, stored: password == stored)

    async def ask() -> None:
        logins = PasswordCache()
        guesses = [
            asyncio.create_task(logins.check(UserPassword("ann", f"guess {n}"), "right", "192.0.2.1"))
            for n in range(50)
        ]
        await asyncio.sleep(0)
        # Try another address, then another user at the same address, as happens behind a proxy.
        assert await logins.check(UserPassword("ann", "right"), "right", "192.0.2.2")
        assert await logins.check(UserPassword("ben", "right"), "right", "192.0.2.1")
        assert sum(not guess.done() for guess in guesses) > 0
        found = [guess.exception() for guess in guesses if guess.done()]
        assert sum(isinstance(one, Overloaded) for one in found) >= 50 - 2 * MAX_PASSWORDS_WAITING
        for guess in guesses:
            guess.cancel()

    asyncio.run(ask())


@pytest.mark.slow
def test_unknown_user_names_do_not_delay_valid_logins(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logins_module, "verify_password", lambda password, stored: password == stored)

    async def ask() -> None:
        logins = PasswordCache()
        guesses = [
            asyncio.create_task(logins.check(UserPassword(f"u{n}", "guess"), None, f"192.0.2.{n % 9}"))
            for n in range(500)
        ]
        await asyncio.sleep(0)
        assert await logins.check(UserPassword("ann", "right"), "right", "192.0.2.1")
        assert sum(not guess.done() for guess in guesses) > 400
        assert not any(await asyncio.gather(*guesses))

    asyncio.run(ask())


def test_cache_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logins_module, "MAX_CACHED_PASSWORD_CHECKS", 2)
    monkeypatch.setattr(logins_module, "verify_password", lambda password, stored: password == stored)

    async def ask() -> None:
        logins, users = PasswordCache(), [UserPassword(f"u{n}", "p") for n in range(3)]
        for user in users:
            assert await logins.check(user, "p")
        assert [logins.known(user, "p") for user in users] == [None, True, True]
        for n in range(5):
            assert not await logins.check(UserPassword("u2", f"guess {n}"), "p")
        assert [logins.known(user, "p") for user in users] == [None, True, True]
        assert [logins.known(UserPassword("u2", f"guess {n}"), "p") for n in range(5)] == [None] * 3 + [False] * 2

    run_simulated(ask())
