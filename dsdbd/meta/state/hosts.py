"""Groups nodes into hosts. A host is one service, whose processes (siblings) share a disk, a clock and their fate.

Each process is an ordinary data node, and the first one represents the host. No host owns two replicas of a shard. It
has a second copy only while the shard moves between siblings, and an incoming copy counts towards no quorum.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.meta.state.meta_state import DataNode, MetaState

LEVEL = 9
"""The feature level from which a host can have several processes."""
RETIRED = "processes lowered"
"""The removal reason of a surplus process that has handed over all its data."""


def count(nodes: Iterable[DataNode]) -> int:
    """Return the number of hosts on which the data nodes run."""
    return len({node.host for node in nodes})


def have_siblings(state: MetaState) -> bool:
    """Return True if any host has several processes."""
    return any(node.first_uuid for node in state.data_nodes)


def by_id(state: MetaState) -> dict[int, str]:
    """Return the host of each data node."""
    return {node.id: node.host for node in state.data_nodes}


def by_uuid(state: MetaState) -> dict[str, str]:
    """Return the host of each node, whatever its roles."""
    return {node.uuid: node.uuid for node in state.nodes} | {node.uuid: node.host for node in state.data_nodes}


def processes(state: MetaState, data_id: int | None) -> list[DataNode]:
    """Return all processes of a data node's host, starting with the first, or nothing for an unknown ID."""
    host = next((node.host for node in state.data_nodes if node.id == data_id), None)
    return [node for node in state.data_nodes if node.host == host]


def process_ids(state: MetaState, data_id: int | None) -> set[int]:
    """Return the IDs of a data node and its siblings."""
    return {node.id for node in processes(state, data_id)}


def other_addresses(state: MetaState, uuid: str) -> set[str]:
    """Return the node-to-node addresses of the nodes on all hosts except that of the node ``uuid``."""
    host_of = by_uuid(state)
    return {node.tcp_addr for node in state.nodes if host_of[node.uuid] != host_of.get(uuid)}


def labels(state: MetaState) -> dict[str, dict[str, int]]:
    """Return the ``host_id`` and ``process`` of each node by UUID. A host has the ID of its first process."""
    ids = {node.uuid: node.id for node in state.nodes}
    numbers = {node.uuid: node.process for node in state.data_nodes}
    return {uuid: {"host_id": ids[host], "process": numbers.get(uuid, 1)} for uuid, host in by_uuid(state).items()}
