"""A delete that races with a shard transfer either reaches the final owner or is not acknowledged."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from dsdbd.cluster.local_node import LocalNode
from dsdbd.cluster.rpc.message_codec import decode_request
from dsdbd.errors import DSDBError, NotOwner, OutcomeUnknown, RequestError
from dsdbd.meta.metadata import ProposalFailed
from dsdbd.meta.state import DataNode, MetaState, Shard
from dsdbd.meta.state.meta_state import IncomingCopy
from dsdbd.replication.handoff.messages import DeleteRequest, encode_delete_hint
from dsdbd.storage import ShardKey
from dsdbd.storage.blocks.tombstone import Tombstone, encode_tombstones
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.storage.storage_model import open_store

KEY = ShardKey("d", "p", 7)
DELETED = Tombstone("m", None, 0, 9, 50)
OTHERS = tuple(DataNode(number, str(number) * 32, "127.0.0.1:1", f"127.0.0.{number}:1") for number in (2, 3))


def of(*shards: Shard, index: int = 1) -> MetaState:
    return state_of(*shards, index=index, data_nodes=OTHERS)


@dataclass
class Committed:
    """A fake metadata backend that publishes the next committed state at each read barrier."""

    node: LocalNode
    states: list[MetaState] = field(default_factory=list)
    has_leader: bool = True

    async def barrier(self, _timeout_s: float) -> int:
        if not self.has_leader:
            raise ProposalFailed("nobody leads", outcome_unknown=False)
        if self.states:
            self.node.metadata.publish(self.states.pop(0))
            await asyncio.sleep(0)
        return self.node.metadata.state.index


@dataclass
class Others:
    """Fake peers that record delete requests and respond with success or a configured error."""

    node: LocalNode
    errors: dict[int, Sequence[DSDBError | None]] = field(default_factory=dict)
    told: list[tuple[int, list[int]]] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.node.peers.call = self.call  # type: ignore[assignment]

    async def call(self, address: str, _method: str, path: str, body: bytes, **_: Any) -> bytes:
        assert path == "/internal/delete"
        number = next(one.id for one in OTHERS if one.tcp_addr == address)
        shards = [shard for shard, _ in decode_request(body, DeleteRequest).shards]
        if shards:
            turn = sum(one == number for one, _ in self.told)
            self.told.append((number, shards))
            answers = self.errors.get(number, ())
            error = answers[turn] if turn < len(answers) else None
            if error is not None:
                raise error
        return b""


def deleting(tmp_path: Path, before: MetaState, act: Callable[[Committed, Others], None]) -> Others:
    """Delete from shards 7 and 8 through a coordinator whose metadata is ``before``."""

    async def all_of_it() -> Others:
        node = lone_node(tmp_path, before)
        store = open_store(tmp_path)
        services = services_of(node, store)
        await services.handoff.open()
        committed, others = Committed(node), Others(node)
        node.metadata.backend = committed  # type: ignore[assignment]
        act(committed, others)
        try:
            async with asyncio.timeout(60):
                await services.deleter._delete_at_owners({7: [DELETED], 8: [DELETED]}, 50)
            assert services.handoff.queued_bytes(3) == 0
        finally:
            await services.handoff.close()
            await node.peers.close()
            await asyncio.to_thread(store.close)
        return others

    return asyncio.run(all_of_it())


def test_owner_added_during_delete_receives_it(tmp_path: Path) -> None:
    def act(committed: Committed, _: Others) -> None:
        committed.states = [of(Shard(7, (3,)), Shard(8, (2,)), index=2)]

    assert deleting(tmp_path, of(Shard(7, (2,)), Shard(8, (2,))), act).told == [(2, [7, 8]), (3, [7])]


def test_transfer_target_added_during_delete_receives_it(tmp_path: Path) -> None:
    def act(committed: Committed, _: Others) -> None:
        committed.states = [of(Shard(7, (2,), (IncomingCopy(3, 2),)), Shard(8, (2,)), index=2)]

    assert deleting(tmp_path, of(Shard(7, (2,)), Shard(8, (2,))), act).told == [(2, [7, 8]), (3, [7])]


def test_delete_is_retried_for_shards_that_node_still_owns(tmp_path: Path) -> None:
    def act(committed: Committed, others: Others) -> None:
        committed.states = [of(Shard(7, (3,)), Shard(8, (2,)), index=2)]
        others.errors = {2: [NotOwner("moved"), None]}

    told = deleting(tmp_path, of(Shard(7, (2,)), Shard(8, (2,))), act).told
    assert told[0] == (2, [7, 8])
    assert sorted(told[1:]) == [(2, [8]), (3, [7])]


def test_delete_is_sent_once_if_no_shard_moved(tmp_path: Path) -> None:
    def act(committed: Committed, _: Others) -> None:
        committed.states = [of(Shard(7, (2,)), Shard(8, (2, 1)), index=2)]

    assert deleting(tmp_path, of(Shard(7, (2,)), Shard(8, (2, 1))), act).told == [(2, [7, 8])]


def test_outcome_is_unknown_if_new_owner_does_not_confirm(tmp_path: Path) -> None:
    """The error must not claim that nothing was deleted: the previous owner applied the delete and propagates it."""

    def act(committed: Committed, others: Others) -> None:
        committed.states = [of(Shard(7, (3,)), Shard(8, (3,)), index=2)]
        others.errors = {3: [RequestError("no")]}

    with pytest.raises(OutcomeUnknown, match="deleted in 0 of 2 shards"):
        deleting(tmp_path, of(Shard(7, (2,)), Shard(8, (2,))), act)


def test_outcome_is_unknown_without_leader(tmp_path: Path) -> None:
    def act(committed: Committed, _: Others) -> None:
        committed.has_leader = False

    with pytest.raises(OutcomeUnknown, match="a newly added owner may have missed the delete"):
        deleting(tmp_path, of(Shard(7, (2,)), Shard(8, (2,))), act)


def test_outcome_is_unknown_if_shard_keeps_moving(tmp_path: Path) -> None:
    def act(committed: Committed, _: Others) -> None:
        committed.states = [of(Shard(7, (owner,)), Shard(8, (1,)), index=at) for at, owner in enumerate((3, 2, 3), 2)]

    with pytest.raises(OutcomeUnknown, match="data node 3: shards moved again before the delete could be delivered"):
        deleting(tmp_path, of(Shard(7, (2,)), Shard(8, (1,))), act)


def test_node_that_loses_ownership_during_delete_does_not_confirm(tmp_path: Path) -> None:
    async def all_of_it() -> None:
        node = lone_node(tmp_path, of(Shard(7, (1,))))
        store = open_store(tmp_path)
        delete_all = store.delete_all

        def delete_and_move(*args: Any) -> None:
            delete_all(*args)
            node.metadata.state = of(Shard(7, (2,)), index=2)

        store.delete_all = delete_and_move  # type: ignore[assignment,method-assign]
        body = encode_delete_hint(KEY, encode_tombstones([DELETED]), 1)
        try:
            with pytest.raises(NotOwner):
                await services_of(node, store).deleter.receive(body)
        finally:
            await node.peers.close()
            await asyncio.to_thread(store.close)

    asyncio.run(all_of_it())
