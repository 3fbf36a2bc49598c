"""HTTP clients for the container tests."""

from __future__ import annotations

import base64
import contextlib
import itertools
import json
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from typing import Any
from urllib.parse import urlencode

from tests.live.daemons import wait_until


@dataclass
class Client:
    host: str
    password: str = ""
    user: str = "admin"
    port: int = 8086
    timeout_s: float = 20

    def request(self, path: str, body: str | None = None, method: str = "GET") -> tuple[int, str]:
        """Return the status and body of the response, or 0 and the error if there is no response."""
        login = base64.b64encode(f"{self.user}:{self.password}".encode()).decode()
        headers = {"Authorization": f"Basic {login}"} if self.password else {}
        try:
            with contextlib.closing(HTTPConnection(self.host, self.port, timeout=self.timeout_s)) as connection:
                connection.request(method if body is None else "POST", path, body, headers)
                response = connection.getresponse()
                return response.status, response.read().decode()
        except (OSError, HTTPException) as error:
            return 0, str(error)

    def is_ready(self) -> bool:
        return self.request("/ready")[0] == 200

    def query(self, statement: str, database: str = "metrics") -> list[dict[str, Any]]:
        status, body = self.request("/query?" + urlencode({"db": database, "q": statement}), "")
        assert status == 200, body
        (result,) = json.loads(body)["results"]
        assert "error" not in result, result
        return result.get("series", [])

    def wait_for_replication_factor(self, factor: int) -> None:
        """Wait until the cluster has raised the replication factor, a few seconds after nodes have joined."""

        def current() -> int:
            (policies,) = self.query("SHOW RETENTION POLICIES")
            return policies["values"][0][policies["columns"].index("replicaN")]

        wait_until(lambda: current() == factor, f"the replication factor is {factor}", 60)

    def values(self, database: str = "metrics") -> set[int]:
        """Return the values that a Writer has stored."""
        return {row[1] for series in self.query("SELECT value FROM load", database) for row in series["values"]}


class Writer:
    """Writes numbered points at quorum, without retries, to each of the clients that ``targets`` returns in turn."""

    def __init__(self, targets: Callable[[], list[Client]]) -> None:
        self.acknowledged: set[int] = set()
        self.failures: Counter[int] = Counter()
        self.fewest_targets = len(targets())
        self._targets, self._stopped, self._pool = targets, threading.Event(), ThreadPoolExecutor(1)
        self._running = self._pool.submit(self._run)

    def _run(self) -> None:
        for number in itertools.count():
            if self._stopped.wait(0.02):
                return
            targets = self._targets()
            self.fewest_targets = min(self.fewest_targets, len(targets))
            if targets:
                line = f"load,series={number % 16} value={number}i {time.time_ns()}"
                status, _ = targets[number % len(targets)].request("/write?db=metrics&consistency=quorum", line)
                if status == 204:
                    self.acknowledged.add(number)
                else:
                    self.failures[status] += 1

    def wait_for_writes(self) -> None:
        goal = len(self.acknowledged) + 30
        wait_until(lambda: len(self.acknowledged) >= goal, "writes are acknowledged", 90)

    def __enter__(self) -> Writer:
        return self

    def __exit__(self, *_: object) -> None:
        self._stopped.set()
        self._pool.shutdown()
        self._running.result()
        print(f"{len(self.acknowledged)} writes acknowledged; failures by status: {dict(self.failures)}")
