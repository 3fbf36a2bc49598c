"""Compare the PromQL query times of DSDB, Prometheus and VictoriaMetrics.

    python -m benchmarks.promql [--dsdb-only] [--hosts 25] [--hours 6] [--seconds 3]

Every server receives the same samples by remote write: 117 series per host at an interval of 15 s, of which 64 belong
to the counter node_cpu_seconds_total. DSDB and VictoriaMetrics then flush and compact them, and Prometheus keeps them
in its head block. VictoriaMetrics' result cache is disabled. The results of each query are compared, and the servers
then take turns running it, each on one keep-alive connection and without compression.

Prints the median wall time and the server's mean CPU time per query, and the ratios of DSDB's times to the times of
each other server. The exit status is 1 if the results differ.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import statistics
import sys
import tempfile
import time
import urllib.parse
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np
import pyarrow as pa

from benchmarks._program import machine, print_progress, stop_servers_on_signal
from benchmarks.prometheus import send
from benchmarks.tsbs.systems import HOST, Dsdb, ServerFailed, System, VictoriaMetrics
from tests.inputs.prometheus.requests import request_1, series

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    import numpy.typing as npt

    from benchmarks.tsbs.queries import Query

    Values = npt.NDArray[np.float64]

START_S = 1_767_657_600
"""A midnight in the past, because VictoriaMetrics rejects samples from the future."""
_INTERVAL_S = 15
WARM_UP_S = 600
"""The time between the first scrape and the start of the longest query, so that every window is full."""
_SCRAPES_PER_REQUEST = 20
_MODES = ("idle", "iowait", "irq", "nice", "softirq", "steal", "system", "user")
_BOUNDS = ("0.005", "0.01", "0.025", "0.05", "0.1", "0.25", "0.5", "1", "2.5", "5", "10", "+Inf")
_GAUGES = ("load1", "load5", "procs_running")
_SAMPLE = np.dtype([("head", "u1", 3), ("value", "<f8"), ("time_tag", "u1"), ("time", "u1", 6)])
"""The protobuf encoding of a sample whose timestamp takes six bytes."""
HEADING = f"{'query':24} {'series':>6} {'server':18} {'wall ms':>9} {'CPU ms':>9} {'DSDB ÷ wall':>11} DSDB ÷ CPU"
_TURNS = 5
_TOLERANCES = {"prometheus": 1e-9, "victoria-metrics": 0.05}
"""The allowed relative differences from DSDB. VictoriaMetrics' rate also uses the sample before the window."""


@dataclass(frozen=True)
class Case:
    """A query that ends at the last scrape. ``hours`` is None for the whole data set, and 0 for an instant query."""

    name: str
    expression: str
    hours: float | None
    step_s: int = 0
    tolerance: float = 0


_SUM = "sum by (instance, mode) (rate(node_cpu_seconds_total[5m]))"
CASES = (
    Case("one series, 1 h", 'node_load1{instance="web0.example.org:9100"}', 1, 15),
    Case("sum by (rate)", _SUM, None, 60),
    Case("sum by (rate), instant", _SUM, 0),
    Case("ratio of two gauges", "node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes", None, 60),
    Case(
        "histogram_quantile",
        "histogram_quantile(0.9, sum by (le, handler) (rate(http_request_duration_seconds_bucket[5m])))",
        None,
        60,
    ),
    Case("rate, all series, 1 h", "rate(node_cpu_seconds_total[5m])", 1, 15),
)


class Prometheus(System):
    """A Prometheus server that receives remote write and keeps all samples in its head block."""

    name = "prometheus"
    program = "prometheus"
    quiet_s = 0.0
    block_duration = "7d"

    def _command(self) -> list[str]:
        (self.root / "prometheus.yml").write_text("")
        return [
            str(self.program),
            f"--config.file={self.root}/prometheus.yml",
            f"--storage.tsdb.path={self.data_directory()}",
            f"--web.listen-address={self.host}:{self.port}",
            "--web.enable-remote-write-receiver",
            f"--storage.tsdb.min-block-duration={self.block_duration}",
            f"--storage.tsdb.max-block-duration={self.block_duration}",
        ]

    def _ready(self) -> bool:
        return self.get("/-/ready").status == 200

    def create_database(self) -> None:
        """Do nothing, because Prometheus has no databases."""

    def query_path(self, query: Query) -> str:
        """Raise ServerFailed, because the TSBS data is line protocol, which Prometheus does not accept."""
        raise ServerFailed(f"{self.name} cannot run the TSBS query {query.kind}")

    def data_directory(self) -> Path:
        """Return the directory that contains the WAL and the chunks."""
        return self.root / "data"

    def _busy(self) -> bool:
        return False


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--dsdb-only", action="store_true", help="do not run Prometheus and VictoriaMetrics")
    parser.add_argument("--hosts", type=int, default=25)
    parser.add_argument("--hours", type=float, default=6)
    parser.add_argument("--seconds", type=float, default=3, help="the measuring time for each query and server")
    parser.add_argument("--only", default="", help="run only the queries whose names contain this string")
    parser.add_argument("--host", default=HOST, help="the loopback address of the servers")
    parser.add_argument("--work", type=Path, default=None, help="directory for the servers' files")
    return parser.parse_args()


