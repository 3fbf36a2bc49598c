"""Starts a private instance of Debian's InfluxDB 1.x as the reference implementation."""

from __future__ import annotations

import subprocess
import urllib.parse
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from tests.helpers.tools import needs, require
from tests.live.daemons import Answer, free_port, request, wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from pathlib import Path

_START_TIMEOUT_S = 60.0
_CONFIG = """reporting-disabled = true
bind-address = "{host}:{backup_port}"
[meta]
dir = "{directory}/meta"
[data]
dir = "{directory}/data"
wal-dir = "{directory}/wal"
[http]
bind-address = "{host}:{port}"
auth-enabled = {auth}
log-enabled = false
{http}
[monitor]
store-enabled = false
{sections}
"""

needs_influxd = needs("influxd")


@dataclass(frozen=True)
class Influxd:
    """A running influxd."""

    host: str
    port: int
    backup_port: int

    @property
    def address(self) -> str:
        return f"{self.host}:{self.port}"

    def query(self, text: str, *, accept: str = "application/json", **parameters: str) -> Answer:
        """POST /query; ``parameters`` are in the URL, because the server ignores ``pretty`` in the body."""
        body = urllib.parse.urlencode({"q": text}).encode()
        url = f"http://{self.address}/query?{urllib.parse.urlencode(parameters)}"
        return request("POST", url, body, {"Accept": accept})

    def result(self, statement: str, **parameters: str) -> dict[str, Any]:
        """Run one statement; returns its result, with series or an error."""
        return dict(self.query(statement, **parameters).json["results"][0])

    def try_write(self, database: str, body: bytes) -> Answer:
        """POST /write and return the response, whatever its status."""
        return request("POST", f"http://{self.address}/write?{urllib.parse.urlencode({'db': database})}", body)

    def backup(self, target: Path, *flags: str) -> None:
        """Run `influxd backup`, which also flushes the WAL to data files."""
        address = f"{self.host}:{self.backup_port}"
        subprocess.run(["influxd", "backup", "-host", address, *flags, str(target)], check=True, capture_output=True)

    def write(self, database: str, lines: str) -> None:
        """Write lines that must all be accepted."""
        answer = self.try_write(database, lines.encode())
        assert answer.status == 204, answer.body


@contextmanager
def influxd(
    directory: Path, *, auth: bool = False, host: str = "127.0.0.1", http: Sequence[str] = (), sections: str = ""
) -> Iterator[Influxd]:
    """Run an influxd with its files in ``directory``, or skip the test if it is not installed.

    ``http`` lists additional lines for the ``[http]`` section, and ``sections`` holds additional configuration
    sections.
    """
    program = require("influxd")
    server = Influxd(host, free_port(host), free_port(host))
    config, log_path = directory / "influxd.conf", directory / "influxd.log"
    config.write_text(
        _CONFIG.format(
            directory=directory,
            host=host,
            port=server.port,
            backup_port=server.backup_port,
            auth=str(auth).lower(),
            http="\n".join(http),
            sections=sections,
        )
    )
    with log_path.open("wb") as log:
        process = subprocess.Popen([program, "-config", str(config)], stdout=log, stderr=subprocess.STDOUT)

    def answers() -> bool:
        assert process.poll() is None, log_path.read_text()
        try:
            return request("GET", f"http://{server.address}/ping", timeout_s=2).status == 204
        except OSError:
            return False

    try:
        wait_until(answers, "influxd answers", _START_TIMEOUT_S)
        # influxd opens its HTTP port before the listeners for Graphite and other protocols.
        wait_until(lambda: "Listening for signals" in log_path.read_text(), "all listeners are open", _START_TIMEOUT_S)
        yield server
    finally:
        process.kill()
        process.wait()
