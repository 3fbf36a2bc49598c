"""Measure what a node costs on a small host. Requires root, because writes are counted on loop devices.

    python -m benchmarks.small_host [--only idle,sensors,size] [--idle-s 3700] [--sensors-s 600]

    idle     CPU, memory and writes to the device without any client; an hour includes the flush of _internal
    sensors  writes to the device while 400 sensors each send one request every 10 seconds
    size     disk usage of a node with 256 MiB of memory that stores ten times its MAX SIZE

All systems run side by side. Prints a table and writes small_host.json and small_host.md.
"""

from __future__ import annotations

import argparse
import contextlib
import http.client
import itertools
import os
import random
import re
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from benchmarks._program import machine, names_from, print_progress, stop_servers_on_signal, write_results
from benchmarks.small_host.servers import SETTINGS, Server, running
from benchmarks.tsbs.processes import usage
from tests.helpers.control_group import ControlGroup

Figures = dict[str, float]
_PARTS = ("idle", "sensors", "size")
_SENSORS, _SENSOR_PERIOD_S = 400, 10
_SERIES, _FIELDS, _GROUPS_PER_LIMIT = 200, 10, 12
_VALUE_BYTES = 6.5
"""The approximate stored size of a random float, which only determines how much data a shard group gets."""


def idle(server: Server, arguments: argparse.Namespace) -> Figures:
    time.sleep(arguments.settle_s)
    os.sync()
    written, cpu_s, began_s = server.device.written_bytes(), usage(server.pid).cpu_s, time.monotonic()
    resident = []
    while (took_s := time.monotonic() - began_s) < arguments.idle_s:
        time.sleep(min(10, arguments.idle_s - took_s))
        resident.append(usage(server.pid).rss_bytes)
    anonymous = re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{server.pid}/status").read_text())
    assert anonymous is not None
    return {
        "idle CPU, % of a core": 100 * (usage(server.pid).cpu_s - cpu_s) / took_s,
        "idle writes to the device, MB per hour": (server.device.written_bytes() - written) / 1e6 * 3600 / took_s,
        "idle resident memory, median, MiB": sorted(resident)[len(resident) // 2] / 2**20,
        "idle resident memory, highest, MiB": max(resident) / 2**20,
        "idle memory without mapped files, at the end, MiB": int(anonymous[1]) / 1024,
    }


def _post(server: Server, connection: http.client.HTTPConnection, body: str) -> None:
    connection.request("POST", f"/write?{server.parameters}&precision=s", body)
    response = connection.getresponse()
    assert (text := response.read()) == b"", text


def sensors(server: Server, arguments: argparse.Namespace) -> Figures:
    values, began_s, written = random.Random(1), time.monotonic(), 0
    warm = 2 * _SENSORS
    requests = round(arguments.sensors_s / _SENSOR_PERIOD_S * _SENSORS)
    with contextlib.closing(http.client.HTTPConnection(server.api.address)) as connection:
        for number in range(warm + requests):
            time.sleep(max(0.0, began_s + number * _SENSOR_PERIOD_S / _SENSORS - time.monotonic()))
            if number == warm:
                written = server.device.written_bytes()
            sensor = number % _SENSORS
            line = f"unit{sensor % 12},domain=sensor,entity_id=sensor_{sensor} value={values.uniform(15, 25):.1f}"
            _post(server, connection, line)
    hours = requests * _SENSOR_PERIOD_S / _SENSORS / 3600
    return {"400 sensors, GB written per hour": (server.device.written_bytes() - written) / 1e9 / hours}


def size(server: Server, limit_bytes: int) -> Figures:
    """Replay a history until the node has stored ten times its limit, and sample the usage of its whole device."""
    server.api.rows(f"ALTER RETENTION POLICY autogen ON home SHARD DURATION 1h MAX SIZE {limit_bytes}B")
    values, peak, done = random.Random(1), [0], threading.Event()
    empty_bytes = server.device.used_bytes()
    steps = min(3600, round(limit_bytes / _GROUPS_PER_LIMIT / _VALUE_BYTES / _SERIES / _FIELDS))
    first_s = (int(time.time()) // 3600 - 2000) * 3600

    def sample() -> None:
        while not done.wait(0.02):
            peak[0] = max(peak[0], server.device.used_bytes() - empty_bytes)

    def fields() -> str:
        return ",".join(f"f{field}={values.random()}" for field in range(_FIELDS))

    choices = [fields() for _ in range(200_000)]
    threading.Thread(target=sample, daemon=True).start()
    stored = sent = 0
    with contextlib.closing(http.client.HTTPConnection(server.api.address)) as connection:
        for group in itertools.count():
            for first in range(0, steps, 10):
                times = [first_s + 3600 * group + step for step in range(first, min(first + 10, steps))]
                body = "".join(f"m,s={one} {values.choice(choices)} {at}\n" for at in times for one in range(_SERIES))
                _post(server, connection, body)
                sent += len(body)
            events = (server.device.path.parent / "log").read_text()
            stored = sum(map(int, re.findall(r'"shard group deleted for size".*"bytes": ?(\d+)', events)))
            if stored >= 9 * limit_bytes:
                break
    done.set()
    return {
        "size: line protocol sent, % of the limit": 100 * sent / limit_bytes,
        "size: expired shard groups, % of the limit": 100 * stored / limit_bytes,
        "size: highest usage of the device, % of the limit": 100 * peak[0] / limit_bytes,
        "size: usage at the end, % of the limit": 100 * (server.device.used_bytes() - empty_bytes) / limit_bytes,
    }


def measure(arguments: argparse.Namespace, work: Path) -> dict[str, Figures]:
    """Return the figures of each system."""
    figures: dict[str, Figures] = {name: {} for name in arguments.systems}
    for part in (one for one in (idle, sensors) if one.__name__ in arguments.only):
        print_progress(part.__name__)
        with contextlib.ExitStack() as stack, ThreadPoolExecutor(len(figures)) as pool:
            servers = [stack.enter_context(running(name, work / part.__name__ / name)) for name in figures]
            for name, found in zip(figures, pool.map(part, servers, itertools.repeat(arguments)), strict=True):
                figures[name] |= found
    if "size" in arguments.only and "dsdb" in figures:
        print_progress("size")
        with ControlGroup(256 << 20) as group, running("dsdb", work / "size", group.prefix) as server:
            figures["dsdb"] |= size(server, arguments.limit_mb * 10**6)
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--systems", type=names_from(SETTINGS), default=tuple(SETTINGS))
    parser.add_argument("--only", type=names_from(_PARTS), default=_PARTS)
    parser.add_argument("--settle-s", type=float, default=60, help="time between the start and the idle measurement")
    parser.add_argument("--idle-s", type=float, default=3700)
    parser.add_argument("--sensors-s", type=float, default=600)
    parser.add_argument("--limit-mb", type=int, default=100)
    parser.add_argument("--out", type=Path, default=Path("var/bench"), help="directory for the results")
    arguments = parser.parse_args()
    stop_servers_on_signal()
    where = machine()
    with tempfile.TemporaryDirectory(prefix="small-host-") as work:
        figures = measure(arguments, Path(work))
    names = dict.fromkeys(name for own in figures.values() for name in own)
    rows = [["", *figures], ["---"] * (1 + len(figures))]
    rows += [[name, *(f"{own[name]:.4g}" if name in own else "" for own in figures.values())] for name in names]
    text = "".join(f"| {' | '.join(row)} |\n" for row in rows)
    write_results(arguments.out, "small_host", {"machine": where, "figures": figures}, text)


if __name__ == "__main__":
    main()
