"""Opens connections to peers and retries until they succeed; names are resolved at every attempt."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

import structlog

from dsdbd.errors import DSDBError
from dsdbd.meta.raft.library import monotonic_s
from dsdbd.meta.raft.log.membership import check_address
from dsdbd.meta.raft.transport.connection import Connections
from dsdbd.system.tls.dialing import Purpose, dial

if TYPE_CHECKING:
    from dsdbd.system.tls.link_security import LinkSecurity

log = structlog.get_logger("raft")

RETRY_S: Final = 0.5
"""The delay between attempts to connect to a peer, which bounds the time to reconnect after it returns."""
DIAL_TIMEOUT_S: Final = 1.5
"""The connection timeout.

The kernel retransmits a SYN only after one and three seconds, so starting a new connection attempt is faster.
"""
KEEP_ALIVE_S: Final = 1.0


class DialLoop:
    """Opens outgoing connections to other Raft nodes, on the Raft thread's event loop.

    ``locate`` maps a voter's address to its current address.
    """

    def __init__(
        self,
        connections: Connections,
        security: LinkSecurity,
        dead_after_s: float,
        locate: Callable[[str], str],
    ) -> None:
        self._connections = connections
        self._security = security
        self._locate = locate
        self._dead_after_s = dead_after_s
        self._attempts: dict[str, asyncio.Task[None]] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._reported: dict[str, str] = {}

    def start(self) -> None:
        """Start connecting to Raft peers, or connect to newly added peers immediately if already started."""
        if self._timer is not None:
            self._timer.cancel()
        self._turn()

    def resume(self) -> None:
        """Start the loop if it has paused because there were no peers."""
        if self._timer is None:
            self._turn()

    def _turn(self) -> None:
        loop = asyncio.get_running_loop()
        connections = self._connections
        connections.keep_alive(monotonic_s(), KEEP_ALIVE_S, self._dead_after_s)
        wanted = connections.transport.wanted()
        has_peers = wanted or connections.open or connections.transport.nodes
        self._timer = loop.call_later(RETRY_S, self._turn) if has_peers else None
        own = self._locate(self._connections.identity().address)
        for address in wanted:
            # Until this node has caught up, its list of voters can contain its previous address.
            if address not in self._attempts and self._locate(address) != own:
                self._attempts[address] = loop.create_task(self._dial(address))

    async def _dial(self, address: str) -> None:
        try:
            async with asyncio.timeout(DIAL_TIMEOUT_S):
                host, port = check_address(self._locate(address))
                make = self._connections.dial
                await dial(host, port, lambda _: make(address), Purpose.RAFT, self._security, DIAL_TIMEOUT_S)
            self._reported.pop(address, None)
        except (OSError, ValueError, DSDBError) as error:
            reason = str(error) or type(error).__name__
            if self._reported.get(address) != reason:
                self._reported[address] = reason
                log.info("meta node unreachable", address=address, reason=reason)
        finally:
            # Wait for the handshake to finish; without this delay the peer would be dialed again.
            asyncio.get_running_loop().call_later(RETRY_S, self._attempts.pop, address, None)

    async def stop(self) -> None:
        """Stop dialing."""
        if self._timer is not None:
            self._timer.cancel()
        attempts = list(self._attempts.values())
        for attempt in attempts:
            attempt.cancel()
        await asyncio.gather(*attempts, return_exceptions=True)
