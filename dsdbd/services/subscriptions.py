"""Forwards accepted writes to subscription destinations, asynchronously and at most once."""

from __future__ import annotations

import asyncio
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import urlsplit

import aiohttp
import structlog

from dsdbd import limits
from dsdbd.meta.state import SubscriptionMode
from dsdbd.services.delivery_queue import AcceptedWrite, DeliveryQueue, datagrams, request_bodies
from dsdbd.system.memory.memory_budget import Share
from dsdbd.text.redaction import redact

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.statistics import TaggedCounters
    from dsdbd.config.schema.sections import SubscriberConfig
    from dsdbd.meta.state import Database, MetaState, Subscription
    from dsdbd.model.columns import Points

log = structlog.get_logger("subscriber")
_THREADS = 2
_BODY_BYTES = 1 << 20
"""The maximum in-memory size of the writes that are combined into one request to a subscription destination."""
_DATAGRAM_BYTES = 1_400
"""The maximum size of a UDP datagram sent to a subscription destination, chosen to fit in one network frame."""
_DRAIN_S = 2.0
"""How long the daemon continues to send queued writes to subscription destinations during shutdown."""


class _SubscriptionKey(NamedTuple):
    """A subscription with its database and retention policy."""

    database: str
    policy: str
    subscription: Subscription


class _Destination:
    """One URL of a subscription, with its counters."""

    def __init__(self, key: _SubscriptionKey, url: str) -> None:
        self.key = key
        self.url = url
        self.counters = {"pointsWritten": 0, "writeFailures": 0}
        self.failing = False

    @property
    def tags(self) -> dict[str, str]:
        """The tags that identify the destination in statistics and logs, with any URL password redacted."""
        database, policy, subscription = self.key
        return {
            "database": database,
            "destination": redact(self.url),
            "mode": subscription.mode.value,
            "name": subscription.name,
            "retention_policy": policy,
        }


class _Route:
    """A delivery queue with one destination, or with the round-robin destinations of an ANY subscription."""

    def __init__(self, destinations: Sequence[_Destination], queue: DeliveryQueue) -> None:
        self.destinations = destinations
        self.queue = queue
        self.deliveries: set[asyncio.Task[None]] = set()
        self._next = 0

    def in_turn(self) -> Iterator[_Destination]:
        """Yield every destination once, starting with the next one in round-robin order."""
        first, self._next = self._next, (self._next + 1) % len(self.destinations)
        yield from (*self.destinations[first:], *self.destinations[:first])


