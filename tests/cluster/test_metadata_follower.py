"""A non-voter follows the metadata by long-polling a meta node."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from aiohttp import web

from dsdbd.cluster.metadata_follower import MetadataFollower
from dsdbd.cluster.rpc.client import PeerClient
from dsdbd.meta.metadata import Metadata
from dsdbd.meta.state import MetaState, encode_state
from dsdbd.meta.stored_metadata import CACHE_NAME, write_cache
from dsdbd.system.clock import SystemClock
from dsdbd.system.tls.link_security import LinkSecurity
from tests.live.daemons import free_port

if TYPE_CHECKING:
    from pathlib import Path

_STATE = MetaState("c", 7)


async def _answer(request: web.Request) -> web.Response:
    """Respond like a meta node whose metadata never changes."""
    if int(request.query["index"]) >= _STATE.index:
        await asyncio.Event().wait()
    return web.Response(body=b"leader:1\n" + encode_state(_STATE))


def test_follower_with_current_metadata_learns_leader_at_startup(tmp_path: Path) -> None:
    async def scenario() -> None:
        port = free_port()
        app = web.Application()
        app.router.add_get("/", _answer)
        runner = web.AppRunner(app, shutdown_timeout=0.1)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", port).start()
        metadata, peers = Metadata(SystemClock()), PeerClient(LinkSecurity(b"s" * 32), lambda: ("c", "node"))
        write_cache(tmp_path / CACHE_NAME, _STATE)
        follower = MetadataFollower(
            metadata=metadata,
            peers=peers,
            meta_dir=tmp_path,
            own_address="",
            first_nodes=(f"127.0.0.1:{port}",),
            on_fatal=lambda error: None,
        )
        await follower.start()
        async with asyncio.timeout(60):
            while not follower.leader():
                await asyncio.sleep(0.01)
        assert metadata.state == _STATE
        await follower.stop()
        await peers.close()
        await runner.cleanup()

    asyncio.run(scenario())
