"""An owner stores the batches of busy coordinators with one sync, and never delays any other batch."""

from __future__ import annotations

import asyncio
import time

import pytest

from dsdbd.coordinator.services import Services
from dsdbd.coordinator.writes.local_writer import Results
from dsdbd.coordinator.writes.remote_writer import ShardBatch
from dsdbd.errors import FieldTypeConflict, Unavailable
from dsdbd.model.encoding.batch_codec import encode_batch
from tests.inprocess.cluster import InProcessCluster, Node
from tests.rules.writes.test_coalescer import Api, point, send
from tests.storage.storage_model import make_batch


@pytest.fixture
def owner(cluster: InProcessCluster) -> Node:
    node = cluster.add(monitored=False).start()
    node.rows("CREATE DATABASE d")
    assert node.write("m,host=h f=0 0", db="d").status == 204
    return node


def receive(node: Node, *arrivals: tuple[int, int]) -> list[tuple[int, Results]]:
    """Deliver a batch for each (arrival, allowed wait). Return the time of each response in steps of 10 ms."""

    async def deliver(services: Services, number: int, at_ms: int, wait_ms: int) -> tuple[int, Results]:
        loop, (shard_id,) = asyncio.get_running_loop(), services.node.shards.all()
        batch = make_batch(await services.writer.clock.next_reserved(), [("h", 1 + number, {"f": 1.0})])
        began_s = loop.time()
        await asyncio.sleep(at_ms / 1000)
        sent = ShardBatch(shard_id, encode_batch(batch), False, False, wait_ms)
        # The second batch fails before it is queued, and must not affect the first.
        results = await services.writer.receive_all([sent, ShardBatch(999, b"", False)], 0, 0)
        assert isinstance(results.pop(), Unavailable)
        return round((loop.time() - began_s) * 100) * 10, results

    return node.call(lambda services: asyncio.gather(*(deliver(services, n, *one) for n, one in enumerate(arrivals))))


@pytest.mark.parametrize(
    ("arrivals", "responses_ms"),
    [
        ([(0, 0), (10, 0)], [0, 10]),
        ([(0, 40), (10, 40), (20, 40), (60, 20)], [40, 40, 40, 80]),
        ([(0, 40), (10, 10)], [20, 20]),
        ([(0, 40), (10, 0), (20, 40)], [10, 10, 60]),
        ([(0, 10**9), (60, -1)], [50, 60]),
    ],
)
def test_batches_wait_for_the_first_that_is_due(
    owner: Node, arrivals: list[tuple[int, int]], responses_ms: list[int]
) -> None:
    def syncs() -> int:
        return owner.call(lambda services: services.storage.require().stats()["groups"])

    before = syncs()
    assert receive(owner, *arrivals) == [(at_ms, [None]) for at_ms in responses_ms]
    assert syncs() - before == len(set(responses_ms))
    assert owner.rows("SELECT sum(f) FROM m", db="d")[0][1] == len(arrivals)


def test_waiting_bytes_are_limited(owner: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdbd.coordinator.writes.local_writer._MAX_WAITING_BYTES", 1)
    assert receive(owner, (0, 40), (10, 40)) == [(0, [None]), (10, [None])]


def test_each_waiting_batch_gets_its_own_result(owner: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    store = owner.call(lambda services: services.storage.require())
    submit = store.submit

    def refuse_second(key, batch, *args, **kwargs):
        if batch.points[0].time_ns[0] == 2:
            raise FieldTypeConflict("refused")
        return submit(key, batch, *args, **kwargs)

    monkeypatch.setattr(store, "submit", refuse_second)
    results = [type(result) for _, (result,) in receive(owner, (0, 40), (10, 40), (20, 40))]
    assert results == [type(None), FieldTypeConflict, type(None)]


@pytest.mark.slow_except(level=[11])
@pytest.mark.parametrize("level", [10, 11])
def test_only_busy_coordinators_of_an_upgraded_cluster_allow_a_wait(
    cluster: InProcessCluster, monkeypatch: pytest.MonkeyPatch, level: int
) -> None:
    for module in ("startup.member", "cluster.membership.detection.failure_detector"):
        monkeypatch.setattr(f"dsdbd.{module}.FEATURE_LEVEL", level)
    nodes = first, second, _ = cluster.grow(3, monitored=False)
    first.rows("CREATE DATABASE d WITH REPLICATION 2")
    api, writer = first.call(Api), second.call(lambda services: services.writer)
    waits, receive_all = [], writer.receive_all

    def record(batches, *args, **kwargs):
        waits.append(any(one.wait_ms for one in batches))
        return receive_all(batches, *args, **kwargs)

    monkeypatch.setattr(writer, "receive_all", record)
    for node in nodes:
        node.on_sync = lambda _: time.sleep(0.02)
    sizes = (1, 3, 3, 2, 1)
    for number, size in enumerate(sizes):
        group = [[point(Api.lines, "a", host, 10 * number + n, 1.0) for host in range(30)] for n in range(size)]
        assert send(first, api, Api.lines, group) == [(type(None), "None")] * size
    assert waits == [False, False, level == 11, False, False]
    assert second.rows("SELECT count(value) FROM a", db="d")[0][1] == 30 * sum(sizes)
