"""Compare the Graphite (TCP) and line protocol (UDP) inputs with InfluxDB's, and count lost points.

    python -m benchmarks.inputs [--rates 200000,0] [--seconds 10] [--names 1000] [--only graphite,udp]

One process sends on one connection, at the given number of lines per second, or as fast as possible if the rate is 0.
Each load runs on a fresh server of each system:

    graphite   lines over TCP, whose names a template splits into ten measurements
    names      the same lines without a template, so that each name is a measurement
    udp        the same points as line protocol, in datagrams of up to 1,400 bytes

The stored points are then counted and compared with the number sent and with the losses that the server reports.
"stored after" is the delay between sending and storing the last line; a partial batch waits for one second.
"""

from __future__ import annotations

import argparse
import random
import socket
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING

from benchmarks._cluster import start_process
from benchmarks._program import installed_systems, print_progress, stop_servers_on_signal
from benchmarks.tsbs.report import markdown, number
from benchmarks.tsbs.systems import HOST, Dsdb, InfluxApi, Influxdb
from tests.live.daemons import free_port

if TYPE_CHECKING:
    from collections.abc import Iterator
    from multiprocessing.connection import Connection as Pipe

LOADS = ("graphite", "names", "udp")
_START_S = 1_767_225_600
_METRICS = 10
"""The number of metric names per host, which is also the number of measurements when the template is used."""
_ROUNDS = 16
"""The number of rounds of random values that are generated. They are then reused with later timestamps."""
_DATAGRAM_BYTES = 1_400
_TICK_S = 0.005
_QUIET_S = 3.0
"""Ingestion is considered finished when the number of stored points has not grown for this many seconds."""
_SECTIONS = """
[[graphite]]
enabled = true
bind-address = "{host}:{port}"
database = "benchmark"
{templates}
[[udp]]
enabled = true
bind-address = "{host}:{port}"
database = "benchmark"
"""


class _Listening(InfluxApi):
    """A server that also has a Graphite listener and a UDP line protocol listener, on the same port number."""

    input_port = 0
    has_template = True

    def _command(self) -> list[str]:
        command = super()._command()
        self.input_port = free_port(HOST)
        templates = 'templates = ["servers.* .host.measurement*"]' if self.has_template else ""
        with Path(command[-1]).open("a") as file:
            file.write(_SECTIONS.format(host=HOST, port=self.input_port, templates=templates))
        return command

    def stored(self) -> int:
        """Return the number of points in the database."""
        counted = self.statement("SELECT count(value) FROM /.*/").get("series", [])
        return sum(series["values"][0][1] for series in counted)

    def counters(self, name: str) -> dict[str, int]:
        """Return the SHOW STATS counters of a listener."""
        found = [one for one in self.statement("SHOW STATS").get("series", []) if one["name"] == name]
        return {} if not found else dict(zip(found[0]["columns"], found[0]["values"][0], strict=True))


class ListeningDsdb(_Listening, Dsdb):
    """A DSDB server with the Graphite and UDP listeners enabled."""


class ListeningInfluxdb(_Listening, Influxdb):
    """An InfluxDB 1.x server with the Graphite and UDP listeners enabled."""


def rounds(load: str, names: int) -> Iterator[bytes]:
    """Yield an endless sequence of rounds, each with one line per name and ``@`` in place of the timestamp."""
    chance = random.Random(5)
    made = []
    for _ in range(_ROUNDS):
        lines = []
        for name in range(names):
            host, metric = divmod(name, _METRICS)
            value = chance.uniform(0, 1000)
            if load == "udp":
                lines.append(f"metric{metric},host=web{host} value={value:.6f} @000000000\n")
            else:
                lines.append(f"servers.web{host}.metric{metric} {value:.6f} @\n")
        made.append("".join(lines).encode())
    while True:
        yield from made


