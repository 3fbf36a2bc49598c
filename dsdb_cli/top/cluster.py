"""Fetches the activity of the whole cluster from one node, and fails over if that node is unreachable."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

import msgspec

from dsdb_cli.errors import BadResponse, ConnectionFailed, RequestRejected
from dsdb_cli.server.client import Client
from dsdb_cli.server.cluster_status import STATUS_PATH, status_error_message
from dsdb_cli.server.endpoint import Endpoint, split_address
from dsdb_cli.server.failover import FailoverClient

PATH = f"{STATUS_PATH}?activity=1"
_TIMEOUT_S = 5.0


class Query(msgspec.Struct, frozen=True):
    """A running query. ``qid`` is the query ID on the node that runs it."""

    qid: int = 0
    text: str = ""
    database: str = ""
    user: str = ""
    address: str = ""
    duration_s: float = 0.0
    killed: bool = False


class Rate(msgspec.Struct, frozen=True):
    """The points per second that are written to a measurement, or by one writer (a user, client address or input).

    ``database`` is empty for a writer.
    """

    database: str = ""
    name: str = ""
    points: float = 0.0


class Activity(msgspec.Struct, frozen=True):
    """A node's current activity and resource usage. Rates are per second."""

    uptime_s: float = 0.0
    points: float = 0.0
    writes: float = 0.0
    queries: float = 0.0
    processor: float = 0.0
    processors: int = 1
    memory_bytes: int = 0
    memory_total_bytes: int = 0
    disk_free_bytes: int = 0
    disk_total_bytes: int = 0
    running: int = 0
    oldest_queries: tuple[Query, ...] = ()
    measurements: tuple[Rate, ...] = ()
    senders: tuple[Rate, ...] = ()


class Node(msgspec.Struct, frozen=True):
    """A node's reported state. ``activity`` is None if the node is unreachable or too old to report its activity."""

    tcp_addr: str = ""
    http_addr: str = ""
    roles: tuple[str, ...] = ()
    state: str = ""
    is_leader: bool = False
    version: str = ""
    message: str = ""
    activity: Activity | None = None
    paused_s: int = 0
    host_id: int = 0
    process: int = 1

    @property
    def host(self) -> int | str:
        """A key that the processes of one host share."""
        return self.host_id or self.tcp_addr


class RunningQuery(NamedTuple):
    """A query and the address of its node."""

    host: str
    query: Query


class Cluster(msgspec.Struct, frozen=True):
    """The decoded /cluster/status response."""

    status: str = ""
    problems: tuple[str, ...] = ()
    nodes: tuple[Node, ...] = ()

    def activities(self) -> Iterator[Activity]:
        """Return an iterator over the activity of the nodes that reported any."""
        return (node.activity for node in self.nodes if node.activity is not None)

    def queries(self) -> list[RunningQuery]:
        """Return the running queries, longest-running first."""
        found = [
            RunningQuery(node.tcp_addr, query)
            for node in self.nodes
            if node.activity is not None
            for query in node.activity.oldest_queries
        ]
        return sorted(found, key=lambda running: -running.query.duration_s)

    def measurements(self) -> list[tuple[str, float]]:
        """Return the points per second of the busiest measurements, named as ``database.measurement``."""
        return _sums((f"{rate.database}.{rate.name}", rate) for one in self.activities() for rate in one.measurements)

    def writers(self) -> list[tuple[str, float]]:
        """Return the points per second of the busiest writers (users, client addresses or inputs)."""
        return _sums((rate.name, rate) for one in self.activities() for rate in one.senders)


def _sums(rates: Iterator[tuple[str, Rate]]) -> list[tuple[str, float]]:
    """Sum the rates of all nodes by name, and sort the totals in descending order."""
    total: dict[str, float] = {}
    for name, rate in rates:
        total[name] = total.get(name, 0.0) + rate.points
    return sorted(total.items(), key=lambda item: -item[1])


class ClusterSource:
    """Reads the cluster status from one node, and switches to another node if it is unreachable. Not thread-safe."""

    def __init__(self, client: Client) -> None:
        if isinstance(client, FailoverClient):
            client.hosts.warn = lambda _: None  # a warning would corrupt the screen, which shows the failed node
        self._client = client
        self._others: list[Endpoint] = []
        self.document: Any = None
        """The last cluster status response, exactly as it was received."""

    @property
    def address(self) -> str:
        """The address of the node that is currently queried."""
        return self._client.endpoint.address

    def read(self) -> Cluster:
        """Fetch the cluster's current activity.

        Raises ConnectionFailed if no known node is reachable, and another ShellError if the request fails.
        """
        try:
            cluster = self._fetch()
        except ConnectionFailed:
            if not self._fail_over():
                raise
            cluster = self._fetch()
        first = self._client.endpoint
        for node in cluster.nodes:
            host, port = split_address(node.http_addr)
            endpoint = Endpoint(host, port or first.port, first.use_ssl, first.unsafe_ssl)
            if host and endpoint not in (first, *self._others):
                self._others.append(endpoint)
        return cluster

    def _fetch(self) -> Cluster:
        code, document = self._client.get_document(PATH, _TIMEOUT_S)
        if code != 200 or document is None:
            raise RequestRejected(code, status_error_message(self._client.endpoint.url, code, document))
        self.document = document
        try:
            return msgspec.convert(document, Cluster, strict=False)  # numbers were decoded as strings
        except msgspec.ValidationError as error:
            raise BadResponse(
                f"{self._client.endpoint.url} returned an unexpected response to {PATH}: {error}"
            ) from error

    def _fail_over(self) -> bool:
        """Switch to the next reachable node. Return False if no other node is reachable."""
        for endpoint in self._others:
            client = Client(endpoint, self._client.credentials)
            try:
                client.ping()
            except (ConnectionFailed, BadResponse):
                client.close()
                continue
            self._others.remove(endpoint)
            self._others.append(self._client.endpoint)
            self._client.close()
            self._client = client
            return True
        return False

    def kill(self, running: RunningQuery) -> str:
        """Kill a query and return a message that describes the outcome. Raises ShellError on failure."""
        answer = self._client.query(f'KILL QUERY {running.query.qid} ON "{running.host}"', timeout_s=_TIMEOUT_S)
        error = answer.first_error()
        return f"query {running.query.qid} on {running.host}: {error or 'kill requested'}"