def host_series(host: int, scrapes: int) -> Iterator[tuple[dict[str, str], Values]]:
    """Yield the labels and values of each series of a host."""
    random = np.random.default_rng(host)
    common = {"instance": f"web{host}.example.org:9100", "job": "node"}
    for cpu in range(8):
        for mode in _MODES:
            ticks = random.uniform(0.9, 1.1, scrapes) * (1000 if mode == "idle" else random.uniform(20, 100))
            labels = {"__name__": "node_cpu_seconds_total", "cpu": str(cpu), "mode": mode}
            yield common | labels, (random.integers(10**7) + ticks.round().cumsum()) / 100
    for handler in ("/", "/api", "/login", "/search"):
        counts = random.integers(90, 110, (len(_BOUNDS), scrapes)) * random.integers(1, 9, (len(_BOUNDS), 1))
        for bound, values in zip(_BOUNDS, counts.cumsum(axis=0).cumsum(axis=1), strict=True):
            yield common | {"__name__": "http_request_duration_seconds_bucket", "handler": handler, "le": bound}, values
    available = 2**33 + 4096.0 * random.integers(-500, 501, scrapes).cumsum()
    yield common | {"__name__": "node_memory_MemAvailable_bytes"}, available
    yield common | {"__name__": "node_memory_MemTotal_bytes"}, np.full(scrapes, 2.0**34)
    for name in _GAUGES:
        yield common | {"__name__": f"node_{name}"}, random.uniform(0.5, 4, scrapes).round(2)


def encode_samples(times_ms: npt.NDArray[np.int64], values: Values) -> npt.NDArray[np.void]:
    """Return the protobuf encoding of each value. The last axis of ``values`` corresponds to the timestamps."""
    samples = np.empty(values.shape, _SAMPLE)
    samples["head"], samples["time_tag"] = (0x12, _SAMPLE.itemsize - 2, 0x09), 0x10
    samples["value"] = values
    samples["time"] = (times_ms[:, None] >> np.arange(0, 42, 7) & 0x7F) | [0x80, 0x80, 0x80, 0x80, 0x80, 0]
    return samples


def write_bodies(hosts: int, scrapes: int) -> Iterator[bytes]:
    """Yield remote write bodies in time order. Each host is scraped at a different offset within the interval."""
    encoded = []
    for host in range(hosts):
        times_ms = (START_S + np.arange(scrapes) * _INTERVAL_S) * 1000 + 1 + host * 577 % 14_000
        for labels, values in host_series(host, scrapes):
            encoded.append((series(dict(sorted(labels.items()))), encode_samples(times_ms, values)))
    for first in range(0, scrapes, _SCRAPES_PER_REQUEST):
        parts = [labels + samples[first : first + _SCRAPES_PER_REQUEST].tobytes() for labels, samples in encoded]
        yield pa.compress(request_1(*parts), codec="snappy", asbytes=True)


def load(system: System, bodies: Sequence[bytes]) -> None:
    """Write the samples and wait until the server is idle."""
    path = f"/api/v1/prom/write?db={system.database}" if isinstance(system, Dsdb) else "/api/v1/write"
    head = f"POST {path} HTTP/1.1\r\nHost: {system.host}\r\n"
    head += "Content-Encoding: snappy\r\nContent-Type: application/x-protobuf\r\n"
    print_progress(f"loading {system.name}")
    system.create_database()
    send(system, [f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body for body in bodies])
    system.settle()


def request_path(system: System, case: Case, hours: float) -> str:
    """Return the path of a case's GET request, for a data set that covers ``hours``."""
    end_s = START_S + WARM_UP_S + round(hours * 3600)
    prefix = f"/prometheus/{system.database}" if isinstance(system, Dsdb) else ""
    parameters: dict[str, object] = {"query": case.expression}
    if isinstance(system, VictoriaMetrics):
        parameters["nocache"] = 1
    if not case.step_s:
        return f"{prefix}/api/v1/query?{urllib.parse.urlencode(parameters | {'time': end_s})}"
    parameters |= {"start": end_s - round(min(case.hours or hours, hours) * 3600), "end": end_s, "step": case.step_s}
    return f"{prefix}/api/v1/query_range?{urllib.parse.urlencode(parameters)}"


