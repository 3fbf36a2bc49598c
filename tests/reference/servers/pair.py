"""Runs statements on a dsdbd and an influxd that hold the same points, and compares the responses."""

from __future__ import annotations

import http.client
import urllib.parse
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from tests.live.daemons import Answer, Daemon
from tests.reference.servers.compare import difference
from tests.reference.servers.influxd import influxd
from tests.reference.statements.dataset import SETUP, Body, bodies
from tests.reference.statements.intended_table import is_intended
from tests.rules.http.servers import dsdbd_settings

TIMEOUT_S = 60.0


def unintended_difference(statement: str, ours: Answer, theirs: Answer) -> str:
    """Describe the first difference between two responses, or return an empty string if it is absent or intended."""
    found = difference(ours, theirs)
    return found if found and not is_intended(statement, ours, theirs) else ""


@dataclass
class Connection:
    """A keep-alive connection to one server, because the suite runs thousands of statements."""

    host: str
    port: int
    _connection: http.client.HTTPConnection | None = None

    def request(self, method: str, path: str, body: bytes, headers: Mapping[str, str]) -> Answer:
        """Send a request. If the server has closed the connection, reconnect and retry once."""
        for last in (False, True):
            connection = self._connection or http.client.HTTPConnection(self.host, self.port, timeout=TIMEOUT_S)
            self._connection = connection
            try:
                connection.request(method, path, body, dict(headers))
                response = connection.getresponse()
                return Answer(response.status, dict(response.headers), response.read())
            except (http.client.RemoteDisconnected, ConnectionError):
                self.close()
                if last:
                    raise
        raise AssertionError("unreachable")

    def query(self, statement: str, accept: str = "application/json", **parameters: str) -> Answer:
        """POST /query against database ``d``, unless ``parameters`` specify a different database."""
        body = urllib.parse.urlencode({"q": statement}).encode()
        path = "/query?" + urllib.parse.urlencode({"db": "d", **parameters})
        headers = {"Content-Type": "application/x-www-form-urlencoded", "Accept": accept}
        return self.request("POST", path, body, headers)

    def try_write(self, body: Body) -> Answer:
        """POST /write and return the response, whatever its status."""
        path = "/write?" + urllib.parse.urlencode({"db": body.database, "rp": body.policy})
        return self.request("POST", path, "\n".join(body.lines).encode(), {})

    def write(self, body: Body) -> None:
        """Write lines that must all be accepted."""
        answer = self.try_write(body)
        assert answer.status == 204, answer.body

    def fill(self, setup: Iterable[str] = SETUP) -> None:
        """Create the databases and write the dataset."""
        for statement in setup:
            answer = self.query(statement)
            assert answer.status == 200, answer.body
            assert b"error" not in answer.body, answer.body
        for body in bodies():
            self.write(body)

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None


@dataclass
class Pair:
    """The two servers, queried concurrently: ``ours`` is dsdbd and ``theirs`` is influxd."""

    ours: Connection
    theirs: Connection
    threads: ThreadPoolExecutor = field(default_factory=lambda: ThreadPoolExecutor(1))

    def ask(self, statement: str, accept: str = "application/json", **parameters: str) -> tuple[Answer, Answer]:
        """Run a statement on both servers and return the responses of dsdbd and influxd."""
        theirs = self.threads.submit(self.theirs.query, statement, accept, **parameters)
        return self.ours.query(statement, accept, **parameters), theirs.result()

    def difference(self, statement: str, accept: str = "application/json", **parameters: str) -> str:
        """Run a statement on both servers and return the first unintended difference, or an empty string."""
        return unintended_difference(statement, *self.ask(statement, accept, **parameters))

    def close(self) -> None:
        self.threads.shutdown()
        self.ours.close()
        self.theirs.close()


@contextmanager
def running_pair(directory: Path) -> Iterator[Pair]:
    """Start both servers with their files under ``directory`` and write the dataset; skips the test without influxd."""
    (directory / "influxd").mkdir(parents=True)
    with influxd(directory / "influxd") as server:
        daemon = Daemon(directory / "dsdbd", settings=dsdbd_settings(auth=False), monitored=False)
        pair = Pair(Connection(daemon.host, daemon.http_port), Connection(server.host, server.port))
        try:
            daemon.start()
            pair.ours.fill()
            pair.theirs.fill()
            yield pair
        finally:
            pair.close()
            daemon.kill()
