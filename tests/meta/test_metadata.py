"""After proposing a change, a node continues only when its local metadata includes the change."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from dsdbd.errors import MetaRejected, OutcomeUnknown
from dsdbd.meta import metadata as store
from dsdbd.meta.apply.command import apply
from dsdbd.meta.commands import CreateDatabase, CreateRetentionPolicy, InitCluster
from dsdbd.meta.metadata import Metadata
from dsdbd.meta.state import MetaState
from dsdbd.system.clock import SystemClock


class Elsewhere:
    """Fake meta nodes for a non-voter. They commit immediately, but publish the state only on ``tell``."""

    def __init__(self, metadata: Metadata) -> None:
        self.state = MetaState()
        self._metadata = metadata

    async def propose(self, envelope: bytes, timeout_s: float) -> bytes:
        self.state, result = apply(self.state, self.state.index + 1, envelope)
        return result

    async def barrier(self, timeout_s: float) -> int:
        return self.state.index

    def leader(self) -> str:
        return "a:1"

    async def stop(self) -> None:
        pass

    def tell(self) -> None:
        self._metadata.publish(self.state)


def with_metadata(act: Callable[[Metadata, Elsewhere], Awaitable[None]]) -> None:
    async def all_of_it() -> None:
        metadata = Metadata(SystemClock())
        metadata.backend = elsewhere = Elsewhere(metadata)
        first = asyncio.create_task(metadata.propose(InitCluster("c" * 32)))
        while not elsewhere.state.index:
            await asyncio.sleep(0)
        elsewhere.tell()
        async with asyncio.timeout(30):
            await first
            await act(metadata, elsewhere)

    asyncio.run(all_of_it())


def test_a_committed_change_that_is_not_applied_here_has_an_unknown_outcome(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(store, "_CATCH_UP_S", 0.1)

    async def act(metadata: Metadata, elsewhere: Elsewhere) -> None:
        with pytest.raises(OutcomeUnknown, match="this node has not applied it yet"):
            await metadata.propose(CreateDatabase("d"), timeout_s=0.1)
        assert "d" in elsewhere.state.databases
        assert "d" not in metadata.state.databases

    with_metadata(act)


def test_successful_change_is_applied_locally() -> None:
    async def act(metadata: Metadata, elsewhere: Elsewhere) -> None:
        # The commit timeout has expired by then.
        asyncio.get_running_loop().call_later(0.2, elsewhere.tell)
        await metadata.propose(CreateDatabase("d"), timeout_s=0.05)
        assert "d" in metadata.state.databases

    with_metadata(act)


def test_rejection_is_raised_even_if_node_is_behind(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store, "_CATCH_UP_S", 0.1)

    async def act(metadata: Metadata, _: Elsewhere) -> None:
        with pytest.raises(MetaRejected):
            await metadata.propose(CreateRetentionPolicy("unknown", "p", 0, 1, 0), timeout_s=0.1)

    with_metadata(act)


def test_a_stopping_node_does_not_wait_for_changes() -> None:
    async def act(metadata: Metadata, _: Elsewhere) -> None:
        asyncio.get_running_loop().call_later(0.1, metadata.stop_waiting)
        with pytest.raises(OutcomeUnknown):
            await metadata.propose(CreateDatabase("d"))

    with_metadata(act)
