"""Chooses among the hosts given with ``-host a,b,c``: prefers a ready host, and stays within one cluster."""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass

from dsdb_cli.errors import BadResponse, ConnectionFailed
from dsdb_cli.server.client import Client, Credentials
from dsdb_cli.server.endpoint import Endpoint
from dsdb_cli.terminal import shown_lines

PROBE_TIMEOUT_S = 3.0


@dataclass(frozen=True, slots=True)
class HostState:
    """The result of probing a host.

    Attributes:
        error: Why the host is unreachable, or an empty string.
        cluster_id: The ID of the host's cluster, or an empty string if the host did not report it.
        is_forbidden: Whether the user is authenticated but may not read the cluster ID.
    """

    endpoint: Endpoint
    error: str = ""
    version: str = ""
    serves_writes: bool = False
    serves_queries: bool = False
    cluster_id: str = ""
    is_forbidden: bool = False


def is_ready(client: Client, purpose: str = "write") -> bool:
    """Return whether a server is ready. InfluxDB, which has no readiness endpoint, is always ready."""
    return client.get_document(f"/ready?for={purpose}", PROBE_TIMEOUT_S)[0] < 500


def _probe(endpoint: Endpoint, credentials: Credentials) -> HostState:
    with closing(Client(endpoint, credentials)) as client:
        try:
            version = client.ping(PROBE_TIMEOUT_S)
            writes, queries = is_ready(client), is_ready(client, "query")
            status, document = client.get_document("/query?q=SHOW+DIAGNOSTICS", 3 * PROBE_TIMEOUT_S)
        except (ConnectionFailed, BadResponse) as error:
            return HostState(endpoint, error.message)
    try:
        (series,) = (one for one in document["results"][0]["series"] if "clusterID" in one["columns"])
        cluster_id = str(series["values"][0][series["columns"].index("clusterID")] or "")
    except (LookupError, TypeError, ValueError):
        cluster_id = ""
    return HostState(endpoint, "", version, writes, queries, cluster_id, status == 403)


def _warn(message: str) -> None:
    print(shown_lines(f"warning: {message}"), file=sys.stderr, flush=True)


class Hosts:
    """The hosts of one cluster, and the host that is in use. All connections of a command share this object."""

    def __init__(self, endpoints: Sequence[Endpoint]) -> None:
        self.endpoints = tuple(endpoints)
        self.current = self.endpoints[0]
        self.warn: Callable[[str], None] = _warn
        self._cluster_id = ""
        self._lock = threading.Lock()

    def choose_first(self, credentials: Credentials) -> HostState:
        """Probe all hosts and choose one. Raises ConnectionFailed, or BadResponse if their clusters differ."""
        states = _probe_all(self.endpoints, credentials)
        members = [state for state in states if state.cluster_id]
        if len({state.cluster_id for state in members}) > 1:
            listed = "".join(f"  {state.endpoint.address}: cluster {state.cluster_id}\n" for state in members)
            raise BadResponse(f"The hosts belong to different clusters:\n{listed}List only the nodes of one cluster.")
        self._cluster_id = members[0].cluster_id if members else ""
        return self._choose(states)

    def choose_again(self, credentials: Credentials) -> HostState:
        """Keep the current host if it is ready, and otherwise fail over. Raises ConnectionFailed."""
        with self._lock:
            states = [_probe(self.current, credentials)]
            if self._obstacle(states[0]) or not states[0].serves_writes:
                states += _probe_all([one for one in self.endpoints if one != self.current], credentials)
            return self._choose(states)

    def _choose(self, states: Sequence[HostState]) -> HostState:
        """Switch to the first of the readiest hosts. ``states`` starts with the current host."""
        usable = [state for state in states if not self._obstacle(state)]
        if not usable:
            failures = [self._obstacle(state).splitlines() for state in states]
            remedies = dict.fromkeys(line for lines in failures for line in lines[1:])
            reasons = (f"  {lines[0]}" for lines in failures)
            raise ConnectionFailed("\n".join(["None of the hosts is available:", *reasons, *remedies]))
        # A host that is not ready is the last resort, so that `dsdb status` can still report what is wrong.
        best = max(usable, key=lambda state: (state.serves_writes, state.serves_queries))
        if best.endpoint != self.current:
            reason = self._obstacle(states[0]).partition("\n")[0].rstrip(".") or f"{self.current.url} is not ready"
            caveat = "" if self._cluster_id and best.cluster_id else " (its cluster ID could not be verified)"
            self.warn(f"{reason}; using {best.endpoint.url}{caveat}")
        self.current, self._cluster_id = best.endpoint, self._cluster_id or best.cluster_id
        return best

    def _obstacle(self, state: HostState) -> str:
        """Return why a host must not be used, or an empty string."""
        url = state.endpoint.url
        if state.error or state.is_forbidden or self._cluster_id in ("", state.cluster_id):
            return state.error
        if state.cluster_id:
            return f"{url} belongs to cluster {state.cluster_id}, not to {self._cluster_id}"
        if not state.serves_queries:
            return f"{url} is not ready"
        return f"{url} did not report its cluster ID: check the address, user name and password"


def _probe_all(endpoints: Sequence[Endpoint], credentials: Credentials) -> list[HostState]:
    with ThreadPoolExecutor(len(endpoints) or 1) as pool:
        return list(pool.map(lambda endpoint: _probe(endpoint, credentials), endpoints))
