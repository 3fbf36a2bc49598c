"""Node-to-node membership endpoints: probes, joining, leaving, and the meta address's public status pages."""

from __future__ import annotations

from typing import TYPE_CHECKING

from aiohttp import web
from msgspec.structs import replace

from dsdbd.cluster.membership.detection.heartbeat import ProbeResponse
from dsdbd.cluster.membership.messages import VoteOffer, encode
from dsdbd.cluster.membership.open_join import OpenJoin
from dsdbd.cluster.membership.renaming import announcement
from dsdbd.cluster.rpc import signing
from dsdbd.coordinator.statements.visibility import for_older_node
from dsdbd.decoding import decode_json
from dsdbd.http.server.request_body import read_body
from dsdbd.http.server.responses import JSON, json_response
from dsdbd.meta.state import FEATURE_LEVEL
from dsdbd.meta.state.lineage import lineage_of
from dsdbd.replication.repair.tombstone_grace import hint_lifetime_s

if TYPE_CHECKING:
    from collections.abc import Container

    from dsdbd.coordinator.services import Services

_MAX_CODE_BYTES = 100


class MembershipHandlers:
    """Serves probes from other nodes, and requests to join or leave the cluster."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._node = services.node
        self._admission = services.membership
        self._open_join = OpenJoin(services.node)

    async def hello(self, request: web.Request, _: bytes) -> web.StreamResponse:
        """Return this node's cluster identity to a node that is about to join."""
        reply = self._admission.hello(request.headers.get(signing.SENDER_HEADER, ""))
        return web.Response(body=encode(reply), content_type=JSON)

    async def state(self, request: web.Request, _: bytes) -> web.StreamResponse:
        """Return this node's part of the cluster status."""
        reply = self._services.status.own(with_activity="activity" in request.query)
        if reply.activity is not None and "databases" not in request.query:
            queries = tuple(map(for_older_node, reply.activity.oldest_queries))
            reply = replace(reply, activity=replace(reply.activity, oldest_queries=queries))
        return web.Response(body=encode(reply), content_type=JSON)

    async def probe(self, request: web.Request, _: bytes) -> web.StreamResponse:
        """Respond to a peer's probe with this node's heartbeat."""
        body = self.heartbeat(request.headers.get(signing.SENDER_HEADER, ""), request.query)
        return web.Response(body=body, content_type=JSON)

    def heartbeat(self, sender: str, flags: Container[str]) -> bytes:
        """Return the encoded heartbeat: this node's clock, and the state that peers need to route reads and writes."""
        services, node = self._services, self._node
        services.detector.probe_received(sender, is_unanswered="unanswered" in flags, sets_aside="aside" in flags)
        prober_disk = services.marks.others.get(sender)
        reply = ProbeResponse(
            node.uuid,
            node.clock.host_ns(),
            services.storage.opened is not None,
            services.repair.verdict.is_settled(),
            services.repair.stale_replicas.clear_index(),
            hint_lifetime_s(node),
            services.versions.last,
            started_ns=node.started_ns,
            feature_level=FEATURE_LEVEL,
            disk_number=services.marks.number,
            generation=services.marks.last_step,
            remembered=0 if prober_disk is None else prober_disk.number,
            remembered_generation=services.marks.generations.get(sender, (0, 0)),
            is_witness=sender in services.marks.witnessed or node.metadata.has_leader(),
            left_out=services.detector.counts_as_down(sender),
            owes=services.detector.is_bypassed_older_node(sender) or services.writer.owes(sender),
            recovered_ns=node.metadata.state.recovered_ns,
            full=node.disks.is_short("data", "wal"),
            restricts_series=services.writer.admission.is_restricting,
            series_epoch=services.writer.admission.epoch,
            cluster_file=services.cluster_files.digest,
            known_at="" if prober_disk is None else node.peers.current(prober_disk.address),
            expects_leader=node.metadata.raft is not None and services.detector.expects_leader(),
            protections=services.detector.protections,
            accepts_batch_lists=True,
            lineage=lineage_of(node.metadata.state),
            links=services.detector.link_reports(sender, services.handoff.owed_nodes()),
            lag_s=round(node.loop_lag.recent_s(), 3),
            sync=services.detector.slowness.sync,
            sets_aside=services.detector.slowness.sets_aside(sender),
            is_set_aside=services.detector.slowness.is_set_aside,
            behind=services.repair.verdict.behind(),
            testimony=services.detector.missed_writes.outages.outlived_by(sender),
            lost_data=services.marks.may_have_lost_data,
            lost_shards=frozenset(filter(node.shards.get, services.storage.losses.incomplete)),
        )
        return encode(reply)

    async def prepare(self, request: web.Request, body: bytes) -> web.StreamResponse:
        """Validate a join request before the joining node changes anything on its disk."""
        reply = await self._admission.prepare(body, forwarded="forwarded" in request.query)
        return web.Response(body=reply, content_type=JSON)

    async def join(self, request: web.Request, body: bytes) -> web.StreamResponse:
        """Add the requesting node to the cluster."""
        reply = await self._admission.join(body, forwarded="forwarded" in request.query)
        return web.Response(body=reply, content_type=JSON)

    async def moved(self, _: web.Request, body: bytes) -> web.StreamResponse:
        """Record the new address that a cluster member has announced."""
        return web.Response(
            body=encode(await announcement.note(self._node, self._services.marks, body)), content_type=JSON
        )

    async def vote(self, _: web.Request, body: bytes) -> web.StreamResponse:
        """Accept an offer to become a Raft voter, and start following the Raft group as a learner in preparation."""
        offer = decode_json(body, VoteOffer)
        await self._services.own_vote.take(offer.voters, offer.recovered_ns)
        return web.Response(status=204)

    async def leave(self, request: web.Request, body: bytes) -> web.StreamResponse:
        """Remove a node from the cluster."""
        reply = await self._admission.leave(body, forwarded="forwarded" in request.query)
        return web.Response(body=reply, content_type=JSON)

    async def redeem(self, request: web.Request) -> web.StreamResponse:
        """Exchange an invitation, a single-use token for joining the cluster, for the cluster secret.

        The request is unsigned because a new node has no secret.
        """
        code = await read_body(request, _MAX_CODE_BYTES)
        transport = request.transport
        is_encrypted = transport is not None and transport.get_extra_info("sslcontext") is not None
        grant = self._services.invitations.redeem(code.decode("ascii", "replace"), is_encrypted=is_encrypted)
        return web.Response(body=grant.encode() if "grant" in request.query else grant.secrets[0])

    async def offer(self, _: web.Request) -> web.StreamResponse:
        """Tell a node without the secret where to request it, or why it cannot. The request is unsigned."""
        return web.Response(body=encode(self._open_join.offer()), content_type=JSON)

    async def peers(self, _: web.Request) -> web.StreamResponse:
        """Serve ``GET /peers``, which lists the addresses of the meta nodes."""
        return json_response([meta.tcp_addr for meta in self._node.metadata.state.meta_nodes])

    async def status(self, _: web.Request) -> web.StreamResponse:
        """Serve ``GET /status`` on the meta address, which shows this node's view of the Raft group."""
        state = self._services.status.own()
        page = {
            "nodeType": "meta" if self._node.metadata.raft is not None else "data",
            "leader": state.leader,
            "httpAddr": self._node.addresses.meta_http,
            "raftAddr": self._node.addresses.tcp,
            "peers": [meta.tcp_addr for meta in self._node.metadata.state.meta_nodes],
            "index": state.applied_index,
            "term": state.term,
            "problems": list(state.problems),
        }
        return json_response(page)
