"""Verifies passwords, caching the results and limiting concurrent hashing so that it cannot starve requests."""

from __future__ import annotations

import asyncio
import functools
import hashlib
import hmac
import os
from collections import OrderedDict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, NamedTuple

from dsdbd.auth.login_queue import LoginQueue, network_of
from dsdbd.coordinator.statements.passwords import hash_password, verify_password
from dsdbd.errors import Overloaded
from dsdbd.limits import MAX_CACHED_PASSWORD_CHECKS
from dsdbd.system.process.control_group import cpu_count

if TYPE_CHECKING:
    from dsdbd.auth.credentials import UserPassword
    from dsdbd.auth.login_queue import Sender

_THREADS = max(1, min(2, cpu_count() // 2))
"""The number of password hashing threads, which is limited so that password guessing cannot occupy every core.

Each hash deliberately costs 50 ms of CPU time and 16 MB of memory.
"""
_MAX_WAIT_S = 30.0
"""The maximum wait for a password check. Clients have usually timed out by then."""
_MAX_PASSWORD_CHARS = 8_192
"""The maximum length of a password. Longer ones are rejected unhashed, because queuing them could exhaust memory."""
_QUEUE_FULL_MESSAGE = "too many password checks are pending; retry in a moment"
_Key = tuple[str, str, bytes]


class _Login(NamedTuple):
    """A queued password check and the future for its result."""

    key: _Key
    credentials: UserPassword
    stored: str | None
    result: asyncio.Future[bool]


class PasswordCache:
    """Caches password check results under a keyed digest of the password. Must be used on one event loop."""

    def __init__(self, on_checked: Callable[[str, str, bool], None] = lambda *_: None) -> None:
        """``on_checked`` receives the arguments for ``record`` after each check."""
        self._on_checked = on_checked
        self._key = os.urandom(32)
        # Successes and failures are cached separately, so that guesses never evict correct passwords.
        self._results: dict[bool, OrderedDict[_Key, None]] = {True: OrderedDict(), False: OrderedDict()}
        self._waiting: dict[_Key, asyncio.Future[bool]] = {}
        self._queue: LoginQueue[_Login] = LoginQueue()
        self._working = 0
        self._timer: asyncio.TimerHandle | None = None
        self._threads = ThreadPoolExecutor(_THREADS, thread_name_prefix="dsdb-login")

    def known(self, credentials: UserPassword, stored: str | None) -> bool | None:
        """Return the cached result of checking the password against the hash ``stored``, or None if not cached.

        ``stored`` is None if the user does not exist. It is part of the cache key, so changing a password invalidates
        the old results.
        """
        return self._known(self._key_of(credentials, stored))

    def _known(self, key: _Key) -> bool | None:
        for result, keys in self._results.items():
            if key in keys:
                keys.move_to_end(key)
                return result
        return None

    async def check(self, credentials: UserPassword, stored: str | None, address: str = "", queue: str = "") -> bool:
        """Return True if the password matches the hash ``stored``.

        The check takes the same time for an unknown user. Clients at different addresses are served round-robin. Raises
        Overloaded if this client has too many pending checks or the wait times out. After a timeout the check still
        runs, and a later request uses the cached result. ``queue`` replaces the user name for the backoff.
        """
        key = self._key_of(credentials, stored)
        known = self._known(key)
        if known is not None:
            return known
        if len(credentials.password) > _MAX_PASSWORD_CHARS:
            return False
        result = self._waiting.get(key)
        if result is None:
            result = asyncio.get_running_loop().create_future()
            # Unknown user names are probably guesses, so they are all queued as if they came from a single network.
            network = "" if stored is None else network_of(address)
            if not self._queue.add((network, queue or credentials.name), _Login(key, credentials, stored, result)):
                raise Overloaded(_QUEUE_FULL_MESSAGE)
            self._waiting[key] = result
            self._work()
        try:
            # Several requests may wait for this result, so cancelling one request must not cancel the check.
            return await asyncio.wait_for(asyncio.shield(result), _MAX_WAIT_S)
        except TimeoutError:
            raise Overloaded(_QUEUE_FULL_MESSAGE) from None

    async def record(self, network: str, name: str, is_correct: bool) -> None:
        """Apply another process's check to the backoff, so that more processes do not allow more guesses."""
        self._queue.record((network, name), correct=is_correct, now_s=asyncio.get_running_loop().time())

    def _work(self) -> None:
        """Start the next password checks, one per thread. If all senders are backing off, schedule a retry."""
        loop = asyncio.get_running_loop()
        while self._working < _THREADS:
            found = self._queue.take(loop.time())
            if found is None:
                self._work_later(loop)
                return
            sender, login = found
            self._working += 1
            work = loop.run_in_executor(self._threads, _verify, login.credentials.password, login.stored)
            work.add_done_callback(functools.partial(self._done, sender, login))

    def _work_later(self, loop: asyncio.AbstractEventLoop) -> None:
        if self._timer is not None:
            self._timer.cancel()
        ready_s = self._queue.ready_s()
        self._timer = None if ready_s is None else loop.call_at(ready_s, self._work)

    def _done(self, sender: Sender, login: _Login, work: asyncio.Future[bool]) -> None:
        self._working -= 1
        del self._waiting[login.key]
        error = work.exception()
        if error is not None:
            login.result.set_exception(error)
            # Mark the exception as retrieved, because no request awaits it if the request was cancelled.
            login.result.exception()
        else:
            login.result.set_result(work.result())
            self._queue.record(sender, correct=work.result(), now_s=asyncio.get_running_loop().time())
            self._on_checked(*sender, work.result())
            keys = self._results[work.result()]
            keys[login.key] = None
            while len(keys) > MAX_CACHED_PASSWORD_CHECKS:
                keys.popitem(last=False)
        self._work()

    def _key_of(self, credentials: UserPassword, stored: str | None) -> _Key:
        digest = hmac.digest(self._key, credentials.password.encode(errors="surrogatepass"), hashlib.sha256)
        return credentials.name, stored or "", digest


def _verify(password: str, stored: str | None) -> bool:
    if stored is None:
        verify_password(password, _unknown_user_hash())
        return False
    return verify_password(password, stored)


@functools.cache
def _unknown_user_hash() -> str:
    return hash_password(os.urandom(16).hex())
