"""Copies the event history between nodes, so that it outlives the node that recorded an event."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

import msgspec

from dsdbd.cluster.event_history import Event
from dsdbd.cluster.membership.detection.peer_state import PROBE_PERIOD_S
from dsdbd.cluster.rpc.gathering import gather

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.cluster.membership.detection.watched_peers import WatchedPeer

PATH = "/internal/events"
_LEAVING_S = 0.5


class EventsRequest(msgspec.Struct, frozen=True):
    """Events for the receiver. To ask for events, ``after`` maps epochs to the last numbers that the sender has."""

    events: list[Event] = []
    after: dict[str, int] | None = None


class EventsResponse(msgspec.Struct, frozen=True):
    """The requested events, and the position of the responder's ``EventHistory``."""

    epoch: str
    last_number: int
    events: list[Event]


def keeps_events(peer: WatchedPeer) -> bool:
    """Return True if a peer has reported that it runs version 0.4.0 or later."""
    return peer.report.feature_level >= 10


class EventExchange:
    """Sends new events to all peers, and fetches theirs for a query. An idle cluster sends nothing."""

    def __init__(self, node: LocalNode, detector: FailureDetector) -> None:
        self._node = node
        self._detector = detector
        self._sent: dict[tuple[str, int], int] = {}
        """The last number that each peer has received, by its UUID and start time."""
        self._fetched: dict[str, int] = {}

    async def run(self) -> None:
        """Send new events in batches, until cancelled."""
        while True:
            await self._node.solitude.pause(PROBE_PERIOD_S)
            await self._share()

    async def hand_over(self) -> None:
        """Briefly try to send the remaining events, because this node is about to stop or leave the cluster."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_LEAVING_S):
                await self._share()

    async def collect(self) -> tuple[list[Event], list[str]]:
        """Return the cluster's events, newest first, and the addresses of the nodes that did not respond."""
        node = self._node
        addresses = [one.tcp_addr for one in node.metadata.state.nodes if one.uuid != node.uuid]
        responses, silent = await gather(node.peers, addresses, PATH, EventsRequest([], self._fetched), EventsResponse)
        for response in responses.values():
            node.events.merge(response.events)
            await asyncio.sleep(0)
        self._fetched = {one.epoch: one.last_number for one in responses.values()}
        return sorted(node.events.since(), key=lambda event: -event.time_ns), silent

    def respond(self, request: EventsRequest) -> EventsResponse:
        """Handle a peer's request."""
        history = self._node.events
        history.merge(request.events)
        events = [] if request.after is None else history.since(request.after.get(history.epoch, 0))
        return EventsResponse(history.epoch, history.last_number, events)

    async def _share(self) -> None:
        """Update the peers that lack one of this node's own events. A new or restarted peer gets the whole history."""
        peers = {(one.uuid, one.started_ns): one for one in self._detector.peers() if keeps_events(one)}
        self._sent = {key: self._sent.get(key, 0) for key in peers}
        behind: dict[int, list[WatchedPeer]] = {}
        for key, number in self._sent.items():
            if number < self._node.events.last_own_number and not peers[key].state.is_down:
                behind.setdefault(number, []).append(peers[key])
        if behind:
            await asyncio.gather(*(self._send(number, group) for number, group in behind.items()))

    async def _send(self, after: int, peers: list[WatchedPeer]) -> None:
        history, keys = self._node.events, {one.address: (one.uuid, one.started_ns) for one in peers}
        number, request = history.last_number, EventsRequest(history.since(after))
        responses, _ = await gather(self._node.peers, keys, PATH, request, EventsResponse)
        self._sent.update({keys[address]: number for address in responses})
