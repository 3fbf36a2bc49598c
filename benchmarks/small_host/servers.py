"""DSDB and InfluxDB 2.x with their default flush and self-monitoring settings, each on its own device."""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from benchmarks.small_host.device import Device, loop_device
from benchmarks.tsbs.systems import Influxdb2
from tests.live.daemons import Daemon, wait_until
from tests.live.preloaded import DSDBD

SETTINGS = {
    "influxdb2": (),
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
    parameters: str
    """The URL parameters of a write."""


@contextlib.contextmanager
def _influxdb(device: Device) -> Iterator[Server]:
    system = Influxdb2(device.path, "home")
    system.flushes_early = False
    with system:
        system.create_database()
        assert system.process is not None
        api = Daemon(device.path, system.host, system.port)
        yield Server(api, system.process.pid, device, system.database_parameters())


@contextlib.contextmanager
def _dsdb(name: str, device: Device, prefix: Sequence[str]) -> Iterator[Server]:
    """Run DSDB. Its log is on another device."""
    with (device.path.parent / "log").open("wb") as log:
        api = Daemon(device.path, settings={"data": SETTINGS[name]}, monitored=True, balanced=True)
        command = [*prefix, str(DSDBD), "-config", str(api.write_config())]
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

        def has_database() -> bool:
            with contextlib.suppress(OSError, ValueError):
                return api.query("CREATE DATABASE home").get("results") == [{"statement_id": 0}]
            return False

        try:
            wait_until(has_database, f"{name} has started", 60)
            yield Server(api, process.pid, device, "db=home")
        finally:
            process.kill()
            process.wait()


@contextlib.contextmanager
def running(name: str, directory: Path, prefix: Sequence[str] = ()) -> Iterator[Server]:
    """Run a system with the database ``home``."""
    with (
        loop_device(directory) as device,
        _influxdb(device) if name == Influxdb2.name else _dsdb(name, device, prefix) as server,
    ):
        yield server