def fetch(system: System, path: str) -> dict[str, Values]:
    """Run a query and return the timestamps and values of each series, keyed by its labels."""
    with system.connect() as connection:
        result = json.loads(system.get_result(connection, path, path))["data"]["result"]
    if not result:
        raise ServerFailed(f"{system.name}: {path} returned no series")
    return {
        json.dumps(one["metric"], sort_keys=True): np.array(one.get("values") or [one["value"]], float)
        for one in result
    }


def difference(ours: dict[str, Values], theirs: dict[str, Values], tolerance: float) -> str | None:
    """Describe the first difference between two results, or return None."""
    if ours.keys() != theirs.keys():
        return f"only one result has the series {min(ours.keys() ^ theirs.keys())}"
    for labels, samples in ours.items():
        if not np.array_equal(samples[:, 0], theirs[labels][:, 0]):
            return f"the timestamps of {labels} differ"
        if not np.allclose(samples[:, 1], theirs[labels][:, 1], rtol=tolerance, atol=0):
            return f"the values of {labels} differ by up to {np.abs(samples - theirs[labels]).max():g}"
    return None


def measure(paths: dict[System, str], seconds: float) -> dict[System, tuple[float, float]]:
    """Return the median wall time and the mean CPU time of each server's query, in milliseconds."""
    walls_s: dict[System, list[float]] = {system: [] for system in paths}
    cpu_s = dict.fromkeys(paths, 0.0)
    with contextlib.ExitStack() as stack:
        connections = {system: stack.enter_context(system.connect()) for system in paths}
        for _ in range(_TURNS):
            for system, path in paths.items():
                cpu_s[system] -= system.usage().cpu_s
                now_s = time.perf_counter()
                deadline_s = now_s + seconds / _TURNS
                while now_s < deadline_s:
                    system.get_result(connections[system], path, path)
                    started_s, now_s = now_s, time.perf_counter()
                    walls_s[system].append(now_s - started_s)
                cpu_s[system] += system.usage().cpu_s
    return {one: (statistics.median(walls) * 1000, cpu_s[one] / len(walls) * 1000) for one, walls in walls_s.items()}


def run_case(case: Case, systems: Sequence[System], hours: float, seconds: float) -> bool:
    """Measure a query and print a row for each server. Return True if all results agree with the first server's."""
    paths = {system: request_path(system, case, hours) for system in systems}
    ours = fetch(systems[0], paths[systems[0]])
    differences = {
        one: difference(ours, fetch(one, paths[one]), case.tolerance or _TOLERANCES[one.name]) for one in systems[1:]
    }
    times = measure(paths, seconds)
    our_wall_ms, our_cpu_ms = times[systems[0]]
    for system, (wall_ms, cpu_ms) in times.items():
        row = f"{case.name:24} {len(ours):>6} {system.name:18} {wall_ms:>9.2f} {cpu_ms:>9.2f}"
        if system in differences:
            row += f" {our_wall_ms / wall_ms:>11.2f} {our_cpu_ms / cpu_ms if cpu_ms else np.nan:>10.2f}"
        if found := differences.get(system):
            row += f"  DIFFERENT RESULT: {found}"
        print(row, flush=True)
    return not any(differences.values())


def main() -> int:
    chosen = options()
    stop_servers_on_signal()
    machine()
    bodies = list(write_bodies(chosen.hosts, (WARM_UP_S + round(chosen.hours * 3600)) // _INTERVAL_S))
    with tempfile.TemporaryDirectory(dir=chosen.work) as root, contextlib.ExitStack() as stack:
        systems = []
        for kind in (Dsdb,) if chosen.dsdb_only else (Dsdb, Prometheus, VictoriaMetrics):
            if missing := kind.missing():
                print_progress(f"SKIPPED: {missing}")
                continue
            systems.append(stack.enter_context(kind(Path(root) / kind.name, host=chosen.host)))
            load(systems[-1], bodies)
        print(HEADING)
        agree = [run_case(case, systems, chosen.hours, chosen.seconds) for case in CASES if chosen.only in case.name]
    return 0 if all(agree) else 1


if __name__ == "__main__":
    sys.exit(main())
