"""Shares a limited resource first among users, and then among the databases of each user."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

from dsdbd.system.process.query_job import Tenant

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterator


class Holdings:
    """Counts the units of a resource that each tenant holds."""

    def __init__(self) -> None:
        self.total = 0
        self._users: dict[str, dict[str, int]] = {}

    def add(self, tenant: Tenant, count: int) -> None:
        """Change the number of units that a tenant holds."""
        user, database = tenant
        self.total += count
        databases = self._users.setdefault(user, {})
        databases[database] = held = databases.get(database, 0) + count
        if not held:
            del databases[database]
            if not databases:
                del self._users[user]

    def of(self, tenant: Tenant) -> tuple[int, int]:
        """Return the number of units that a tenant's user holds, and the number that the tenant holds."""
        databases = self._users.get(tenant.user, {})
        return sum(databases.values()), databases.get(tenant.database, 0)

    def admits(self, tenant: Tenant, limit: int, spare: int) -> bool:
        """Return True if a tenant may take another unit.

        Anyone can take all units up to ``limit``, and they cannot be taken back. A tenant whose share is held by
        another therefore gets ``spare`` units beyond the limit. Half of these are reserved for other users.
        """
        if self.total < limit:
            return True
        if self.total >= limit + spare:
            return False
        by_user, by_tenant = self.of(tenant)
        if _is_owed(by_user, [sum(one.values()) for one in self._users.values()], limit):
            return True
        if not tenant.database or self.total >= limit + spare / 2:
            return False
        return _is_owed(by_tenant, self._users.get(tenant.user, {}).values(), min(by_user, limit))


def _is_owed(held: int, holdings: Collection[int], limit: int) -> bool:
    return held + 1 < max(holdings, default=0) and held * len(holdings) < limit


class FairQueue:
    """The waiting requests of all tenants. Must be used on the event loop."""

    def __init__(self) -> None:
        self._users: dict[str, dict[str, dict[asyncio.Future[None], float]]] = {}
        self._tenants: dict[asyncio.Future[None], Tenant] = {}

    def __bool__(self) -> bool:
        return bool(self._users)

    def add(self, tenant: Tenant, since_s: float | None = None) -> asyncio.Future[None]:
        """Return a future that ``serve`` will complete. Cancelling it leaves the queue.

        Among the tenant's requests, it counts as waiting since the monotonic time ``since_s``, if that is given.
        """
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        turns = self._users.setdefault(tenant.user, {}).setdefault(tenant.database, {})
        turns[turn] = time.monotonic() if since_s is None else since_s
        turn.add_done_callback(self._remove)
        self._tenants[turn] = tenant
        return turn

    def tenants(self) -> Iterator[Tenant]:
        """Yield the waiting tenants, starting with the one whose turn is next."""
        return (Tenant(user, database) for user, databases in self._users.items() for database in databases)

    def serve(self, tenant: Tenant) -> bool:
        """Complete a tenant's oldest request, and move the tenant to the end. Return False if it was cancelled."""
        self._users[tenant.user] = databases = self._users.pop(tenant.user)
        databases[tenant.database] = turns = databases.pop(tenant.database)
        self._remove(turn := min(turns, key=turns.__getitem__))
        if turn.cancelled():
            return False
        turn.remove_done_callback(self._remove)
        turn.set_result(None)
        return True

    def _remove(self, turn: asyncio.Future[None]) -> None:
        if (tenant := self._tenants.pop(turn, None)) is not None:
            databases = self._users[tenant.user]
            turns = databases[tenant.database]
            del turns[turn]
            if not turns:
                del databases[tenant.database]
            if not databases:
                del self._users[tenant.user]


class FairSlots:
    """A semaphore that serves the tenant with the fewest slots first. Must be used on the event loop.

    See ``Holdings.admits`` for ``spare``. With ``is_generous``, any tenant without a slot can take a spare one.
    """

    def __init__(self, count: int, spare: int = 0, *, is_generous: bool = False) -> None:
        self.count = count
        self.spare = spare
        self._is_generous = is_generous
        self.held = Holdings()
        self.is_capped: Callable[[Tenant, int], bool] = lambda _tenant, _held: False
        """Whether a tenant that holds this many slots has to wait although others are free. Must be False for 0."""
        self._queue = FairQueue()

    @property
    def has_waiting(self) -> bool:
        """Whether any request is waiting for a slot."""
        return bool(self._queue)

    def try_acquire(self, tenant: Tenant) -> bool:
        """Take a slot and return True, unless the tenant would have to wait."""
        if is_admitted := self._admits(tenant) and self._is_below_cap(tenant):
            self.held.add(tenant, 1)
        return is_admitted

    async def acquire(
        self,
        tenant: Tenant,
        guard: Callable[[asyncio.Future[None]], Awaitable[None]] = lambda turn: turn,
        since_s: float | None = None,
    ) -> None:
        """Wait for a slot. ``guard`` wraps the wait, and may cancel it. See ``FairQueue.add`` for ``since_s``."""
        if self.try_acquire(tenant):
            return
        turn = self._queue.add(tenant, since_s)
        try:
            await guard(turn)
        except BaseException:
            if not turn.cancel() and not turn.cancelled():
                self.release(tenant)  # the wait was cancelled just as the slot was granted
            raise

    def release(self, tenant: Tenant) -> None:
        """Return a tenant's slot, and pass it on."""
        self.held.add(tenant, -1)
        while self._queue and (tenants := list(filter(self._is_below_cap, self._queue.tenants()))):
            first = min(tenants, key=lambda one: self.held.of(one)[0])
            first = min((one for one in tenants if one.user == first.user), key=self.held.of)
            if not self._admits(first):
                return
            if self._queue.serve(first):
                self.held.add(first, 1)

    def _is_below_cap(self, tenant: Tenant) -> bool:
        return not self.held.total or not self.is_capped(tenant, self.held.of(tenant)[1])

    def _admits(self, tenant: Tenant) -> bool:
        if self._is_generous and not self.held.of(tenant)[1]:
            return self.held.total < self.count + self.spare
        return self.held.admits(tenant, self.count, self.spare)
