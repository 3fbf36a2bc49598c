"""Node-to-node metadata endpoints: Raft commands, read barriers, and metadata updates for non-voters."""

from __future__ import annotations

from typing import TYPE_CHECKING

from aiohttp import web

from dsdbd.cluster.metadata_follower import LONG_POLL_S
from dsdbd.cluster.metadata_updates import UpdateEncoder
from dsdbd.cluster.rpc.outcomes import NO_VOTE, NotAVoter
from dsdbd.errors import RequestError, Unavailable
from dsdbd.limits import MAX_COMMAND_BYTES

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode

_COMMIT_TIMEOUT_S = 5.0
_LEADER_CHECK_S = 0.5


class MetadataHandlers:
    """Serves nodes that propose metadata changes or poll for them."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._updates = UpdateEncoder()

    async def execute(self, _: web.Request, body: bytes) -> web.StreamResponse:
        """Propose an encoded command to the Raft group."""
        self._require_vote()
        if len(body) > MAX_COMMAND_BYTES:
            raise RequestError(f"the command is {len(body)} bytes, which exceeds the limit of {MAX_COMMAND_BYTES}")
        reply = await self._node.metadata.propose_encoded(body, timeout_s=_COMMIT_TIMEOUT_S)
        return web.Response(body=reply)

    async def barrier(self, _request: web.Request, _: bytes) -> web.StreamResponse:
        """Wait until this node has applied all committed changes, and respond with the applied index."""
        self._require_vote()
        await self._node.metadata.barrier(_COMMIT_TIMEOUT_S)
        return web.Response(text=str(self._node.metadata.state.index))

    async def follow(self, request: web.Request, _: bytes) -> web.StreamResponse:
        """Long-poll for metadata newer than ``index``.

        The response contains the leader's address and a newline, followed by the encoded metadata if it is newer.
        With the parameter ``base``, it may contain only the changes (see ``cluster.metadata_updates``).
        With the parameter ``relay``, a non-voter also responds (see ``cluster.metadata_relay``).
        """
        if "relay" not in request.query:
            self._require_vote()
        if not self._node.is_member:
            raise Unavailable(f"{self._node.addresses.tcp} is not a cluster member yet")
        text = request.query.get("index", "")
        if not text.isdigit():
            raise RequestError('parameter "index" must be a number')
        metadata = self._node.metadata
        # The polling node is ready only if it knows the leader, so hold the poll open only while both nodes agree on
        # the leader. Earlier versions do not send the leader parameter.
        known = request.query.get("leader", self._leader())
        for _slice in range(round(LONG_POLL_S / _LEADER_CHECK_S) if request.query.get("leader") != "" else 0):
            if self._leader() != known or await metadata.wait_index(int(text) + 1, _LEADER_CHECK_S):
                break
        head = self._leader().encode() + b"\n"
        if metadata.state.index <= int(text):
            return web.Response(body=head)
        return web.Response(body=head + self._updates.encode(metadata.state, request.query.get("base")))

    def _leader(self) -> str:
        """Return the leader's address, or an empty string if there is no leader with a quorum."""
        metadata = self._node.metadata
        return metadata.leader() if metadata.has_leader() else ""

    def _require_vote(self) -> None:
        """Raise NotAVoter on a non-voter, because non-voters that forward requests to each other could loop."""
        if self._node.metadata.raft is None:
            raise NotAVoter(f"{self._node.addresses.tcp} {NO_VOTE}")
