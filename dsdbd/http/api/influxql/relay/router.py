"""Keeps the links to the other processes of the service, and chooses the process that answers a query."""

from __future__ import annotations

import asyncio
import re
from functools import partial
from typing import TYPE_CHECKING
from weakref import WeakSet

from dsdbd.http.api.influxql.relay.answering import Answer, AnsweringLink
from dsdbd.http.api.influxql.relay.asking import AskingLink
from dsdbd.http.api.influxql.relay.single_shard import newest_shard
from dsdbd.meta.state import lookups
from dsdbd.model.memo import LimitedDict, MemoLimit

if TYPE_CHECKING:
    import socket
    from collections.abc import Mapping

    from dsdbd.coordinator.services import Services
    from dsdbd.influxql import ast

_TIME_OF_DAY = re.compile(r"[0-9][0-9]{7}ms")
"""Matches the end of Grafana's timestamps, which rarely affects the choice of the shard."""
_FORGET_NS = 600 * 10**9
_ENTRY_BYTES = 300


class Router:
    """The relay of one process. Must be used on the event loop.

    Attributes:
        links: The link to each other process by its node-to-node address. It is empty without a supervisor.
    """

    def __init__(self, services: Services, answer: Answer) -> None:
        self.links: dict[str, AskingLink] = {}
        self._node = services.node
        self._health = services.reader.health
        self._answer = answer
        self._answering: WeakSet[AnsweringLink] = WeakSet()
        self._version = 0, 0
        self._shards: LimitedDict[tuple[str, ...], lookups.ShardPlace | None] = LimitedDict(MemoLimit(4 << 20))
        self._node.siblings.on_sockets = self._connect

    async def _connect(self, address: str, asking: socket.socket, answering: socket.socket) -> None:
        wrap = asyncio.get_running_loop().connect_accepted_socket
        self._answering.add((await wrap(partial(AnsweringLink, self._answer), answering))[1])
        self.links[address] = (await wrap(AskingLink, asking))[1]

    def link_for(self, statement: ast.Statement, form: Mapping[str, str]) -> AskingLink | None:
        """Return the link to the process that should answer a statement, or None if this process should."""
        node, state = self._node, self._node.metadata.state
        if node.config.cluster.max_concurrent_queries:
            return None  # All panels of a dashboard would compete for one process's share of the limit.
        now_ns = node.clock.now_ns()
        if (version := (state.index, now_ns // _FORGET_NS)) != self._version:
            self._version = version
            self._shards.clear()
        key = _TIME_OF_DAY.sub("", form["q"]), form.get("params", ""), form.get("db", ""), form.get("rp", "")
        if (place := self._shards.get(key)) is None and key not in self._shards:
            place = newest_shard(statement, state, now_ns, *key[2:])
            self._shards.put(key, place, _ENTRY_BYTES + sum(map(len, key)))
        if place is None or node.data_id in (owners := place.shard.owners) or not owners:
            return None
        peer = lookups.data_node(state, self._health.preferred_owners(place, owners)[0])
        link = self.links.get(peer.tcp_addr) if peer else None
        return link if link and link.is_usable else None

    async def stop(self, timeout_s: float) -> None:
        """Give the queries of other processes time to finish, and close the links."""
        if tasks := [task for link in self._answering for _, task in link.running.values()]:
            await asyncio.wait(tasks, timeout=timeout_s)
        for link in (*self._answering, *self.links.values()):
            link.transport.close()