class Subscriptions:
    """The ``[subscriber]`` service. It must be created on the event loop, and the write path calls ``forward``.

    An ``ALL`` subscription has a queue for each destination. An ``ANY`` subscription has one queue, and fails over to
    the next destination if a request fails. As in InfluxDB 1.x, points that cannot be sent are counted and dropped.
    """

    name = "subscriber"

    def __init__(self, node: LocalNode) -> None:
        self._settings = node.config.subscriber
        self._queue_bytes = min(limits.MAX_SUBSCRIPTION_BYTES_HELD, node.memory.limit_bytes(Share.REQUESTS, 0.5))
        self._loop = asyncio.get_running_loop()
        self._threads = ThreadPoolExecutor(_THREADS, thread_name_prefix="dsdb-subscriber")
        self._tls: ssl.SSLContext | bool | None = None
        self._session: aiohttp.ClientSession | None = None
        self._databases: dict[str, Database] = {}
        self._routes: dict[_SubscriptionKey, list[_Route]] = {}
        self._by_policy: dict[tuple[str, str], list[_Route]] = {}
        self.counters = dict.fromkeys(("pointsDropped", "pointsWritten", "writeFailures", "writesDropped"), 0)
        node.statistics.register(self.name, self.counters)
        node.statistics.register_tagged(self.name, self.destination_stats)
        node.metadata.on_change(self._follow)
        self._follow(node.metadata.state)

    def forward(self, database: str, policy: str, points: Sequence[Points]) -> None:
        """Queue stored points for delivery. Thread-safe and non-blocking."""
        if not self._loop.is_closed():
            self._loop.call_soon_threadsafe(self._enqueue, database, policy, points)

    def destination_stats(self) -> TaggedCounters:
        """Return the tags and counters of each destination."""
        routes = [route for found in self._routes.values() for route in found]
        return [
            (destination.tags, dict(destination.counters)) for route in routes for destination in route.destinations
        ]

    async def stop(self) -> None:
        """Send queued writes for up to two seconds, then shut down."""
        routes = [route for found in self._routes.values() for route in found]
        deadline_s = self._loop.time() + _DRAIN_S
        while (tasks := {task for route in routes for task in route.deliveries}) and self._loop.time() < deadline_s:
            await asyncio.wait(tasks, timeout=deadline_s - self._loop.time(), return_when=asyncio.FIRST_COMPLETED)
        self._routes, self._by_policy = {}, {}
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        if self._session is not None:
            await self._session.close()
        self._threads.shutdown(wait=False, cancel_futures=True)

    def _follow(self, state: MetaState) -> None:
        """Start delivery for new subscriptions and stop it for dropped ones.

        Unchanged subscriptions keep their queues.
        """
        if state.databases is self._databases:
            return
        self._databases = state.databases
        wanted = [
            _SubscriptionKey(database.name, policy.name, subscription)
            for database in state.databases.values()
            for policy in database.policies.values()
            for subscription in policy.subscriptions
        ]
        if list(self._routes) == wanted:
            return
        self._routes = {key: self._routes.get(key) or self._create_routes(key) for key in wanted}
        self._by_policy = {}
        for key, routes in self._routes.items():
            self._by_policy.setdefault((key.database, key.policy), []).extend(routes)

    def _create_routes(self, key: _SubscriptionKey) -> list[_Route]:
        destinations = [_Destination(key, url) for url in key.subscription.destinations]
        log.info("subscription started", database=key.database, policy=key.policy, name=key.subscription.name)
        if key.subscription.mode is SubscriptionMode.ALL:
            return [_Route([destination], self._new_queue()) for destination in destinations]
        return [_Route(destinations, self._new_queue())]

    def _new_queue(self) -> DeliveryQueue:
        return DeliveryQueue(self._settings.write_buffer_size, self._queue_bytes)

    def _enqueue(self, database: str, policy: str, points: Sequence[Points]) -> None:
        write = AcceptedWrite(points)
        for route in self._by_policy.get((database, policy), ()):
            dropped = route.queue.push(write)
            self.counters["writesDropped"] += dropped.writes
            self.counters["pointsDropped"] += dropped.points
            self._start_deliveries(route)

    def _start_deliveries(self, route: _Route) -> None:
        """Start requests for the queued writes, up to the concurrency limit."""
        while len(route.deliveries) < self._settings.write_concurrency:
            taken = route.queue.take(_BODY_BYTES)
            if not taken:
                return
            task = self._loop.create_task(self._deliver(route, taken))
            route.deliveries.add(task)
            task.add_done_callback(partial(self._delivered, route))

    def _delivered(self, route: _Route, task: asyncio.Task[None]) -> None:
        route.deliveries.discard(task)
        if not task.cancelled():
            self._start_deliveries(route)

    async def _deliver(self, route: _Route, taken: list[AcceptedWrite]) -> None:
        """Send writes to the first destination that accepts them."""
        rows = sum(write.rows for write in taken)
        try:
            for destination in route.in_turn():
                reason = await self._send(destination, taken)
                if reason is None:
                    destination.counters["pointsWritten"] += rows
                    self.counters["pointsWritten"] += rows
                    self._log_change(destination, None)
                    return
                destination.counters["writeFailures"] += 1
                self._log_change(destination, reason)
            self.counters["writeFailures"] += 1
        finally:
            route.queue.done(taken)

    def _log_change(self, destination: _Destination, reason: str | None) -> None:
        """Log when a destination starts failing and when it recovers."""
        if destination.failing == (reason is not None):
            return
        destination.failing = reason is not None
        if reason is None:
            log.info("delivery to a subscription works again", **destination.tags)
        else:
            log.warning("delivery to a subscription fails", **destination.tags, reason=redact(reason))

    async def _send(self, destination: _Destination, taken: list[AcceptedWrite]) -> str | None:
        """Send writes to a destination, and return None on success or an error message on failure."""
        try:
            if urlsplit(destination.url).scheme == "udp":
                await self._loop.run_in_executor(self._threads, _send_datagrams, destination.url, taken)
                return None
            body = await self._loop.run_in_executor(self._threads, request_bodies, taken)
            return await self._post(destination, body)
        except TimeoutError:
            return f"no response within {self._settings.http_timeout_s:g}s"
        except (aiohttp.ClientError, OSError, ValueError) as error:
            if isinstance(error, aiohttp.ClientConnectorCertificateError) and self._settings.ca_certs is not None:
                self._tls = None  # The file may have been renewed, so the next attempt reads it again.
            return str(error) or type(error).__name__

    async def _post(self, destination: _Destination, body: bytes) -> str | None:
        if self._session is None:
            timeout = aiohttp.ClientTimeout(total=self._settings.http_timeout_s)
            self._session = aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0), timeout=timeout)
        if self._tls is None:
            # Loading the CA certificates takes about 100 ms.
            self._tls = await asyncio.to_thread(_tls, self._settings)
        key = destination.key
        params = {"db": key.database, "rp": key.policy, "precision": "ns"}
        url = destination.url.rstrip("/") + "/write"
        async with self._session.post(url, params=params, data=body, allow_redirects=False, ssl=self._tls) as response:
            if response.status in (200, 204):
                return None
            text = await response.content.read(200)
            return f"status {response.status}: {text.decode(errors='replace').strip()}"


def _send_datagrams(url: str, taken: list[AcceptedWrite]) -> None:
    """Send writes over UDP. Raises OSError if the host does not resolve or a line exceeds the datagram limit."""
    parts = urlsplit(url)
    family, kind, protocol, _, address = socket.getaddrinfo(parts.hostname, parts.port, type=socket.SOCK_DGRAM)[0]
    with socket.socket(family, kind, protocol) as sock:
        for datagram in datagrams(taken, _DATAGRAM_BYTES):
            sock.sendto(datagram, address)


def _tls(settings: SubscriberConfig) -> ssl.SSLContext | bool:
    """Return the TLS context for HTTPS destinations, or False to skip verification.

    Raises OSError if the CA file cannot be loaded.
    """
    if settings.insecure_skip_verify:
        return False
    return ssl.create_default_context(cafile=None if settings.ca_certs is None else str(settings.ca_certs))
