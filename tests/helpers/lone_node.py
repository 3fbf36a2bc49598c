"""A data node inside the test process: real services, no HTTP listener."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from dsdbd.cluster.disks.marks import DiskMarks
from dsdbd.cluster.join_progress import JoinProgress
from dsdbd.cluster.local_node import Addresses, LocalNode
from dsdbd.cluster.rpc.client import PeerClient
from dsdbd.config import load_config
from dsdbd.coordinator.services import Services
from dsdbd.meta.identity import Identity, Phase
from dsdbd.meta.metadata import Metadata
from dsdbd.meta.state import Database, DataNode, MetaState, RetentionPolicy, Shard, ShardGroup
from dsdbd.node import create_services
from dsdbd.storage import Store
from dsdbd.system.clock import SystemClock
from dsdbd.system.disk.free_space import Disks
from dsdbd.system.tls.link_security import LinkSecurity

CLUSTER, UUID = "c" * 32, "1" * 32
END_NS = 10_000
"""The end time of the only shard group."""


def state_of(*shards: Shard, index: int = 1, data_nodes: tuple[DataNode, ...] = ()) -> MetaState:
    """Build metadata with these shards in ``d.p``, and with ``data_nodes`` in addition to data node 1."""
    group = ShardGroup(1, 0, END_NS, shards)
    policy = RetentionPolicy("p", 0, END_NS, 3, (group,))
    return MetaState(
        CLUSTER,
        index,
        data_nodes=(DataNode(1, UUID, "127.0.0.1:1", "127.0.0.1:2"), *data_nodes),
        databases={"d": Database("d", "p", {"p": policy})},
    )


def lone_node(directory: Path, state: MetaState, **handoff: Any) -> LocalNode:
    """Create data node 1 without services. Needs a running event loop.

    ``handoff`` overrides hinted handoff settings.
    """
    config = load_config(None, {}, base=str(directory))
    config = replace(config, hinted_handoff=replace(config.hinted_handoff, **handoff))
    clock = SystemClock()
    metadata = Metadata(clock)
    metadata.state = state
    return LocalNode(
        config=config,
        clock=clock,
        uuid=UUID,
        addresses=Addresses("127.0.0.1:2", "", "127.0.0.1:1"),
        join=(),
        peers=PeerClient(LinkSecurity(b"s" * 32), lambda: (CLUSTER, UUID)),
        metadata=metadata,
        disks=Disks({}, 0),
        progress=JoinProgress(),
        fatal=asyncio.get_running_loop().create_future(),
        identity=Identity(UUID, CLUSTER, "127.0.0.1:2", Phase.MEMBER, data_id=1),
    )


def services_of(node: LocalNode, store: Store | None = None) -> Services:
    """Create the node's services as the daemon does, with an open store."""
    services = create_services(node, DiskMarks(node.config, frozenset()))
    services.storage.opened = store
    return services
