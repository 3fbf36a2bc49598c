"""Concurrent changes of a node's identity all reach its file."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.cluster.disks.file_formats import use_new_formats
from dsdbd.meta.identity import FORMAT, load_identity
from dsdbd.meta.state import FEATURE_LEVEL
from tests.helpers.lone_node import lone_node, state_of

if TYPE_CHECKING:
    from pathlib import Path


def test_concurrent_identity_changes_are_all_stored(tmp_path: Path) -> None:
    async def run() -> None:
        node = lone_node(tmp_path, replace(state_of(), feature_level=FEATURE_LEVEL))
        node.config.meta.dir.mkdir(parents=True, exist_ok=True)
        change = node.update_identity
        for number in range(20):
            await change(format=1, follows=True)
            await asyncio.gather(use_new_formats(node), change(follows=False), change(meta_id=number))
            stored = load_identity(node.config.meta.dir)
            assert stored == node.identity
            assert (stored.format, stored.follows, stored.meta_id) == (FORMAT, False, number)

    asyncio.run(run())
