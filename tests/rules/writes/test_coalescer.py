"""Requests that are combined get the same results, and store the same points, as if they were sent one at a time."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Awaitable, Callable

import pyarrow as pa
import pytest

from dsdbd.coordinator.services import Services
from dsdbd.errors import OutcomeUnknown, PartialWrite, ShardUnavailable, UnparsablePoints
from dsdbd.http.api.prometheus.remote_write import RemoteWriteHandler
from dsdbd.http.api.writes.formats import Target
from dsdbd.http.api.writes.handler import WriteHandler
from dsdbd.http.auth.request_authorizer import RequestAuthorizer
from dsdbd.http.server.request_stats import RequestStats
from dsdbd.inputs.intake import Intake
from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster, Node
from tests.inputs.prometheus.requests import request_1, series
from tests.live.daemons import wait_until

TARGET = Target("d", "", "ms", None)
SELECT = "SELECT * FROM d../.*/ GROUP BY *"


class Api:
    """The write handler of a node, with one method for each way in which a request reaches the coalescer."""

    def __init__(self, services: Services) -> None:
        self.services, self.stats, node = services, RequestStats(), services.node
        intake, catch_up = Intake(node, services.writer), services.reader.health.metadata.catch_up
        self._handler = WriteHandler(node, intake, RequestAuthorizer(node), catch_up, self.stats)
        self._format = RemoteWriteHandler(self._handler, node).packed[1]

    async def lines(self, parts: list[bytes]) -> None:
        await self._handler.store(b"\n".join(parts), TARGET, "user")

    async def samples(self, parts: list[bytes]) -> None:
        body = pa.compress(request_1(*parts), "snappy", True)
        self._format.check(*await self._handler.store_valid(body, TARGET, "user", self._format))

    async def fast_samples(self, parts: list[bytes]) -> None:
        done: asyncio.Future[tuple] = asyncio.get_running_loop().create_future()
        body = pa.compress(request_1(*parts), "snappy", True)
        assert self._handler.add_samples(body, TARGET, "user", self._format, lambda *both: done.set_result(both))
        parsed, result = await done
        if isinstance(result, Exception):
            raise result
        self._format.check(parsed, result)

    def counters(self) -> object:
        writer = self.services.writer
        stats = writer.stats
        return self.stats.values, stats.point_req, stats.write_partial


Route = Callable[[Api, list[bytes]], Awaitable[None]]
ROUTES = [Api.lines, Api.samples, Api.fast_samples]


def send(node: Node, api: Api, route: Route, group: list[list[bytes]]) -> list[tuple[type, str]]:
    """Start requests in one iteration of the event loop, and return the class and the message of each result."""
    results = node.call(lambda _: asyncio.gather(*(route(api, one) for one in group), return_exceptions=True))
    return [(type(one), str(one)) for one in results]


def point(route: Route, name: str, host: int, time_ms: int, value: float) -> bytes:
    if route is Api.lines:
        return f"{name},host=h{host} value={value} {time_ms}".encode()
    return series({"__name__": name, "host": f"h{host}"}, (time_ms, value))


def groups(route: Route, rng: random.Random) -> list[list[list[bytes]]]:
    """Return groups of requests: one that is valid, and two for each defect, which no other defect can then hide."""

    def valid(*, overlaps: bool = False) -> list[list[bytes]]:
        # Requests that are retried separately run concurrently, so their order is not defined.
        return [
            [
                point(route, rng.choice("ab"), 0 if overlaps else host, rng.randrange(8), rng.random())
                for _ in range(rng.randint(1, 4))
            ]
            for host in range(rng.randint(3, 6))
        ]

    defects = [point(route, "text", 0, 1, 1.0)]
    if route is Api.lines:
        defects += [b"a value=", b'a note="unclosed', b"a,time=x value=1 1", b"a value=true 1", b"# comment"]
    else:
        defects += [point(route, "a", 0, 1 << 62, 1.0)]
    found = [valid()]
    for defect in defects:
        within, alone = valid(), valid()
        rng.choice(within).append(defect)
        alone.insert(rng.randrange(len(alone)), [defect])
        found += [within, alone]
    return [*found, valid(overlaps=True)]


@pytest.mark.parametrize("seed", range(by_profile(quick=1, full=20)))
@pytest.mark.parametrize("route", ROUTES)
def test_combined_writes_equal_separate_writes(cluster: InProcessCluster, route: Route, seed: int) -> None:
    combined, separate = nodes = cluster.add().start(), cluster.add().start()
    for node in nodes:
        node.rows("CREATE DATABASE d")
        assert node.write('text value="x" 1\na value=1 1', db="d").status == 204
    combined_api, separate_api = combined.call(Api), separate.call(Api)
    seen = set()
    for group in groups(route, random.Random(seed)):
        expected = [send(separate, separate_api, route, [one])[0] for one in group]
        assert send(combined, combined_api, route, group) == expected
        assert combined.query(SELECT) == separate.query(SELECT)
        assert combined_api.counters() == separate_api.counters()
        seen |= {kind for kind, _ in expected}
    assert seen == {type(None), PartialWrite, UnparsablePoints}
    assert "h2" in str(combined.query(SELECT))


@pytest.mark.slow_except(has_time_to_retry=[False])
@pytest.mark.parametrize("has_time_to_retry", [True, False])
@pytest.mark.parametrize("route", ROUTES)
def test_unknown_outcome_is_never_reported_as_not_stored(
    cluster: InProcessCluster, route: Route, has_time_to_retry: bool
) -> None:
    """The only owner dies while it syncs a combined write."""
    owner = cluster.add().start()
    owner.rows("CREATE DATABASE d WITH REPLICATION 1")
    assert owner.write("a,host=h0 value=0 1", db="d").status == 204
    node = cluster.add(join=[owner.meta_address]).start()
    api, group = node.call(Api), [[point(route, "a", host, 1, 1.0)] for host in range(3)]
    assert node.write("a,host=h0 value=0 1", db="d").status == 204
    cluster.network.requests.clear()
    owner.on_sync = lambda _: time.sleep(60)
    sending = cluster.background(send, node, api, route, group)
    wait_until(lambda: cluster.network.count("/internal/shards"), "the write has been sent")
    cluster.advance(0.1 if has_time_to_retry else 1.5)
    owner.kill()
    results = [(kind, "an earlier attempt" in message) for kind, message in sending.result()]
    assert results == [(OutcomeUnknown, has_time_to_retry)] * 3
    assert (api.stats.values["pointsWrittenOK"], api.stats.values["pointsWrittenFail"]) == (0, 3)
    assert all(issubclass(kind, ShardUnavailable) for kind, _ in send(node, api, route, group))
