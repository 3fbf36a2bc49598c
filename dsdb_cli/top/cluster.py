"""Asks one node what all of them do, and another one where it does not answer."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

import msgspec

from dsdb_cli.errors import BadAnswer, ConnectionFailed, RequestRefused
from dsdb_cli.server.client import Client
from dsdb_cli.server.cluster_status import STATUS_PATH, refusal
from dsdb_cli.server.endpoint import Endpoint, split_address

PATH = f"{STATUS_PATH}?activity=1"
_TIMEOUT_S = 5.0


class Query(msgspec.Struct, frozen=True):
    """A running query. ``qid`` is its number at its node."""

    qid: int = 0
    text: str = ""
    database: str = ""
    user: str = ""
    address: str = ""
    duration_s: float = 0.0
    killed: bool = False


class Rate(msgspec.Struct, frozen=True):
    """Points per second of a measurement, or of a writer (then ``database`` is empty)."""

    database: str = ""
    name: str = ""
    points: float = 0.0


class Activity(msgspec.Struct, frozen=True):
    """What a node does; rates are per second."""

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
    """A node as another one sees it; ``activity`` is None where it does not answer or is too old to tell."""

    tcp_addr: str = ""
    http_addr: str = ""
    roles: tuple[str, ...] = ()
    state: str = ""
    is_leader: bool = False
    version: str = ""
    message: str = ""
    activity: Activity | None = None
    paused_s: int = 0


class RunningQuery(NamedTuple):
    """A query and the address of its node."""

    host: str
    query: Query


class Cluster(msgspec.Struct, frozen=True):
    """The answer of the server."""

    status: str = ""
    problems: tuple[str, ...] = ()
    nodes: tuple[Node, ...] = ()

    def activities(self) -> Iterator[Activity]:
        """Those that are known."""
        return (node.activity for node in self.nodes if node.activity is not None)

    def queries(self) -> list[RunningQuery]:
        """The running queries, the longest first."""
        found = [
            RunningQuery(node.tcp_addr, query)
            for node in self.nodes
            if node.activity is not None
            for query in node.activity.oldest_queries
        ]
        return sorted(found, key=lambda running: -running.query.duration_s)

    def measurements(self) -> list[tuple[str, float]]:
        """Points per second of the measurements with most of them, as ``database.measurement``."""
        return _sums((f"{rate.database}.{rate.name}", rate) for one in self.activities() for rate in one.measurements)

    def writers(self) -> list[tuple[str, float]]:
        """Points per second of the writers that send most of them."""
        return _sums((rate.name, rate) for one in self.activities() for rate in one.senders)


def _sums(rates: Iterator[tuple[str, Rate]]) -> list[tuple[str, float]]:
    """By name what all nodes have together, the highest first."""
    total: dict[str, float] = {}
    for name, rate in rates:
        total[name] = total.get(name, 0.0) + rate.points
    return sorted(total.items(), key=lambda item: -item[1])


class ClusterSource:
    """Asks the same node until it does not answer, then the next one that does. For one thread."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._others: list[Endpoint] = []
        self.document: Any = None
        """The last answer as it was received."""

    @property
    def address(self) -> str:
        """The node that is asked."""
        return self._client.endpoint.address

    def read(self) -> Cluster:
        """What the cluster does now. Raises ConnectionFailed where no known node answers, and other ShellErrors."""
        try:
            cluster = self._ask()
        except ConnectionFailed:
            if not self._ask_other():
                raise
            cluster = self._ask()
        first = self._client.endpoint
        for node in cluster.nodes:
            host, port = split_address(node.http_addr)
            endpoint = Endpoint(host, port or first.port, first.use_ssl, first.unsafe_ssl)
            if host and endpoint not in (first, *self._others):
                self._others.append(endpoint)
        return cluster

    def _ask(self) -> Cluster:
        code, document = self._client.get_document(PATH, _TIMEOUT_S)
        if code != 200 or document is None:
            raise RequestRefused(code, refusal(self._client.endpoint.url, code, document))
        self.document = document
        try:
            return msgspec.convert(document, Cluster, strict=False)  # numbers are texts here
        except msgspec.ValidationError as error:
            raise BadAnswer(f"{self._client.endpoint.url} answers {PATH} with something else: {error}") from error

    def _ask_other(self) -> bool:
        """Turn to the next node that answers."""
        for endpoint in self._others:
            client = Client(endpoint, self._client.credentials)
            try:
                client.ping()
            except (ConnectionFailed, BadAnswer):
                client.close()
                continue
            self._others.remove(endpoint)
            self._others.append(self._client.endpoint)
            self._client.close()
            self._client = client
            return True
        return False

    def kill(self, running: RunningQuery) -> str:
        """End a query; returns a sentence that says what came of it. Raises ShellError."""
        answer = self._client.query(f'KILL QUERY {running.query.qid} ON "{running.host}"', timeout_s=_TIMEOUT_S)
        error = answer.first_error()
        return f"query {running.query.qid} on {running.host}: {error or 'told to end'}"