def packets(load: str, names: int, lines: int) -> list[bytes]:
    """Return the packets to send: datagrams of complete lines for UDP, or arbitrary slices of the stream for TCP."""
    seconds = range(_START_S, _START_S + -(-lines // names))
    body = b"".join(
        made.replace(b"@", str(at).encode()) for at, made in zip(seconds, rounds(load, names), strict=False)
    )
    if load != "udp":
        return [body[at : at + _DATAGRAM_BYTES] for at in range(0, len(body), _DATAGRAM_BYTES)]
    found, at = [], 0
    while at < len(body):
        end = body.rfind(b"\n", at, at + _DATAGRAM_BYTES) + 1
        found.append(body[at:end])
        at = end
    return found


def send(pipe: Pipe, load: str, names: int, lines: int, rate: int, port: int) -> None:
    """Send all packets at an even rate, and report the elapsed time on the pipe. Runs in a child process."""
    made = packets(load, names, lines)
    per_s = rate * len(made) / lines
    kind = socket.SOCK_DGRAM if load == "udp" else socket.SOCK_STREAM
    with socket.socket(socket.AF_INET, kind) as sock:
        sock.connect((HOST, port))
        pipe.send(sum(packet.count(b"\n") for packet in made))
        pipe.recv()
        began_s = time.monotonic()
        for sent, packet in enumerate(made):
            while rate and sent > (time.monotonic() - began_s) * per_s:
                time.sleep(_TICK_S)
            sock.sendall(packet)
        pipe.send(time.monotonic() - began_s)
        pipe.recv()


def measure(system: _Listening, load: str, names: int, rate: int, seconds: float) -> list[str]:
    """Run one load on one system, and return its row of the result table."""
    lines = int((rate or 200_000) * seconds)
    process, pipe = start_process(send, load, names, lines, rate, system.input_port)
    lines = pipe.recv()
    cpu_s, began_s = system.usage().cpu_s, time.monotonic()
    pipe.send("go")
    sent_s = pipe.recv()
    stored, changed_s = 0, time.monotonic()
    while stored < lines and time.monotonic() - changed_s < _QUIET_S:
        time.sleep(0.1)
        if (now := system.stored()) > stored:
            stored, changed_s = now, time.monotonic()
    pipe.send("end")
    process.join()
    cpu_us = (system.usage().cpu_s - cpu_s) / lines * 1e6
    counters = system.counters("udp" if load == "udp" else "graphite")
    told = {name: counters[name] for name in ("packetsLost", "pointsDropped", "pointsParseFail") if counters.get(name)}
    return [
        f"{load}, {f'{rate:,} lines/s' if rate else 'maximum rate'}",
        system.name,
        number(lines / sent_s),
        number(stored / (changed_s - began_s)),
        number(changed_s - began_s - sent_s),
        f"{lines - stored:,} of {lines:,}",
        ", ".join(f"{name} {count:,}" for name, count in told.items()) or "none",
        number(cpu_us),
    ]


def main() -> None:
    """Measure each load with each system, and print the table."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--systems", default="dsdb,influxdb")
    parser.add_argument(
        "--rates", default="200000,0", help="comma-separated rates in lines per second; 0 means unlimited"
    )
    parser.add_argument("--seconds", type=float, default=10.0, help="duration of each load at its rate")
    parser.add_argument("--names", type=int, default=1_000)
    parser.add_argument("--only", default=",".join(LOADS), help="comma-separated loads to run")
    arguments = parser.parse_args()
    stop_servers_on_signal()
    classes = {one.name: one for one in (ListeningDsdb, ListeningInfluxdb)}
    rows = [
        [
            "load",
            "system",
            "sent/s",
            "stored/s",
            "storage lag, s",
            "lines lost",
            "server error counters",
            "server CPU, µs per line",
        ]
    ]
    for load in arguments.only.split(","):
        for rate in map(int, arguments.rates.split(",")):
            for name in installed_systems(arguments.systems):
                with tempfile.TemporaryDirectory(prefix="inputs-") as directory:
                    system = classes[name](Path(directory))
                    system.has_template = load != "names"
                    with system:
                        system.create_database()
                        rows.append(measure(system, load, arguments.names, rate, arguments.seconds))
                print_progress(" | ".join(rows[-1]))
    print(markdown(rows))


if __name__ == "__main__":
    main()
