"""The clients of the live benchmark: agents, viewers and a report, all on one event loop."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import random
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import uvloop

from benchmarks.live.agents import BODIES_PER_S, host_name
from benchmarks.live.client import Client, Response
from benchmarks.live.panels import DASHBOARD, REPORT, Panel
from benchmarks.tsbs.systems import ServerFailed

if TYPE_CHECKING:
    from collections.abc import Coroutine, Iterator, Sequence

    from benchmarks.live.agents import Fleet
    from benchmarks.live.deployments import Deployment

VIEWERS = 8
WRITERS = 4
_TIMEOUT_S = 900.0


@dataclass
class Measurement:
    """The latencies of the requests of one phase, its duration, and the CPU time used during it."""

    panels_s: list[float] = field(default_factory=list)
    writes_s: list[float] = field(default_factory=list)
    reports_s: list[float] = field(default_factory=list)
    elapsed_s: float = 0.0
    server_cpu_s: float = 0.0
    client_cpu_s: float = 0.0


class Traffic:
    """Sends requests to a deployment. Every method raises ServerFailed for an error response or an empty result.

    ``now_ms`` is the clock of the agents and viewers. It advances only while the agents write, so all deployments
    store the same rows after the same phases, however fast they are.
    """

    def __init__(self, deployment: Deployment, fleet: Fleet) -> None:
        self.now_ms = fleet.end_ms
        self._deployment = deployment
        self._fleet = fleet
        self._host_names = [host_name(host) for host in range(fleet.hosts)]
        self._measurement = Measurement()
        self._started_s = 0.0

    def run(
        self, seconds: float, panels: Sequence[Panel], *, with_agents: bool = True, with_report: bool = False
    ) -> Measurement:
        """Let the viewers request ``panels`` for ``seconds``, optionally while the agents write and a report runs."""
        bodies = self._fleet.live_bodies(self.now_ms, seconds) if with_agents else []
        clients = [self._view(index, panels, seconds) for index in range(VIEWERS if panels else 0)]
        clients += [self._write_on_schedule(index, bodies) for index in range(WRITERS)]
        if with_report:
            clients.append(self._repeat_report(seconds))
        measurement = self._measure(clients)
        self.now_ms += len(bodies) * 1000 // BODIES_PER_S
        return measurement

    def write(self, bodies: Sequence[bytes], connections: int = WRITERS) -> Measurement:
        """Write the bodies as fast as the deployment accepts them."""
        remaining = iter(bodies)
        return self._measure([self._write_all(index, remaining) for index in range(connections)])

    def results(self) -> list[dict[str, str]]:
        """Return the current result of every panel and of the report, by panel name, for each node."""
        found: list[dict[str, str]] = [{} for _ in self._deployment.servers]

        async def collect(node: int) -> None:
            choice = random.Random(0)
            with self._connect(node) as client:
                for panel in (*DASHBOARD, REPORT):
                    response = await client.exchange(self._request(panel, choice, self.now_ms))
                    found[node][panel.name] = self._checked_body(panel, response).decode()

        self._measure([collect(node) for node in range(len(found))])
        return found

    def _measure(self, clients: list[Coroutine[None, None, None]]) -> Measurement:
        async def run_all() -> None:
            await asyncio.wait_for(asyncio.gather(*clients), _TIMEOUT_S)

        measurement = self._measurement = Measurement()
        server_cpu_s, client_cpu_s = self._deployment.cpu_s(), time.process_time()
        self._started_s = time.perf_counter()
        uvloop.run(run_all())
        measurement.elapsed_s = self._elapsed_s()
        measurement.client_cpu_s = time.process_time() - client_cpu_s
        measurement.server_cpu_s = self._deployment.cpu_s() - server_cpu_s
        return measurement

    def _elapsed_s(self) -> float:
        return time.perf_counter() - self._started_s

    def _connect(self, index: int) -> contextlib.closing[Client]:
        server = self._deployment.servers[index % len(self._deployment.servers)]
        return contextlib.closing(Client(server.host, server.port))

    def _request(self, panel: Panel, choice: random.Random, now_ms: int) -> bytes:
        hosts = choice.sample(self._host_names, min(panel.hosts, len(self._host_names)))
        return self._deployment.query_request(panel, hosts, now_ms)

    def _checked_body(self, panel: Panel, response: Response) -> bytes:
        body = response.body()
        if self._deployment.speaks_influxql:
            has_rows = b'"values":[[' in body
        else:
            has_rows = b'"metric":' in body or b'"data":["' in body
        if response.status != 200 or not has_rows or b'"error"' in body:
            raise ServerFailed(f"query '{panel.name}' failed or returned no rows: {response.status} {body[-500:]!r}")
        return body

    async def _view(self, index: int, panels: Sequence[Panel], seconds: float) -> None:
        """Request panels one at a time, each for randomly chosen hosts and a time range that ends now."""
        choice = random.Random(self.now_ms - self._fleet.end_ms + index)  # Repeating a phase would favor caches.
        order = [panel for panel in panels for _ in range(panel.weight)]
        choice.shuffle(order)
        with self._connect(index) as client:
            for panel in itertools.cycle(order):
                if (sent_s := self._elapsed_s()) >= seconds:
                    return
                response = await client.exchange(self._request(panel, choice, self.now_ms + int(sent_s * 1000)))
                self._measurement.panels_s.append(self._elapsed_s() - sent_s)
                self._checked_body(panel, response)

    async def _repeat_report(self, seconds: float) -> None:
        choice = random.Random(0)
        with self._connect(0) as client:
            while (sent_s := self._elapsed_s()) < seconds:
                response = await client.exchange(self._request(REPORT, choice, self.now_ms + int(sent_s * 1000)))
                self._measurement.reports_s.append(self._elapsed_s() - sent_s)
                # Decompressing megabytes on the event loop would add to the latency of the other clients.
                await asyncio.to_thread(self._checked_body, REPORT, response)

    async def _write_on_schedule(self, index: int, bodies: Sequence[bytes]) -> None:
        """Send this connection's share of the bodies on schedule. A late body's latency includes its queueing time."""
        with self._connect(index) as client:
            for position in range(index, len(bodies), WRITERS):
                due_s = position / BODIES_PER_S
                if (wait_s := due_s - self._elapsed_s()) > 0:
                    await asyncio.sleep(wait_s)
                    due_s = self._elapsed_s()
                await self._write(client, bodies[position])
                self._measurement.writes_s.append(self._elapsed_s() - due_s)

    async def _write_all(self, index: int, bodies: Iterator[bytes]) -> None:
        with self._connect(index) as client:
            for body in bodies:
                await self._write(client, body)

    async def _write(self, client: Client, body: bytes) -> None:
        response = await client.exchange(self._deployment.write_request(body))
        if response.status != 204:
            raise ServerFailed(f"a write failed: {response.status} {response.body()[:500]!r}")
