"""Chooses the file formats to write while other nodes may still run an earlier release."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.meta.identity import FORMAT, format_for

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode

log = structlog.get_logger("node")
_CHECK_EVERY_S = 1.0


async def use_new_formats(node: LocalNode) -> None:
    """Enable the new file formats once no node runs an earlier release.

    Afterwards, that release refuses to start with this node's directories.
    """
    assert node.identity is not None
    while node.identity.format < FORMAT:
        if (wanted := format_for(node.metadata.state.feature_level)) > node.identity.format:
            try:
                await node.save_identity(format=wanted)
                node.identity = msgspec.structs.replace(node.identity, format=wanted)
                continue
            except OSError as error:
                log.warning("node identity cannot be stored, files keep the first format", reason=str(error))
        await asyncio.sleep(_CHECK_EVERY_S)
