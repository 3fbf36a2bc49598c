"""Vote offers that arrive while a node starts or joins."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.cluster.disks.marks import DiskMarks
from dsdbd.cluster.own_vote import OwnVote
from dsdbd.meta.identity import Phase, load_identity
from tests.helpers.lone_node import lone_node, state_of
from tests.live.daemons import free_port

if TYPE_CHECKING:
    from pathlib import Path

    from dsdbd.meta.raft import RaftNode


class Listener:
    def __init__(self) -> None:
        self.opened: list[RaftNode] = []

    def open_raft(self, raft: RaftNode) -> None:
        self.opened.append(raft)

    def close_raft(self) -> None:
        pass


def test_an_offer_during_a_join_keeps_the_only_raft_instance(tmp_path: Path) -> None:
    async def run() -> None:
        node, listener = lone_node(tmp_path, state_of()), Listener()
        voters = (f"127.0.0.1:{free_port()}",)
        node.identity = replace(node.identity, phase=Phase.JOINING, meta_id=2, voters=voters)
        node.config.meta.dir.mkdir(parents=True, exist_ok=True)
        own_vote = OwnVote(node, DiskMarks(node.config, frozenset()))
        try:
            await asyncio.gather(own_vote.start(listener), own_vote.take(voters, 0))
            assert listener.opened == [node.metadata.raft]

            # The join response was created before the offer, and states that the node is not a voter.
            node.identity = replace(node.identity, phase=Phase.MEMBER, follows=True)
            await own_vote.give_up(voters, may_return=True)
            assert listener.opened == [node.metadata.raft]
            assert not load_identity(node.config.meta.dir).follows
        finally:
            await node.metadata.backend.stop()
            for raft in listener.opened:
                await raft.stop()

    asyncio.run(run())
