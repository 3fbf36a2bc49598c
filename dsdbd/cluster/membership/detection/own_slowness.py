"""Times the local disk, and gives up the Raft leadership while this node is slow.

The disk is timed only after a slow WAL append or while another node's disk is slow, so a healthy cluster makes no
additional syncs. The timing continues without client writes until the disk has recovered.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.membership.detection.peer_state import PROBE_PERIOD_S
from dsdbd.cluster.membership.detection.slowness import SLOW_SYNC_S, WINDOW_S, LatencyWindow
from dsdbd.meta.raft.api import NotCommitted

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.slow_peers import SlowPeers
    from dsdbd.storage import Store

log = structlog.get_logger("detector")
_PROBE_FILE = ".sync-probe"
_HAND_OVER_S = 5.0


async def time_disk(node: LocalNode, opened_store: Callable[[], Store | None], slowness: SlowPeers) -> None:
    """Keep ``slowness.sync`` up to date, until cancelled."""
    loop, path, window = asyncio.get_running_loop(), node.config.data.wal_dir / _PROBE_FILE, LatencyWindow()
    # In a shared pool, the wait for a thread would look like a slow disk.
    thread = ThreadPoolExecutor(1, thread_name_prefix="dsdb-sync-probe")
    try:
        while True:
            began_s, store = time.monotonic(), opened_store()
            if store is not None and (store.take_longest_append_s() >= SLOW_SYNC_S or slowness.knows_slow_sync()):
                pending = {loop.run_in_executor(thread, _sync_block, path)}
                while pending:  # A sync that hangs counts before it has finished.
                    _, pending = await asyncio.wait(pending, timeout=WINDOW_S)
                    window.record(began_s, time.monotonic(), node.loop_lag.recent_s())
                    slowness.sync = window.latency
            elif slowness.sync is not None:
                window, slowness.sync = LatencyWindow(), None
            if time.monotonic() - began_s < PROBE_PERIOD_S:
                await node.idleness.pause(PROBE_PERIOD_S)
    finally:
        thread.shutdown(wait=False)


def _sync_block(path: Path) -> None:
    """Write and sync a temporary file. Errors are ignored, because the WAL reports a full or broken disk."""
    with contextlib.suppress(OSError):
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT, 0o640)
        try:
            os.write(descriptor, b"\n")
            os.fdatasync(descriptor)
        finally:
            os.close(descriptor)
            path.unlink()


async def resign_while_slow(node: LocalNode, slowness: SlowPeers) -> None:
    """Hand over the Raft leadership when most peers have set this node aside, until cancelled.

    New shards, new fields, hint delivery and some quorum reads all wait for the leader.
    """
    while True:
        await slowness.set_aside_by_most.wait()
        raft = node.metadata.raft
        # Two voters need each other for every commit, whichever of them leads.
        if raft is not None and node.metadata.leader() == node.addresses.tcp and len(raft.status().voters) > 2:
            log.warning("this node is slow, handing over the leadership")
            with contextlib.suppress(NotCommitted):
                await raft.transfer_leadership(_HAND_OVER_S)
            await asyncio.sleep(_HAND_OVER_S)
        await asyncio.sleep(PROBE_PERIOD_S)
