"""The node state that exists before any service starts: configuration, clock, addresses, metadata, RPC client."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING, Any, TypeVar

import msgspec

from dsdbd.cluster.event_history import EventHistory
from dsdbd.cluster.health import HealthRegistry
from dsdbd.cluster.load.query_scheduler import QueryScheduler
from dsdbd.cluster.rpc.message_codec import decode_response, encode
from dsdbd.cluster.rpc.rejected_peers import RefusedPeers
from dsdbd.cluster.shard_map import ShardMap
from dsdbd.cluster.siblings import Siblings
from dsdbd.cluster.statistics import Statistics
from dsdbd.meta.identity import Phase, save_identity
from dsdbd.meta.state import lookups
from dsdbd.system.memory.memory_budget import MemoryBudget
from dsdbd.system.process.control_group import cpu_count
from dsdbd.system.process.dormancy import Dormancy
from dsdbd.system.process.loop_lag import LoopLag

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from dsdbd.cluster.join_progress import JoinProgress
    from dsdbd.cluster.rpc.client import PeerClient
    from dsdbd.config import Config
    from dsdbd.errors import DSDBError
    from dsdbd.meta.identity import Identity
    from dsdbd.meta.metadata import Metadata
    from dsdbd.system.clock import SystemClock
    from dsdbd.system.disk.free_space import Disks

_Answer = TypeVar("_Answer")
_SOLITARY_PERIOD_S, _IDLE_PERIOD_S = 60.0, 10.0


class Addresses(msgspec.Struct, frozen=True):
    """The advertised ``host:port`` addresses of this node; an address is empty if the service is disabled.

    ``http`` is the address of the HTTP API. ``data_http`` equals ``http`` on a data node.
    """

    tcp: str
    meta_http: str
    data_http: str
    http: str = ""


class LocalNode(msgspec.Struct, dict=True):
    """The shared state of one daemon. ``identity`` is None until the node has bootstrapped or chosen a cluster.

    ``config`` is replaced on reload, so code that uses a setting marked ``RELOADED`` must read it from here each time.

    ``fatal`` resolves with the error that stops the daemon, or with None on a requested shutdown. ``warnings`` lists
    configuration problems that persist until the node is restarted.
    """

    config: Config
    clock: SystemClock
    uuid: str
    addresses: Addresses
    join: tuple[str, ...]
    peers: PeerClient
    metadata: Metadata
    disks: Disks
    progress: JoinProgress
    fatal: asyncio.Future[DSDBError | None]
    identity: Identity | None = None
    warnings: tuple[str, ...] = ()
    creates_admin: bool = False
    """Whether this node may still have to create the first administrator from its variables."""
    applies_for_secret: bool = False
    """Whether this node has started as a new node that may obtain the cluster secret with only ``-join``."""
    has_generated_secret: bool = False
    """Whether this node has generated its secret, or the secret from which the cluster has renewed it."""
    awaited_peers: tuple[str, ...] = ()
    """The peers that are asked to confirm this node's changed address before the node acts as a member."""
    known_at: frozenset[str] = frozenset()
    """The addresses that peers had for this node at startup, which include that of an abandoned address change."""
    announced: dict[str, str] = msgspec.field(default_factory=dict)
    """The new addresses that peers have announced but not registered yet, by UUID."""
    pgsql_addresses: list[tuple[str, int]] = msgspec.field(default_factory=list)
    """The hosts and ports on which this node accepts PostgreSQL clients."""
    refused_peers: RefusedPeers = msgspec.field(default_factory=lambda: RefusedPeers(time.monotonic))
    statistics: Statistics = msgspec.field(default_factory=Statistics)
    health: HealthRegistry = msgspec.field(default_factory=HealthRegistry)
    loop_lag: LoopLag = msgspec.field(default_factory=LoopLag)

    def __post_init__(self) -> None:
        """Record the process start time, derive the memory budget, and index the shards."""
        self.started_ns = self.clock.now_ns()
        self._started_s = time.monotonic()
        self._saving_identity = asyncio.Lock()
        self.events = EventHistory(self.clock)
        self.memory = MemoryBudget(self.config.data.max_memory_bytes)
        self.health.register_warnings("memory", self.memory.problems)
        self.solitude = Dormancy(lambda: self.is_alone, _SOLITARY_PERIOD_S)
        """Paces the checks that depend only on peers and on the metadata."""
        self.idleness = Dormancy(lambda: self.is_alone, _IDLE_PERIOD_S)
        """Paces the checks that also depend on writes and queries."""
        self.metadata.on_change(lambda _: self.wake())
        self.scheduler = QueryScheduler(cpu_count(), lambda: len(self.metadata.state.data_nodes) > 1)
        self.scheduler.on_begin = self.idleness.wake
        self.query_turns = self.scheduler.turns
        self.siblings = Siblings(self.config.host_process.number, self.peers)
        self.shards = ShardMap(self.metadata, lambda: self.data_id)
        self.metadata.on_change(lambda state: self.peers.security.follow(state.feature_level))

    @property
    def uptime_s(self) -> float:
        """The seconds since startup, measured with a monotonic clock."""
        return time.monotonic() - self._started_s

    @property
    def cluster_id(self) -> str:
        """The ID of the cluster that this node belongs to or is joining, or "" if there is none yet."""
        return "" if self.identity is None else self.identity.cluster_id

    @property
    def is_member(self) -> bool:
        """Whether the node has finished bootstrapping or joining a cluster."""
        return self.identity is not None and self.identity.phase is Phase.MEMBER and not self.awaited_peers

    @property
    def is_alone(self) -> bool:
        """Whether this process is the cluster's only node and leads it. Thread-safe."""
        raft = self.metadata.raft
        is_only = all(one.uuid == self.uuid for one in self.metadata.state.nodes)
        return is_only and self.is_member and raft is not None and raft.leads_alone

    def wake(self) -> None:
        """Run all dormant checks now, because the metadata or the configuration has changed."""
        self.solitude.wake()
        self.idleness.wake()

    @property
    def may_found(self) -> bool:
        """Whether this node may bootstrap a cluster: it is a meta node, and the cluster file does not forbid it."""
        file = self.config.cluster_file
        return bool(self.addresses.meta_http) and (file is None or file.may_found)

    @property
    def data_id(self) -> int | None:
        """The data node ID of this node, or None if it does not have the data role."""
        return None if self.identity is None else self.identity.data_id

    @property
    def members(self) -> set[str]:
        """The UUIDs of all nodes in the cluster, including this node.

        The set comes from the local metadata, so a node that has just started needs a read barrier first.
        """
        return {self.uuid, *(one.uuid for one in self.metadata.state.nodes)}

    async def ask(
        self,
        owner: int,
        path: str,
        request: object,
        kind: type[_Answer],
        locally: Callable[[bytes], Awaitable[bytes]] | None = None,
        **options: Any,
    ) -> _Answer:
        """Return a data node's response to a message. ``locally`` serves it if that is this node. Raises DSDBError."""
        address, body = lookups.registered_node(self.metadata.state, owner).tcp_addr, encode(request)
        if locally is not None and owner == self.data_id:
            return decode_response(await locally(body), kind, address)
        return decode_response(await self.peers.call(address, "POST", path, body, **options), kind, address)

    def paused_nodes(self) -> dict[int, str]:
        """Return a mapping from node ID to node-to-node address for all nodes that are paused for maintenance."""
        return {one.id: one.tcp_addr for one in lookups.paused_nodes(self.metadata.state, self.clock.now_ns())}

    async def update_identity(self, **changes: object) -> None:
        """Change ``identity`` immediately, then store it. Raises OSError."""
        assert self.identity is not None
        self.identity = msgspec.structs.replace(self.identity, **changes)
        await self.save_identity()

    async def save_identity(self, **changes: object) -> None:
        """Write this node's identity to ``node.json``. Raises OSError.

        ``changes`` overrides fields in the file only, not in memory. Concurrent calls are serialized, and each reads
        the identity under the lock, so the newest state is stored last.
        """
        async with self._saving_identity:
            assert self.identity is not None
            stored = msgspec.structs.replace(self.identity, **changes)
            await asyncio.to_thread(save_identity, self.config.meta.dir, stored)

    def fail(self, error: DSDBError) -> None:
        """Stop the daemon with ``error``; only the first error is reported. Call this on the event loop."""
        if not self.fatal.done():
            self.fatal.set_result(error)
