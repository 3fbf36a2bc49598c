"""What a node knows before any of its services exists: configuration, clock, names, metadata, client for peers."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

import msgspec

from dsdbd.cluster.health import HealthRegistry
from dsdbd.cluster.rpc.refused_peers import RefusedPeers
from dsdbd.cluster.shard_map import ShardMap
from dsdbd.cluster.statistics import Statistics
from dsdbd.meta.identity import Phase, save_identity
from dsdbd.meta.state import lookups
from dsdbd.system.loop_lag import LoopLag
from dsdbd.system.memory_budget import MemoryBudget

if TYPE_CHECKING:
    from dsdbd.cluster.join_progress import JoinProgress
    from dsdbd.cluster.rpc.client import PeerClient
    from dsdbd.config import Config
    from dsdbd.errors import DSDBError
    from dsdbd.meta.identity import Identity
    from dsdbd.meta.metadata import Metadata
    from dsdbd.system.clock import SystemClock
    from dsdbd.system.free_space import Disks


class Addresses(msgspec.Struct, frozen=True):
    """The addresses at which other nodes reach this one, each ``host:port``; empty for a service it does not run.

    ``http`` is that of the API, ``data_http`` the same on a node that stores points.
    """

    tcp: str
    meta_http: str
    data_http: str
    http: str = ""


class LocalNode(msgspec.Struct, dict=True):
    """One daemon. ``identity`` is None until the node has founded or chosen a cluster.

    ``config`` is replaced when the daemon reads its configuration again: code that uses a setting marked
    ``RELOADED`` reads it from here each time.

    ``fatal`` resolves with the error that ends the daemon, or with None when it is asked to stop. ``warnings``: what is
    wrong with the configuration, until the node is started with a better one.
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
    refused_peers: RefusedPeers = msgspec.field(default_factory=lambda: RefusedPeers(time.monotonic))
    statistics: Statistics = msgspec.field(default_factory=Statistics)
    health: HealthRegistry = msgspec.field(default_factory=HealthRegistry)
    loop_lag: LoopLag = msgspec.field(default_factory=LoopLag)

    def __post_init__(self) -> None:
        """Note the start of the process, derive the memory budget, and index the shards."""
        self.started_ns = self.clock.now_ns()
        self._started_s = time.monotonic()
        self._saving_identity = asyncio.Lock()
        self.memory = MemoryBudget(self.config.data.max_memory_bytes)
        self.health.register_warnings("memory", self.memory.problems)
        self.shards = ShardMap(self.metadata, lambda: self.data_id)
        self.metadata.on_change(lambda state: self.peers.security.follow(state.feature_level))

    @property
    def uptime_s(self) -> float:
        """Seconds since the start, by a monotonic clock."""
        return time.monotonic() - self._started_s

    @property
    def cluster_id(self) -> str:
        """The cluster this node belongs to or is joining; empty before that."""
        return "" if self.identity is None else self.identity.cluster_id

    @property
    def is_member(self) -> bool:
        """Whether the node has its final identity."""
        return self.identity is not None and self.identity.phase is Phase.MEMBER

    @property
    def may_found(self) -> bool:
        """Whether the node may found a cluster: it has a vote, and no cluster file names another one for it."""
        file = self.config.cluster_file
        return bool(self.addresses.meta_http) and (file is None or file.may_found)

    @property
    def data_id(self) -> int | None:
        """The node's number as an owner of shards; None without the data role."""
        return None if self.identity is None else self.identity.data_id

    @property
    def members(self) -> set[str]:
        """Uuids of all nodes of the cluster, this one included.

        As ``metadata`` names them: a node that has just started needs a barrier before it.
        """
        return {self.uuid, *(one.uuid for one in self.metadata.state.nodes)}

    def paused_nodes(self) -> dict[int, str]:
        """Return the node-to-node address of every node that is paused for maintenance, by each of its IDs."""
        return {one.id: one.tcp_addr for one in lookups.paused_nodes(self.metadata.state, self.clock.now_ns())}

    async def update_identity(self, **changes: object) -> None:
        """Change ``identity`` immediately, then store it. Raises OSError."""
        assert self.identity is not None
        self.identity = msgspec.structs.replace(self.identity, **changes)
        await self.save_identity()

    async def save_identity(self, **changes: object) -> None:
        """Store the current ``identity``; ``changes`` apply only to the file. Raises OSError.

        Concurrent calls take turns, and each reads the identity in its turn, so the newest state is stored last.
        """
        async with self._saving_identity:
            assert self.identity is not None
            stored = msgspec.structs.replace(self.identity, **changes)
            await asyncio.to_thread(save_identity, self.config.meta.dir, stored)

    def fail(self, error: DSDBError) -> None:
        """End the daemon with this error; the first one counts. Call it on the event loop."""
        if not self.fatal.done():
            self.fatal.set_result(error)
