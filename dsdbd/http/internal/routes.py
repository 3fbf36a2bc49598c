"""The routing table for node-to-node endpoints, and the checks that apply to every signed request."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import re
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qsl

from aiohttp import web

from dsdbd.cluster import siblings
from dsdbd.cluster.membership.admission import removed_reason
from dsdbd.cluster.membership.applicant import OFFER_PATH
from dsdbd.cluster.membership.renaming import announcement
from dsdbd.cluster.rpc import signing
from dsdbd.cluster.rpc.message_codec import decode_request, encode
from dsdbd.cluster.secrets import invitations, keyring
from dsdbd.coordinator.backup.restore import Restore
from dsdbd.coordinator.backup.snapshot import BackupSource
from dsdbd.coordinator.backup.unchanged import PATH as BACKUP_SUMMARIES_PATH
from dsdbd.coordinator.backup.unchanged import UnchangedShards
from dsdbd.coordinator.balancing.survey import PATH as SURVEY_PATH
from dsdbd.coordinator.balancing.survey import serve_survey
from dsdbd.coordinator.continuous import late_writes
from dsdbd.coordinator.downsampling.owner import serve_step
from dsdbd.coordinator.downsampling.requests import PATH as DOWNSAMPLE_PATH
from dsdbd.coordinator.events.exchange import PATH as EVENTS_PATH
from dsdbd.coordinator.events.exchange import EventsRequest
from dsdbd.coordinator.reads.scatter_gather import WhenBehind
from dsdbd.coordinator.schema_changes.fence import FENCE_PATH
from dsdbd.coordinator.statements.show_repairs import local_repairs
from dsdbd.coordinator.usage import reports
from dsdbd.coordinator.writes import series_admission
from dsdbd.coordinator.writes.remote_writer import BATCHES_PATH
from dsdbd.errors import ForeignCluster, NodeRemoved, Unavailable, WrongNode
from dsdbd.http.internal.keepalive import detached, respond_when_done
from dsdbd.http.internal.losses import LossHandlers
from dsdbd.http.internal.membership import MembershipHandlers
from dsdbd.http.internal.metadata import MetadataHandlers
from dsdbd.http.internal.node_connection import NodeConnections, NodeRoute
from dsdbd.http.internal.points import PointHandlers
from dsdbd.http.internal.transfer import TransferHandlers
from dsdbd.http.server.responses import json_response
from dsdbd.http.server.streaming import stream_body
from dsdbd.query_tracking import query_stats
from dsdbd.replication.repair.messages import (
    ABSENCE_PATH,
    COMPLETE_PATH,
    DIGESTS_PATH,
    EXPORT_PATH,
    PROGRESS_PATH,
    RECENT_WRITES_PATH,
    SUMMARIES_PATH,
)
from dsdbd.replication.transfer.final_sync import ABSORB_OLDER_PATH, ABSORB_PATH

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine, Mapping

    from dsdbd.coordinator.services import Services
    from dsdbd.http.auth.node_signature import NodeSignatures
    from dsdbd.replication.repair.service import AntiEntropy

    Endpoint = Callable[[web.Request], Awaitable[web.StreamResponse]]
    Handler = Callable[[web.Request, bytes], Awaitable[web.StreamResponse]]
    """A handler that is called after the request's body has been read and its sender verified as a cluster node."""

_SHARD = re.compile(r"/internal/shards/([0-9]{1,18})(?:\?(.*))?")
_BATCHES = re.compile(BATCHES_PATH + r"(?:\?index=([0-9]{1,18}))?")
_PROBE = re.compile(r"/cluster/pulse(?:\?(aside|unanswered)=1)?")
_READ = re.compile(rf"/internal/read(?:\?({WhenBehind.REFUSE}|{WhenBehind.READ})(&.*)?)?")
_FILES = "/internal/files/{token:[0-9a-f]{32}}"


