"""A node never becomes a voter under its previous address."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from dsdbd.cluster.membership.voters import Voters
from dsdbd.errors import Unavailable
from tests.helpers.lone_node import lone_node, state_of

if TYPE_CHECKING:
    from pathlib import Path


def test_previous_address_cannot_become_voter(tmp_path: Path) -> None:
    async def run() -> None:
        node = lone_node(tmp_path, state_of())
        node.peers.follow("b:1", "b:2")
        with pytest.raises(Unavailable, match="the node has moved to b:2"):
            await Voters(node).promote("b:1")

    asyncio.run(run())
