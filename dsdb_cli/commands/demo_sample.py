"""The sample data of `dsdb demo`: the load of three hosts and the weather in three cities."""

from __future__ import annotations

import contextlib
import math
import random
import threading
import time
from collections.abc import Callable, Iterator, Sequence

from dsdb_cli.errors import ShellError
from dsdb_cli.server.client import Client
from dsdb_cli.server.endpoint import Endpoint

DATABASE = "sample"
STEP_S = 5
_HISTORY_S = 6 * 3600
_CREATE_TIMEOUT_S = 30.0
_MEAN_LOADS = {"web1": 20, "web2": 28, "db1": 45}
_MEAN_TEMPERATURES = {"Bern": 11, "Lisbon": 18, "Oslo": 3}


def sample_lines(time_s: int) -> Iterator[str]:
    """Yield the points of one timestamp. They depend only on the timestamp, so a write can be repeated."""
    noise = random.Random(time_s)  # noqa: S311 - not a secret
    for host, mean in _MEAN_LOADS.items():
        periodic_job = 35 * math.exp(-(time_s % (mean * 60)) / 120)
        usage = mean + periodic_job + 8 * math.sin(time_s / 700 + mean) + noise.uniform(-3, 3)
        yield f"cpu,host={host} usage={usage:.1f},processes={round(90 + usage)}i {time_s}"
    sun = math.sin((time_s / 86_400 - 0.375) * math.tau)
    for city, mean in _MEAN_TEMPERATURES.items():
        warmth = 4 * sun + math.sin(time_s / 900 + mean) + noise.uniform(-0.1, 0.1)
        yield f"air,city={city} temperature={mean + warmth:.2f},humidity={round(70 - 3 * warmth)}i {time_s}"


class SampleWriter:
    """Writes the sample data through any running node. ``endpoints`` returns the addresses of those nodes."""

    def __init__(self, endpoints: Callable[[], Sequence[Endpoint]]) -> None:
        self._endpoints = endpoints
        self._next_s = 0

    def start(self, first: Endpoint) -> None:
        """Create the database with its history, then add points until the process exits. Raises ShellError."""
        with contextlib.closing(Client(first)) as client:
            response = client.query(f"CREATE DATABASE {DATABASE} WITH DURATION 7d", timeout_s=_CREATE_TIMEOUT_S)
        if error := response.first_error():
            raise ShellError(f"Cannot create the sample database: {error}\nTo start without it, pass -sample=false.")
        self._catch_up()
        threading.Thread(target=self._run, name="sample", daemon=True).start()

    def _run(self) -> None:
        while True:
            time.sleep(STEP_S - time.time() % STEP_S)
            self._catch_up()

    def _catch_up(self) -> None:
        now_s = int(time.time()) // STEP_S * STEP_S
        times = range(max(self._next_s, now_s - _HISTORY_S), now_s + 1, STEP_S)
        body = "\n".join(line for time_s in times for line in sample_lines(time_s)).encode()
        for endpoint in self._endpoints():
            # Users are invited to kill nodes, so failures are expected. The next round fills the gap.
            with contextlib.suppress(ShellError), contextlib.closing(Client(endpoint)) as client:
                client.write(body, database=DATABASE, retention_policy="", precision="s", consistency="one")
                self._next_s = now_s + STEP_S
                return
