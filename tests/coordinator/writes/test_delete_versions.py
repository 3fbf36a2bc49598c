"""A delete has a higher version than all writes that other nodes acknowledged before it started."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec
import pytest

from dsdbd.cluster.membership.detection.heartbeat import ProbeResponse
from dsdbd.cluster.rpc.channel import PeerUnreachable
from dsdbd.cluster.rpc.message_codec import decode_request
from dsdbd.coordinator.services import Services
from dsdbd.influxql import ast, parse
from dsdbd.meta.state import Shard
from dsdbd.replication.handoff.messages import DeleteRequest
from tests.coordinator.writes.test_moved_deletes import OTHERS, Committed
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.storage.storage_model import open_store

AHEAD_NS = 90 * 10**9


@dataclass
class Ahead:
    """Fake peers whose versions are far ahead of this node's clock. One peer may be unreachable."""

    version: int
    silent: int = 0
    told: list[int] = field(default_factory=list)

    async def call(self, address: str, _method: str, path: str, body: bytes = b"", **_: Any) -> bytes:
        number = next(one.id for one in OTHERS if one.tcp_addr == address)
        if number == self.silent and path == "/cluster/pulse":
            raise PeerUnreachable(f"{address} does not answer", sent=False)
        if path == "/cluster/pulse":
            return msgspec.json.encode(ProbeResponse(str(number) * 32, 1, serves=True, version=self.version))
        assert path == "/internal/delete"
        self.told.append(decode_request(body, DeleteRequest).version)
        return b""


async def delete(services: Services) -> None:
    (statement,) = parse("DELETE FROM /m/ WHERE s = 'a'")
    assert isinstance(statement, ast.Delete)
    await services.deleter.delete("d", statement, 1)


async def drop(services: Services) -> None:
    await services.deleter._delete_measurement("d", "m")


@pytest.mark.parametrize("silent", [0, 3])
@pytest.mark.parametrize("act", [delete, drop])
def test_new_node_deletes_points_acknowledged_by_peers(
    tmp_path: Path, act: Callable[[Services], Awaitable[None]], silent: int
) -> None:
    async def all_of_it() -> None:
        node = lone_node(tmp_path, state_of(Shard(7, (2, 3)), data_nodes=OTHERS))
        store = open_store(tmp_path)
        node.metadata.backend = Committed(node)  # type: ignore[assignment]
        others = Ahead(node.clock.now_ns() + AHEAD_NS, silent)
        node.peers.call = others.call  # type: ignore[method-assign, assignment]
        services = services_of(node, store)
        try:
            async with asyncio.timeout(60):
                await act(services)
            assert len(others.told) == 2
            assert min(others.told) > others.version
        finally:
            await services.versions.close()
            await node.peers.close()
            await asyncio.to_thread(store.close)

    asyncio.run(all_of_it())
