"""Formats the server's responses to `dsdb node acknowledge-loss` and `dsdb node set-aside`.

The first command clears a node's warning about lost points. The second quarantines the shards of a node that are not in
the recovered cluster metadata.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any


def _acknowledged(node: int, response: Mapping[str, Any]) -> str:
    return f"the loss on node {node} is acknowledged" if response["cleared"] else f"node {node} reports no loss"


def _set_aside(node: int, response: Mapping[str, Any]) -> str:
    if not response["shards"]:
        return f"node {node} has no unknown shards"
    shards, directory = ", ".join(map(str, response["shards"])), response["directory"]
    return f"shards {shards} were quarantined. To load them, run on node {node}: sudo dsdb import {directory}"


LOSS_COMMANDS: Mapping[str, Callable[[int, Mapping[str, Any]], str]] = {
    "acknowledge-loss": _acknowledged,
    "set-aside": _set_aside,
}
