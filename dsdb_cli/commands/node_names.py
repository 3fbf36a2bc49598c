"""Resolves the node names that `dsdb node` accepts in place of node IDs."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from dsdb_cli.errors import ShellError
from dsdb_cli.server.cluster_status import process_number
from dsdb_cli.server.endpoint import split_address


def resolve_node(name: str, nodes: Sequence[Mapping[str, Any]]) -> int:
    """Return the ID of the only node with the given name. Raises ShellError, which lists the candidates.

    A name is a node's host name or its first label, optionally with the port. DNS is not consulted. The first
    process represents its host.
    """
    matches = [node for node in nodes if _has_name(node["tcp_addr"], name)]
    matches = [node for node in matches if process_number(node) == 1] or matches
    if len(matches) == 1:
        return _node_id(matches[0])
    problem = f'The node name "{name}" is ambiguous' if matches else f'No node is named "{name}"'
    candidates = "".join(f"\n  {_node_id(node)}  {node['tcp_addr']}  {node['state']}" for node in matches or nodes)
    raise ShellError(f"{problem}; nothing was changed. Use the ID or address of one of these nodes:{candidates}")


def _has_name(address: str, name: str) -> bool:
    try:
        wanted_host, wanted_port = split_address(name.lower())
    except ValueError:
        return False
    host, port = split_address(address.lower())
    label = host.partition(".")[0]
    is_label = wanted_host == label and not label.isdecimal()
    return wanted_port in (None, port) and (is_label or wanted_host.rstrip(".") == host.rstrip("."))


def _node_id(node: Mapping[str, Any]) -> int:
    return int(node.get("data_id") or node.get("meta_id") or node["query_id"])
