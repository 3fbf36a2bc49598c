"""The number of processes changes under writes and crashes, and no acknowledged point is lost.

For a longer run with another seed: ``RESIZING_KILLS=12 RESIZING_SEED=7 pytest tests/live/supervisor/test_resizing.py``.
"""

from __future__ import annotations

import contextlib
import http.client
import itertools
import os
import random
import signal
import threading
import time
from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import wait_until
from tests.live.supervisor.services import children, kill_service

if TYPE_CHECKING:
    from tests.live.daemons import Cluster, Daemon

pytestmark = pytest.mark.slow
KILLS, SEED = int(os.environ.get("RESIZING_KILLS", "2")), int(os.environ.get("RESIZING_SEED", "1"))
TIMEOUT_S = 120
HOSTS = 12


class Agent(threading.Thread):
    """Writes numbered points, alternately to the first shard group and to the current ``week``."""

    def __init__(self, service: Daemon) -> None:
        super().__init__(daemon=True)
        self.service = service
        self.week = 0
        self.acknowledged: list[int] = []
        self.rejections: list[bytes] = []
        self.done = threading.Event()

    def run(self) -> None:
        for batch in itertools.takewhile(lambda _: not self.done.wait(0.02), itertools.count()):
            values, second = range(batch * HOSTS, (batch + 1) * HOSTS), batch % 2 * self.week * 604_800 + batch
            lines = "\n".join(f"m,host=h{value % HOSTS} v={value}i {second}" for value in values)
            with contextlib.suppress(OSError, http.client.HTTPException):
                answer = self.service.write(lines, db="d", precision="s")
                if answer.status == 204:
                    self.acknowledged += values
                elif answer.status < 500:
                    self.rejections.append(answer.body)

    def verify(self) -> None:
        """Wait for more writes. The first query that then succeeds must return every acknowledged point once."""
        wanted = len(self.acknowledged) + 6 * HOSTS
        wait_until(lambda: len(self.acknowledged) >= wanted, "writes succeed", TIMEOUT_S)
        expected = set(self.acknowledged)

        def read() -> list[int]:
            with contextlib.suppress(OSError, http.client.HTTPException):
                result = self.service.query("SELECT v FROM m", db="d", timeout_s=TIMEOUT_S).get("results", [{}])[0]
                return [value for series in result.get("series", ()) for _, value in series["values"]]
            return []

        stored = wait_until(read, "the query succeeds", TIMEOUT_S)
        assert not expected - set(stored)
        assert len(stored) == len(set(stored))
        assert not self.rejections


def crash(service: Daemon, rng: random.Random, *, whole: bool) -> None:
    if rng.random() < 0.9:  # Otherwise, most crashes would precede the start of the additional processes.
        wait_until(lambda: len(children(service)) > 1, "several processes run", TIMEOUT_S)
    time.sleep(rng.random() * 2)
    if whole:
        kill_service(service)
        service.start(wait=False)
        return
    pids = wait_until(lambda: children(service), "a process runs", TIMEOUT_S)
    with contextlib.suppress(ProcessLookupError):
        os.kill(rng.choice(pids), signal.SIGKILL)


def resize(service: Daemon, count: int) -> None:
    kill_service(service)
    service.processes = count
    service.start(wait=False)


def wait_settled(service: Daemon) -> None:
    def is_settled() -> bool:
        assert service.exit_code is None, service.log[-2000:]
        with contextlib.suppress(OSError, KeyError, http.client.HTTPException):
            stored = sorted(int(one.name) for one in service.root.glob("*/.processes/*"))
            expected = sorted([*range(2, service.processes + 1)] * 4)
            return stored == expected and len(service.servers()["data_nodes"]) == service.processes
        return False

    wait_until(is_settled, f"exactly {service.processes} processes have directories and are members", TIMEOUT_S)


@pytest.mark.timeout(600)
def test_nothing_acknowledged_is_lost(cluster: Cluster) -> None:
    rng = random.Random(SEED)
    settings = {"cluster": ['balancing-delay = "0s"', "balancing-min-size = 0"], "http": ["log-enabled = false"]}
    service = cluster.add(balanced=True, settings=settings).start()
    service.rows("CREATE DATABASE d")
    agent = Agent(service)
    agent.start()
    try:
        agent.verify()
        for count in (4, 2):
            resize(service, count)
            for kill in range(KILLS):
                crash(service, rng, whole=kill % 3 == 1)
            wait_settled(service)
            agent.week += 1
            agent.verify()
            crash(service, rng, whole=False)
            agent.verify()
        resize(service, 1)
        service.wait_ready()
        for count in (2, 1):  # The first step interrupts a drain.
            resize(service, count)
            wait_settled(service)
            agent.verify()
    finally:
        agent.done.set()
        agent.join()
    assert "internal error" not in service.log
