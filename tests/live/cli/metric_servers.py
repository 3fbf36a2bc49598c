"""Runs Debian's Prometheus and VictoriaMetrics as sources for `dsdb import`."""

from __future__ import annotations

import contextlib
import json
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pyarrow as pa

from tests.inputs.prometheus.requests import request_1
from tests.live.daemons import free_port, wait_until

HOST = "127.57.5.1"
EXTERNAL_LABELS = {"cluster": "eu", "replica": "a"}


def fetch(url: str, body: bytes | None = None, headers: dict[str, str] | None = None) -> bytes:
    with urllib.request.urlopen(urllib.request.Request(url, body, headers or {}), timeout=120) as response:
        return response.read()


def remote_write(url: str, *all_series: bytes) -> None:
    headers = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}
    fetch(url, pa.compress(request_1(*all_series), "snappy", asbytes=True), headers)


@contextlib.contextmanager
def _running(root: Path, command: list[str], ready_url: str) -> Iterator[None]:
    def is_ready() -> bool:
        assert process.poll() is None, (root / "log").read_text()
        try:
            return bool(fetch(ready_url))
        except urllib.error.HTTPError as error:
            error.close()
        except OSError:
            pass
        return False

    with (root / "log").open("wb") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            wait_until(is_ready, f"{command[0]} is ready", 120)
            yield
        finally:
            process.kill()


@contextlib.contextmanager
def prometheus(root: Path, *flags: str, prefix: str = "", **config: object) -> Iterator[str]:
    """Run Prometheus on the data in ``root/data``, and provide its base URL."""
    root.mkdir(exist_ok=True)
    (root / "config.yml").write_text(json.dumps({"global": {"external_labels": EXTERNAL_LABELS}, **config}))
    address = f"{HOST}:{free_port(HOST)}"
    command = [
        *("prometheus", f"--config.file={root}/config.yml", f"--storage.tsdb.path={root}/data"),
        *(f"--web.listen-address={address}", f"--web.route-prefix={prefix or '/'}"),
        *("--storage.tsdb.retention.time=100y", "--storage.tsdb.min-block-duration=2h"),
        *("--web.enable-remote-write-receiver", "--enable-feature=native-histograms", *flags),
    ]
    with _running(root, command, f"http://{address}{prefix}/-/ready"):
        yield f"http://{address}{prefix}"


@contextlib.contextmanager
def victoria_metrics(root: Path, *flags: str) -> Iterator[str]:
    """Run VictoriaMetrics, and provide its base URL."""
    root.mkdir(exist_ok=True)
    address = f"{HOST}:{free_port(HOST)}"
    command = ["victoria-metrics", f"-storageDataPath={root}/data", f"-httpListenAddr={address}"]
    with _running(root, [*command, "-retentionPeriod=50y", *flags], f"http://{address}/health"):
        yield f"http://{address}"


def flush(url: str, samples: int) -> None:
    """Wait until VictoriaMetrics can return the samples that it has received."""

    def has_all() -> bool:
        fetch(f"{url}/internal/force_flush")
        lines = fetch(f"{url}/metrics").splitlines()
        return sum(float(line.split()[1]) for line in lines if line.startswith(b'vm_rows{type="storage/')) >= samples

    wait_until(has_all, "VictoriaMetrics has stored the samples", 120, 0.2)
    fetch(f"{url}/internal/force_flush")


def create_blocks(file: Path, root: Path) -> None:
    """Convert an OpenMetrics file to the data of ``prometheus(root)``."""
    command = ["promtool", "tsdb", "create-blocks-from", "openmetrics", "--max-block-duration=1000h"]
    subprocess.run([*command, file, root / "data"], check=True, capture_output=True)
