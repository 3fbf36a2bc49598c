"""Starts the servers that PromQL tests query: a DSDB node and Debian's Prometheus."""

from __future__ import annotations

import contextlib
import subprocess
import tempfile
import urllib.parse
import uuid
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from tests.helpers.tools import needs
from tests.live.daemons import Daemon, free_port, request, wait_until
from tests.reference.promql.api import Api

needs_prometheus = needs("prometheus")


def database_api(url: str, database: str) -> Api:
    """Return the client for a database of the DSDB node at ``url``."""
    return Api(f"{url}/prometheus/{database}", f"{url}/api/v1/prom/write?db={database}&consistency=all")


@contextlib.contextmanager
def running_node(host: str = "127.0.0.1", settings: Mapping[str, Sequence[str]] | None = None) -> Iterator[str]:
    """Start a DSDB node and yield its URL."""
    with tempfile.TemporaryDirectory() as root:
        node = Daemon(Path(root), host, settings=settings or {}, monitored=False)
        try:
            yield node.start().url("")
        finally:
            node.kill()


@contextlib.contextmanager
def new_database(url: str) -> Iterator[Api]:
    """Create a database with a unique name on the DSDB node at ``url``, and drop it afterwards."""
    name = f"promql_{uuid.uuid4().hex}"

    def run(statement: str) -> None:
        answer = request("POST", f"{url}/query", urllib.parse.urlencode({"q": statement}).encode())
        assert answer.status == 200 and b'"error"' not in answer.body, f"{statement}: {answer.body!r}"

    run(f"CREATE DATABASE {name} WITH REPLICATION 1")
    try:
        yield database_api(url, name)
    finally:
        run(f"DROP DATABASE {name}")


@contextlib.contextmanager
def running_prometheus(host: str = "127.0.0.1", config: str = "", port: int = 0) -> Iterator[Api]:
    """Start an empty Prometheus that accepts remote write. ``config`` is the content of its configuration file."""
    address = f"{host}:{port or free_port(host)}"
    with tempfile.TemporaryDirectory() as root:
        Path(root, "prometheus.yml").write_text(config)
        command = [
            "prometheus",
            f"--config.file={root}/prometheus.yml",
            f"--storage.tsdb.path={root}/data",
            f"--web.listen-address={address}",
            "--web.enable-remote-write-receiver",
            # Prometheus rejects samples that are more than half a block older than its newest sample.
            "--storage.tsdb.min-block-duration=100d",
            "--storage.tsdb.max-block-duration=100d",
        ]
        log_path = Path(root, "log")
        with log_path.open("wb") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

        def is_ready() -> bool:
            assert process.poll() is None, f"Prometheus exited:\n{log_path.read_text()[-2000:]}"
            with contextlib.suppress(OSError):
                return request("GET", f"http://{address}/-/ready").status == 200
            return False

        try:
            wait_until(is_ready, "Prometheus is ready", 60)
            yield Api(f"http://{address}", f"http://{address}/api/v1/write")
        finally:
            process.kill()
            process.wait()
