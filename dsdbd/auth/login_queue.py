"""A fair queue for password checks, with exponential backoff after wrong passwords. Performs no I/O."""

from __future__ import annotations

import ipaddress
from collections import OrderedDict, deque
from typing import Generic, TypeVar

import msgspec

from dsdbd.cluster.load.backoff import Backoff
from dsdbd.limits import MAX_CACHED_PASSWORD_CHECKS, MAX_LOGINS_WAITING, MAX_PASSWORDS_WAITING

_Item = TypeVar("_Item")
Sender = tuple[str, str]
"""The source of a login attempt: the client's network (see ``network_of``) and the user name that it sent."""
_BACKOFF = Backoff(0.1, 5.0)
_RESET_S = 60.0
"""The time without a wrong password after which the login backoff is reset."""


class _Failures(msgspec.Struct):
    count: int = 0
    until_s: float = 0.0


class LoginQueue(msgspec.Struct, Generic[_Item]):
    """A queue of passwords that are waiting to be verified.

    Networks are served round-robin, as are user names within a network, so a brute-force attack does not delay other
    clients. Each wrong password doubles the delay for the next attempt with the same network and user name.
    """

    _networks: OrderedDict[str, OrderedDict[str, deque[_Item]]] = msgspec.field(default_factory=OrderedDict)
    _failures: OrderedDict[Sender, _Failures] = msgspec.field(default_factory=OrderedDict)
    _size: int = 0

    def add(self, sender: Sender, item: _Item) -> bool:
        """Queue a password check, or return False if its network or user name has too many pending checks.

        The number of pending passwords per user name is limited, because several different passwords suggest guessing.
        A client network may use at most half of the free slots, so a slot is always available for another network.
        """
        network, name = sender
        names = self._networks.get(network, OrderedDict())
        waiting = sum(map(len, names.values()))
        if len(names.get(name, ())) >= MAX_PASSWORDS_WAITING or waiting >= MAX_LOGINS_WAITING - self._size:
            return False
        self._networks.setdefault(network, names).setdefault(name, deque()).append(item)
        self._size += 1
        return True

    def take(self, now_s: float) -> tuple[Sender, _Item] | None:
        """Dequeue the next password check, or return None if no check is ready.

        A check is not ready while its sender is backing off after a wrong password.
        """
        for network, names in self._networks.items():
            for name, items in names.items():
                if self._pause_ends_s((network, name)) <= now_s:
                    item = items.popleft()
                    self._size -= 1
                    self._move_back(network, name)
                    return (network, name), item
        return None

    def ready_s(self) -> float | None:
        """Return the earliest time at which a queued password check may start, or None if the queue is empty."""
        senders = ((network, name) for network, names in self._networks.items() for name in names)
        return min(map(self._pause_ends_s, senders), default=None)

    def record(self, sender: Sender, *, correct: bool, now_s: float) -> None:
        """Record the result of a password check, and extend or reset the sender's backoff."""
        if correct:
            self._failures.pop(sender, None)
            return
        failures = self._failures.setdefault(sender, _Failures())
        self._failures.move_to_end(sender)
        if now_s > failures.until_s + _RESET_S:
            failures.count = 0
        failures.count += 1
        failures.until_s = now_s + _BACKOFF.pause_s(failures.count)
        while len(self._failures) > MAX_CACHED_PASSWORD_CHECKS:
            self._failures.popitem(last=False)

    def _pause_ends_s(self, sender: Sender) -> float:
        failures = self._failures.get(sender)
        return 0.0 if failures is None else failures.until_s

    def _move_back(self, network: str, name: str) -> None:
        """Move a client network and user name to the end of the round-robin order for password checks.

        They are removed instead if they have no pending checks left.
        """
        names = self._networks[network]
        names.move_to_end(name)
        if not names[name]:
            del names[name]
        self._networks.move_to_end(network)
        if not names:
            del self._networks[network]


def network_of(address: str) -> str:
    """Return the IPv4 address itself, or the /64 prefix of an IPv6 address, since one host can use a whole /64."""
    try:
        parsed = ipaddress.ip_address(address.partition("%")[0])
    except ValueError:
        return address
    if isinstance(parsed, ipaddress.IPv4Address):
        return address
    if parsed.ipv4_mapped is not None:
        return str(parsed.ipv4_mapped)
    return str(ipaddress.IPv6Network((parsed, 64), strict=False))
