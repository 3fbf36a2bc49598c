"""Node-to-node shard transfer endpoints: list and read a shard's files, report sizes, and accept late writes."""

from __future__ import annotations

import contextlib
from functools import partial
from typing import TYPE_CHECKING

from aiohttp import web

from dsdbd.cluster.load.rate_limiter import RateLimiter
from dsdbd.cluster.rpc.message_codec import decode_request, encode
from dsdbd.errors import RequestError, ShardUnavailable
from dsdbd.http.server.responses import json_response
from dsdbd.http.server.streaming import stream_body
from dsdbd.replication.repair.shard_sync import ShardSync
from dsdbd.replication.transfer.file_server import FileServer
from dsdbd.replication.transfer.final_sync import FinalSync
from dsdbd.replication.transfer.messages import ListRequest, SizesRequest, SizesResponse
from dsdbd.replication.transfer.older_copies import trusted_since
from dsdbd.storage.segment.file_digest import DIGEST_BYTES

if TYPE_CHECKING:
    from dsdbd.coordinator.services import Services

_MAX_DIGITS = 18


class TransferHandlers:
    """Serves nodes that copy shards from this node or hand shards over to it."""

    def __init__(self, services: Services) -> None:
        node, versions = services.node, services.versions
        self._config = node.config
        self._handoff = services.handoff
        self._transfer = services.transfer
        self._files = FileServer(node, services.storage, versions)
        rate = RateLimiter(node.config.anti_entropy.max_throughput_bytes)
        sync = ShardSync(node, versions, services.repair.puller.at_rate(rate))
        self.final_sync = FinalSync(node, services.storage, sync)
        self.older_sync = FinalSync(node, services.storage, sync, partial(trusted_since, node, services.storage))

    async def list_files(self, _: web.Request, body: bytes) -> web.StreamResponse:
        """List a shard's files for a transfer, and take a lease that keeps the files until they have been copied."""
        wanted = decode_request(body, ListRequest)
        try:
            listing = await self._files.list_files(wanted.shard_id, must_flush=wanted.must_flush)
        except OSError as error:
            raise ShardUnavailable(f"shard {wanted.shard_id} cannot be flushed or read: {error.strerror}") from error
        return web.Response(body=encode(listing))

    async def read_file(self, request: web.Request, _: bytes) -> web.StreamResponse:
        """Stream a shard file from ``offset``, followed by its digest. A disk error aborts the connection."""
        token, index = request.match_info["token"], int(request.match_info["index"])
        text = request.query.get("offset", "0")
        if not text.isdecimal() or len(text) > _MAX_DIGITS:
            raise RequestError("offset must be a number of bytes")
        size_bytes = self._files.size_of(token, index)
        response = web.StreamResponse()
        response.content_length = max(0, size_bytes - int(text)) + DIGEST_BYTES
        async with contextlib.aclosing(self._files.read(token, index, int(text))) as chunks:
            return await stream_body(request, response, chunks)

    async def close_files(self, request: web.Request, _: bytes) -> web.StreamResponse:
        """Release the lease on a shard's files that the token identifies."""
        await self._files.close(request.match_info["token"])
        return web.Response(status=204)

    async def sizes(self, _: web.Request, body: bytes) -> web.StreamResponse:
        """Return the sizes of the requested shards and of the queued hints, and this node's transfer rate limit."""
        try:
            request = decode_request(body, SizesRequest)
            sizes = await self._files.sizes(frozenset(request.shard_ids), request.measure)
        except OSError as error:
            raise ShardUnavailable(f"cannot read the shard sizes: {error.strerror}") from error
        rate = self._config.transfer.max_throughput_bytes
        return web.Response(body=encode(SizesResponse(sizes, rate, self._handoff.counters["bytes"])))

    async def progress(self, _request: web.Request, _: bytes) -> web.StreamResponse:
        """Return the progress of the shard transfers to this node."""
        return json_response(self._transfer.progress())