class NodeApi:
    """The endpoints that a node exposes to the other nodes of the cluster."""

    def __init__(self, services: Services, signatures: NodeSignatures) -> None:
        self._services = services
        self._node = services.node
        self._detector = services.detector
        self._signatures = signatures
        self._membership = MembershipHandlers(services)
        self._metadata = MetadataHandlers(services.node)
        self._points = PointHandlers(services)
        self._transfer = TransferHandlers(services)
        self._losses = LossHandlers(services)

    def node_routes(self) -> list[web.RouteDef]:
        """Return the routes of the node-to-node address. They include joining, so a new node can use either port."""
        signed, membership, metadata, points = self._signed, self._membership, self._metadata, self._points
        transfer = self._transfer
        return [
            web.get("/cluster/hello", signed(membership.hello, any_cluster=True)),
            web.get("/cluster/state", signed(membership.state)),
            web.get("/cluster/pulse", signed(membership.probe)),
            web.post("/cluster/prepare", signed(membership.prepare, any_cluster=True)),
            web.post(announcement.PATH, signed(membership.moved)),
            web.post("/cluster/vote", signed(membership.vote)),
            web.post("/join", signed(membership.join)),
            web.post("/leave", signed(membership.leave)),
            web.post(invitations.PATH, membership.redeem),
            web.get(OFFER_PATH, membership.offer),
            web.post("/execute", signed(metadata.execute)),
            web.post("/cluster/barrier", signed(metadata.barrier)),
            web.post("/internal/shards/{shard_id:[0-9]+}", self._write_shard),
            web.post(BATCHES_PATH, signed(self._write_batches)),
            web.post("/internal/delete", signed(points.delete)),
            web.post("/internal/read", signed(points.read)),
            web.get("/internal/queries", signed(points.queries)),
            web.post("/internal/queries/{qid:[0-9]+}/kill", signed(points.kill_query)),
            web.post("/internal/files", signed(transfer.list_files)),
            web.get(_FILES + "/{index:[0-9]{1,9}}", signed(transfer.read_file), allow_head=False),
            web.delete(_FILES, signed(transfer.close_files)),
            web.post("/internal/sizes", signed(transfer.sizes)),
            web.get("/internal/transfers", signed(transfer.progress)),
            web.post("/internal/acknowledge-loss", signed(self._losses.acknowledge)),
            web.post("/internal/set-aside", signed(self._losses.set_aside)),
            web.post(EXPORT_PATH, signed(self._export)),
            *self._message_routes(),
        ]

    def _message_routes(self) -> list[web.RouteDef]:
        """Return the routes that only pass a request's body to a service, and respond with its result."""
        services, node, quick, slow, repair = self._services, self._node, self._quick, self._slow, self._repair
        source = BackupSource(node, services.storage, services.repair.verdict)
        unchanged = UnchangedShards(node, services.storage, services.repair.verdict)
        restore = Restore(node, services.storage, services.writer, source)

        async def compare(request: web.Request, body: bytes) -> web.StreamResponse:
            return json_response(await restore.serve_compare(int(request.match_info["shard_id"]), body))

        return [
            web.post(keyring.PATH, quick(services.keyring.receive)),
            web.post(siblings.PATH, quick(node.siblings.receive)),
            web.post(EVENTS_PATH, quick(_decoding(EventsRequest, services.event_exchange.respond))),
            web.post(FENCE_PATH, slow(services.schema_changes.fence.serve)),
            web.post(SURVEY_PATH, slow(functools.partial(serve_survey, services))),
            web.post(DOWNSAMPLE_PATH, slow(functools.partial(serve_step, services))),
            # An empty response makes version 0.1.0 nodes fall back to /internal/read.
            web.post("/internal/read/small", quick(lambda _: b"")),
            web.post(series_admission.PATH, quick(services.writer.admission.serve)),
            web.post(query_stats.PATH, quick(_decoding(str, services.query_stats.report))),
            web.post(late_writes.PATH, quick(services.late_writes.serve)),
            web.post(reports.PATH, slow(self._usage)),
            web.post(ABSORB_PATH, quick(self._transfer.final_sync.receive)),
            web.post(ABSORB_OLDER_PATH, quick(self._transfer.older_sync.receive)),
            web.post(SUMMARIES_PATH, slow(lambda body: repair().digest_server.summaries(body))),
            web.post(ABSENCE_PATH, slow(lambda body: repair().digest_server.absence(body))),
            web.post(DIGESTS_PATH, slow(lambda body: repair().digest_server.digests(body))),
            web.post(COMPLETE_PATH, slow(lambda body: repair().read_repair.answer(body))),
            web.post(RECENT_WRITES_PATH, quick(lambda body: repair().crashed_coordinators.serve_recent_writes(body))),
            web.get(PROGRESS_PATH, quick(lambda _: local_repairs(services.repair, services.transfer))),
            web.post("/internal/backup/digests", quick(source.serve_digests)),
            web.post("/internal/backup/deletes", quick(source.serve_deletes)),
            web.post(BACKUP_SUMMARIES_PATH, quick(unchanged.serve_summaries)),
            web.post("/internal/backup/compare/{shard_id:[0-9]{1,18}}", self._signed(compare)),
        ]

    def _quick(self, serve: Callable[[bytes], Awaitable[bytes] | bytes]) -> Endpoint:
        """Return a signed endpoint that responds with the result of ``serve`` for the request's body."""

        async def handle(_: web.Request, body: bytes) -> web.StreamResponse:
            result = serve(body)
            return web.Response(body=result if isinstance(result, bytes) else await result)

        return self._signed(handle)

    def _slow(self, serve: Callable[[bytes], Coroutine[object, object, bytes]]) -> Endpoint:
        """Return a similar endpoint that sends keep-alive bytes, and finishes its work even if the peer disconnects."""
        return self._signed(lambda request, body: respond_when_done(request, serve(body)))

    def _repair(self) -> AntiEntropy:
        if not self._node.config.data.enabled:
            raise Unavailable("this node is not a data node and does not store points")
        return self._services.repair

    async def _export(self, request: web.Request, body: bytes) -> web.StreamResponse:
        """Stream the rows that another owner requests to repair its replica of a shard, after comparing digests."""
        async with contextlib.aclosing(self._repair().digest_server.export(body)) as frames:
            return await stream_body(request, web.StreamResponse(), frames)

    async def _usage(self, body: bytes) -> bytes:
        """Return this node's part of ``system.storage``, ``system.tags`` or ``system.disks``."""
        report = functools.partial(reports.local_report, self._node, self._services.storage)
        return await self._services.reader.work(_decoding(reports.Request, report), body)

    def meta_routes(self) -> list[web.RouteDef]:
        """Return the routes of the meta HTTP address: the node-to-node routes plus the unsigned status pages."""
        membership = self._membership
        return [*self.node_routes(), web.get("/peers", membership.peers), web.get("/status", membership.status)]

    async def leader_page(self, _: web.Request) -> web.StreamResponse:
        """Serve ``GET /ping`` on the meta address, which returns the current leader's address as plain text."""
        return web.Response(text=self._node.metadata.leader())

    async def metadata_page(self, request: web.Request) -> web.StreamResponse:
        """Serve ``GET /?index=N``: wait for metadata newer than N, and return it after the leader's address."""
        return await self._signed(self._metadata.follow)(request)

    def connections(self) -> NodeConnections:
        """Return the server that handles other nodes' writes, reads and probes without aiohttp."""
        writes = NodeRoute("POST", _SHARD, "/internal/shards/{shard_id}", self._start_write)
        batches = NodeRoute("POST", _BATCHES, BATCHES_PATH, self._start_batches)
        probes = NodeRoute("GET", _PROBE, "/cluster/pulse", self._start_probe, is_probe=True)
        reads = NodeRoute("POST", _READ, "/internal/read", self._start_read, is_read=True)
        # Read repairs share connections with reads, so they must be served here or the connection would move to
        # aiohttp.
        repairs = NodeRoute("POST", re.compile(COMPLETE_PATH), COMPLETE_PATH, self._start_read_repair, is_read=True)
        return NodeConnections(self._signatures, (reads, batches, writes, probes, repairs))

    def _start_write(self, path: re.Match[str], headers: Mapping[str, str]) -> Callable[[bytes], Awaitable[bytes]]:
        self._check_member(headers)
        return self._points.begin_write(int(path[1]), _write_parameters(path[2] or ""))

    def _start_batches(self, path: re.Match[str], headers: Mapping[str, str]) -> Callable[[bytes], Awaitable[bytes]]:
        self._check_member(headers)
        return self._points.begin_batches({"index": path[1] or "0"})

    async def _write_batches(self, request: web.Request, body: bytes) -> web.StreamResponse:
        """Store several batches of points from a coordinator, if the request arrives through aiohttp.

        Such requests normally bypass aiohttp, unless their connection has been handed over to it.
        """
        return web.Response(body=await self._points.begin_batches(request.query)(body))

    def _start_read(self, path: re.Match[str], headers: Mapping[str, str]) -> Callable[[bytes], Awaitable[bytes]]:
        self._check_member(headers)
        return functools.partial(self._points.serve_read, when_behind=WhenBehind(path[1] or ""), origin=path[2] or "")

    def _start_read_repair(self, _: re.Match[str], headers: Mapping[str, str]) -> Callable[[bytes], Awaitable[bytes]]:
        self._check_member(headers)
        # The repair continues even if the call is cancelled.
        return lambda body: asyncio.shield(detached(self._repair().read_repair.answer(body)))

    def _start_probe(self, path: re.Match[str], headers: Mapping[str, str]) -> Callable[[bytes], Awaitable[bytes]]:
        self._check_member(headers)

        async def answer(_: bytes) -> bytes:
            return self._membership.heartbeat(headers.get(signing.SENDER_HEADER, ""), path.groups(""))

        return answer

    async def _write_shard(self, request: web.Request) -> web.StreamResponse:
        """Store a write from a version 0.1.0 node, which cannot be authenticated from the headers alone."""
        write = self._points.begin_write(int(request.match_info["shard_id"]), request.query)

        async def answer(_: web.Request, body: bytes) -> web.StreamResponse:
            await write(body)
            return web.Response(status=204)

        return await self._signed(answer)(request)

    def _signed(self, handler: Handler, *, any_cluster: bool = False) -> Endpoint:
        """Wrap ``handler`` with signature, cluster and sender checks. ``any_cluster`` also admits non-members."""

        async def checked(request: web.Request) -> web.StreamResponse:
            async with self._signatures.body_of(request) as body:
                if any_cluster:
                    self._check_recipient(request.headers)
                else:
                    self._check_member(request.headers)
                return await handler(request, body)

        return checked

    def _check_member(self, headers: Mapping[str, str]) -> None:
        """Raise an error unless the sender is a member of this cluster."""
        node = self._node
        cluster_id = headers.get(signing.CLUSTER_HEADER, "")
        sender = headers.get(signing.SENDER_HEADER, "")
        if cluster_id and not node.cluster_id:
            raise ForeignCluster(
                f"the node at {node.addresses.tcp} has empty directories and is not a member; mount its previous "
                'volume or replace it, and if most meta nodes are permanently lost, use "dsdbd recover"'
            )
        if cluster_id != node.cluster_id:
            raise ForeignCluster(
                f"{node.addresses.tcp} belongs to cluster {node.cluster_id}, but the calling node "
                f"belongs to {cluster_id or '(none yet)'}; nodes of different clusters cannot communicate"
            )
        reason = removed_reason(node.metadata.state, sender)
        if reason:
            raise NodeRemoved(reason)
        self._check_recipient(headers)
        self._detector.request_received(sender)

    def _check_recipient(self, headers: Mapping[str, str]) -> None:
        """Raise WrongNode if the request is addressed to another member.

        A container can receive the previous IP address of another member while DNS caches still have the old record.
        If this node responded, the sender would count it as two replicas.
        """
        node, address = self._node, headers.get("host")
        if address != node.addresses.tcp and any(
            one.tcp_addr == address and one.uuid != node.uuid for one in node.metadata.state.nodes
        ):
            raise WrongNode(
                f"the address {address} leads to the node {node.addresses.tcp}; if this persists, correct the DNS "
                "record or the port mapping"
            )


@functools.lru_cache(maxsize=16)
def _write_parameters(query: str) -> Mapping[str, str]:
    """Parse the query string of a write, which changes only with the metadata."""
    return dict(parse_qsl(query))


def _decoding(kind: type[Any], respond: Callable[[Any], object]) -> Callable[[bytes], bytes]:
    return lambda body: encode(respond(decode_request(body, kind)))
