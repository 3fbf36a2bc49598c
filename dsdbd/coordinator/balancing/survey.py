"""Both sides of the request with which the leader learns the state of the nodes' disks and shards."""

from __future__ import annotations

import asyncio
import contextlib
import time
from typing import TYPE_CHECKING

import msgspec

from dsdbd.cluster.metadata_catch_up import reach_index
from dsdbd.cluster.rpc.message_codec import decode_request, decode_response, encode
from dsdbd.coordinator.balancing.later_rows import copy_later_rows, copy_obstacle
from dsdbd.errors import DSDBError, ShardUnavailable, Unavailable
from dsdbd.meta.placement.balancing import DiskRoom
from dsdbd.meta.placement.worth import MIN_RATE_SPAN_S, current_groups
from dsdbd.replication.transfer.file_server import tree_bytes
from dsdbd.storage.blocks.tombstone import encode_tombstones
from dsdbd.system.disk.free_space import reserve_of, space_of, warn_below
from dsdbd.version import VERSION

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.services import Services
    from dsdbd.meta.state import Node

PATH = "/internal/balancing"
_TIMEOUT_S = 10.0
"""The maximum silence of a node, which sends keep-alive bytes while it works."""
_DEADLINE_S = 300.0
_HEAD_COMPRESSION = 8
"""The assumed ratio of the size of rows in memory to their size on disk."""


class SurveyRequest(msgspec.Struct, frozen=True):
    """What a node does and reports in addition to its version, hints, disk space and write rates.

    Attributes:
        drains: Finish all writes that began before ``metadata_index``, and never again write with older metadata.
        measures: Report the sizes of all shards.
        flushes: First flush the shards of past groups, so that their sizes are exact.
        checked: The shards for which to report an obstacle to the early end of their group.
        copied: For each data node, the shards whose later rows it copies to their successors.
    """

    metadata_index: int
    drains: bool = False
    measures: bool = False
    flushes: bool = False
    checked: tuple[int, ...] = ()
    copied: dict[int, list[int]] = {}


class Survey(msgspec.Struct):
    """A node's response. ``obstacles`` has the reason for each checked or copied shard whose group cannot end.

    ``tombstones`` has the encoded tombstones of each copied shard for the time range of its successor.
    ``rates`` has the points per second of each current shard that has received writes.
    """

    version: str
    has_hints: bool
    disk: DiskRoom = DiskRoom(0, 0, 0)
    sizes: dict[int, int] = {}
    obstacles: dict[int, str] = {}
    tombstones: dict[int, bytes] = {}
    rates: dict[int, float] = {}


async def survey(node: LocalNode, members: Iterable[Node], request: SurveyRequest) -> dict[int, Survey]:
    """Return the response of every member by ID, asking a node with two roles once. Raises Unavailable."""

    async def ask(address: str) -> Survey:
        try:
            async with asyncio.timeout(_DEADLINE_S):
                body = await node.peers.call(address, "POST", PATH, encode(request), timeout_s=_TIMEOUT_S)
            return decode_response(body, Survey, address)
        except (DSDBError, TimeoutError) as error:
            raise Unavailable(f"{address} cannot report its shards: {str(error) or 'timeout'}") from error

    ids = {member.tcp_addr: member.id for member in members}
    return dict(zip(ids.values(), await asyncio.gather(*map(ask, ids)), strict=True))


async def serve_survey(services: Services, body: bytes) -> bytes:
    """Respond to a ``SurveyRequest``. Raises DSDBError."""
    request, node = decode_request(body, SurveyRequest), services.node
    await reach_index(node, request.metadata_index, _TIMEOUT_S / 2)
    found = Survey(VERSION, bool(services.handoff.queued()))
    try:
        if request.drains:
            await services.writer.metadata_floor.require_index(request.metadata_index)
            await services.schema_changes.fence.drain()
        elif node.data_id is not None:
            for shard_id in request.copied.get(node.data_id, ()):
                try:
                    found.tombstones[shard_id] = encode_tombstones(await copy_later_rows(services, shard_id))
                except DSDBError as error:
                    found.obstacles[shard_id] = error.message
            await asyncio.to_thread(_inspect, services, request, found)
    except OSError as error:
        raise ShardUnavailable(str(error)) from error
    return encode(found)


def _write_rates(services: Services) -> dict[int, float]:
    node, store = services.node, services.storage.require()
    now_ns, rates = node.clock.now_ns(), {}
    for _, _, group in current_groups(node.metadata.state, now_ns):
        for shard in (store.shard(one.id) for one in group.shards if node.data_id in one.owners):
            if shard is not None and shard.points:
                counted_s = min(node.uptime_s, time.monotonic() - shard.created_s, (now_ns - group.start_ns) / 1e9)
                rates[shard.shard_id] = shard.points / max(counted_s, MIN_RATE_SPAN_S)
    return rates


def _inspect(services: Services, request: SurveyRequest, found: Survey) -> None:
    node, store = services.node, services.storage.require()
    found.obstacles |= {one: reason for one in request.checked if (reason := copy_obstacle(services, one))}
    for shard in store.unflushed_shards() if request.flushes else ():
        place = node.shards.get(shard.shard_id)
        if place is not None and place.group.end_ns < node.clock.now_ns() and not node.fatal.done():
            with contextlib.suppress(OSError, DSDBError):  # The disk may be full.
                store.flush(shard.shard_id)
    found.rates = _write_rates(services)
    leaving_bytes = 0
    for shard in store.shards() if request.measures else ():
        size_bytes = tree_bytes(shard.directory)
        if shard.shard_id in node.shards.elsewhere():
            leaving_bytes += size_bytes
        else:
            found.sizes[shard.shard_id] = size_bytes + shard.head_bytes // _HEAD_COMPRESSION
    space = space_of(node.config.data.dir)
    reserve = reserve_of(space.total, node.config.data.reserve_bytes)
    found.disk = DiskRoom(space.free + leaving_bytes, space.capacity, warn_below(space.capacity, reserve))
