"""Formats the server's responses to `dsdb node acknowledge-loss` and `dsdb node set-aside`.

The first command clears a node's warning about lost points. The second sets aside the shards of a node that are not in
the recovered cluster metadata.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any


def _acknowledged(node: int, response: Mapping[str, Any]) -> str:
    return (
        f"the data loss on node {node} was acknowledged" if response["cleared"] else f"node {node} reports no data loss"
    )


def _set_aside(node: int, response: Mapping[str, Any]) -> str:
    if not response["shards"]:
        return f"node {node} has no shards that are missing from the metadata"
    shards, directory = ", ".join(map(str, response["shards"])), response["directory"]
    subject = f"shard {shards} was" if len(response["shards"]) == 1 else f"shards {shards} were"
    return f"{subject} set aside. To load the points, run on node {node}: sudo dsdb import {directory}"


LOSS_COMMANDS: Mapping[str, Callable[[int, Mapping[str, Any]], str]] = {
    "acknowledge-loss": _acknowledged,
    "set-aside": _set_aside,
}
