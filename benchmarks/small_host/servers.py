"""DSDB and InfluxDB with their default settings, including self-monitoring, each on its own device."""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from benchmarks.small_host.device import Device, loop_device
from tests.live.daemons import Daemon, free_port, wait_until
from tests.live.preloaded import DSDBD

SETTINGS = {
    "influxdb": (),
    "dsdb": (),
    "dsdb-sync-10s": ('wal-sync-interval = "10s"',),
}
"""The additional ``[data]`` settings of each system."""


@dataclass(frozen=True)
class Server:
    """A running server. ``api`` sends requests to it."""

    api: Daemon
    pid: int
    device: Device


def _influxd(api: Daemon) -> list[str]:
    root, path = api.root, api.root / "influxdb.conf"
    path.write_text(
        f'reporting-disabled = true\nbind-address = "{api.host}:{free_port()}"\n[meta]\ndir = "{root}/meta"\n'
        f'[data]\ndir = "{root}/data"\nwal-dir = "{root}/wal"\n[http]\nbind-address = "{api.address}"\n'
    )
    return ["influxd", "-config", str(path)]


@contextlib.contextmanager
def running(name: str, directory: Path, prefix: Sequence[str] = ()) -> Iterator[Server]:
    """Run a system with the database ``home``. Its log is on another device."""
    with loop_device(directory) as device, (directory / "log").open("wb") as log:
        api = Daemon(device.path, settings={"data": SETTINGS[name]}, monitored=True, balanced=True)
        command = _influxd(api) if name == "influxdb" else [str(DSDBD), "-config", str(api.write_config())]
        process = subprocess.Popen([*prefix, *command], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

        def has_database() -> bool:
            with contextlib.suppress(OSError, ValueError):
                return api.query("CREATE DATABASE home").get("results") == [{"statement_id": 0}]
            return False

        try:
            wait_until(has_database, f"{name} has started", 60)
            yield Server(api, process.pid, device)
        finally:
            process.kill()
            process.wait()
