"""Three data nodes with real stores and repair services, without Raft or HTTP. Only node 1 runs background work."""

import asyncio
import contextlib
import functools
import time
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from dsdbd.cluster.membership.detection.heartbeat import ProbeResponse
from dsdbd.cluster.rpc.channel import PeerUnreachable
from dsdbd.cluster.rpc.message_codec import decode_request
from dsdbd.meta.state import DataNode, Shard
from dsdbd.replication.repair import messages
from dsdbd.replication.repair.doubts import Doubt
from dsdbd.replication.repair.progress import RepairProgress
from dsdbd.storage import ShardKey
from tests.helpers.lone_node import END_NS, lone_node, services_of, state_of
from tests.inprocess.cluster import run_simulated
from tests.storage.storage_model import open_store, put

_PEERS = tuple(DataNode(number, str(number) * 32, f"http:{number}", f"tcp:{number}") for number in (2, 3))
_REQUESTS = {
    messages.SUMMARIES_PATH: messages.SummariesRequest,
    messages.DIGESTS_PATH: messages.DigestsRequest,
    messages.EXPORT_PATH: messages.ExportRequest,
    messages.COMPLETE_PATH: messages.CompleteRequest,
    messages.RECENT_WRITES_PATH: messages.RecentWritesRequest,
}


def _id_at(address):
    return next((one.id for one in _PEERS if one.tcp_addr == address), 1)


def key(shard):
    return ShardKey("d", "p", shard)


def is_clean(repair, shard):
    """Return True if a local replica has been compared, and has missed no writes since."""
    return {Doubt.UNCOMPARED, Doubt.MISSED_WRITES}.isdisjoint(repair.verdict.doubts(repair._node.shards.get(shard)))


def simulated(test):
    """Run an asynchronous test that uses the ``owners`` fixture on the simulated clock."""

    @functools.wraps(test)
    def run(owners, **arguments):
        run_simulated(owners.run(test(owners, **arguments)))

    return run


class Owners(dict):
    """The ``Services`` of each node by ID, created on first use. Replicas are compared every ten seconds.

    Attributes:
        faults: An exception, a delay in seconds or a function to call, by the target and path of a request.
        probes: Fields of each peer's probe response. A peer without an entry refuses probes.
        digest_cost_s: The CPU time that computing the digests of a replica appears to take.
    """

    def __init__(self, directory):
        self.directory, self.state = directory, state_of()
        self.faults, self.probes, self.digest_cost_s = {}, {2: {}, 3: {}}, 0
        self.is_enabled = True
        self._requests, self._cpu_s, self._stores, self._tasks = [], 1000, {}, []

    def __missing__(self, number):
        node = lone_node(self.directory / str(number), self.state)
        settings = replace(node.config.anti_entropy, check_interval_s=10, enabled=self.is_enabled)
        node.config = replace(node.config, anti_entropy=settings)
        node.identity = replace(node.identity, data_id=number)
        node.peers.call, node.peers.stream = self._call, self._stream
        node.metadata.backend = SimpleNamespace(barrier=self._barrier, raft=None, leader=lambda: "leader")
        self[number] = services_of(node, self.store(number))
        return self[number]

    async def run(self, test):
        await asyncio.sleep(10 - time.monotonic() % 10)
        self._began_s = time.monotonic()
        try:
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(time, "thread_time", self.thread_time)
                async with asyncio.timeout(200):
                    await test
        finally:
            await self.stop()
            for services in self.values():
                services.repair.digest_server.close()
                await services.node.peers.close()
            for store in self._stores.values():
                store.close()

    def assign(self, shards, nodes=None):
        """Commit metadata with these owners for each shard ID, and apply it on ``nodes`` (default: all)."""
        listed = (Shard(*one) for one in shards.items())
        self.state = state_of(*listed, index=self.state.index + 1, data_nodes=_PEERS)
        for number in self if nodes is None else nodes:
            self[number].node.metadata.adopt(self.state)

    async def start(self):
        """Start the repair service of node 1 at time 0.3, and return it at time 0.5."""
        self._tasks.append(asyncio.create_task(self[1].detector.run()))
        await self.until(0.3)
        self._tasks.append(asyncio.create_task(self[1].repair.run()))
        await self.until(0.5)
        return self[1].repair

    async def stop(self):
        while self._tasks:
            self._tasks[-1].cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._tasks.pop()

    @property
    def now_s(self):
        return round(time.monotonic() - self._began_s, 1)

    async def until(self, time_s):
        await asyncio.sleep(self._began_s + time_s - time.monotonic())

    def thread_time(self):
        self._cpu_s += self.digest_cost_s
        return self._cpu_s

    def store(self, number):
        if number not in self._stores:
            self._stores[number] = open_store(self.directory / str(number))
        return self._stores[number]

    def write(self, nodes, shard, *times, version=5, name="m"):
        for number in nodes:
            put(self.store(number), version, [("h", at, {"f": 1.0}) for at in times], key(shard), name)

    def stored(self, number, shard):
        replica = self.store(number).make_replica(key(shard), 0, END_NS)
        return sorted(at for points in replica.export("m") for at in points.time_ns.tolist())

    def place(self, shard):
        return self[1].node.shards.get(shard)

    async def pull(self, shard, source=2, **part):
        place = self.place(shard)
        progress = RepairProgress.begin(place, source, 1, 0)
        return await self[1].repair.puller.pull(place, source, messages.Range(**part), progress)

    def requests(self, path, target=2):
        return [one for one in self._requests if (one.target, one.path) == (target, path)]

    def times(self, path, target=2):
        return [one.time_s for one in self.requests(path, target)]

    async def _send(self, target, path, body=None, last_resort=False):
        request = SimpleNamespace(target=target, path=path, time_s=self.now_s, last_resort=last_resort)
        request.body = body and decode_request(body, _REQUESTS[path])
        self._requests.append(request)
        delay_s = self.faults.get((target, path))
        await asyncio.sleep(delay_s if isinstance(delay_s, int | float) else 0)
        fault = self.faults.get((target, path))  # a test may fail a request that is being delayed
        if isinstance(fault, Exception):
            raise fault
        if callable(fault):
            fault()

    async def _barrier(self, _timeout_s):
        await self._send("leader", "barrier")
        self[1].node.metadata.adopt(self.state)
        return self.state.index

    async def _call(self, address, _method, path, body=b"", *, last_resort=False, **_):
        target = _id_at(address)
        if path not in _REQUESTS:
            if target not in self.probes:
                raise PeerUnreachable(f"cannot reach {address}", sent=False, refused=True)
            fields = {"serves": True, "started_ns": 1, "owes": False} | self.probes[target]
            return msgspec.json.encode(ProbeResponse(str(target) * 32, time.time_ns(), **fields))
        await self._send(target, path, body, last_resort)
        repair = self[target].repair
        return await {
            messages.SUMMARIES_PATH: repair.digest_server.summaries,
            messages.DIGESTS_PATH: repair.digest_server.digests,
            messages.COMPLETE_PATH: repair.read_repair.answer,
            messages.RECENT_WRITES_PATH: repair.crashed_coordinators.serve_recent_writes,
        }[path](body)

    @contextlib.asynccontextmanager
    async def _stream(self, address, _method, path, body, *, last_resort, **_):
        target = _id_at(address)
        await self._send(target, path, body, last_resort)
        async with contextlib.aclosing(self[target].repair.digest_server.export(body)) as pieces:
            yield pieces
