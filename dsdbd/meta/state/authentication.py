"""Derives the cluster-wide authentication requirement from the configuration of every node.

This module performs no I/O.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.meta.state import Authentication

if TYPE_CHECKING:
    from dsdbd.meta.state import MetaState


def declared(state: MetaState, uuid: str, *, enabled: bool) -> Authentication:
    """Return the authentication state after a node has reported its ``[http] auth-enabled`` setting.

    Authentication becomes required once all nodes have it enabled, so the transition does not lock out any client. From
    then on it also applies to nodes that join or restart with a different configuration.
    """
    before, members = state.authentication, _members(state).keys()
    nodes, required = members & set(before.nodes), before.required
    if any(node.uuid == uuid and node.first_uuid for node in state.data_nodes):
        return before
    if enabled:
        nodes.add(uuid)
        required = required or nodes >= members
    elif uuid in nodes:
        nodes.remove(uuid)
        required = required and bool(nodes)
    return Authentication(required, tuple(sorted(nodes)))


def is_declared(state: MetaState, uuid: str, *, enabled: bool) -> bool:
    """Return True if the metadata already reflects the node's ``auth-enabled`` setting."""
    return declared(state, uuid, enabled=enabled) == state.authentication


def is_enabled(state: MetaState) -> bool:
    """Return True if authentication is enabled on at least one node."""
    return state.authentication.required or bool(state.authentication.nodes)


def problems(state: MetaState) -> list[str]:
    """Return a warning if the nodes have different authentication settings."""
    present, members = state.authentication, _members(state)
    off = [address for uuid, address in members.items() if uuid not in present.nodes]
    if not off or not is_enabled(state):
        return []
    named = ", ".join(off)
    if present.required:
        end = "on every node" if present.nodes else "again after a restart with true"
        text = (
            f"[http] auth-enabled is false on {named}, but authentication is enabled in this cluster, so clients "
            f"must also authenticate there. Set it to true there; to disable authentication, set it to false {end}"
        )
    else:
        text = (
            f"authentication is disabled on {named} but enabled on other nodes: any client that connects there "
            "can read and modify the whole cluster without a password. Set [http] auth-enabled = true there and "
            "restart the node"
        )
    return [text]


def _members(state: MetaState) -> dict[str, str]:
    """Return the address of every meta and data node, keyed by UUID. The first process represents its host."""
    voting = {node.uuid: node.tcp_addr for node in state.meta_nodes}
    return voting | {node.uuid: node.tcp_addr for node in state.data_nodes if not node.first_uuid}
