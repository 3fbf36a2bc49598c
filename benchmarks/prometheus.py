"""Compare the Prometheus remote write throughput of DSDB, InfluxDB 1.x and VictoriaMetrics.

    python -m benchmarks.prometheus [--targets 50] [--scrapes 20] [--samples 500,2000] [--connections 8]

Each target has 1,020 series in 300 metrics with five to seven labels, similar to a node exporter. Samples are sent in
scrape order, --samples per request, over several connections, as Prometheus does when one connection is too slow. The
first scrape creates the series and is measured separately.

Prints the samples per second and each server's CPU time per sample. With --disk, also prints the disk space per sample,
including the series names and excluding the WAL.
"""

from __future__ import annotations

import argparse
import random
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import pyarrow as pa

from benchmarks._program import print_progress, stop_servers_on_signal
from benchmarks.tsbs.systems import HOST, SYSTEMS, Dsdb, ServerFailed, VictoriaMetrics
from dsdbd.model.histograms.messages import TimeSeries, WriteRequest

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from benchmarks.tsbs.systems import System

_START_MS = 1_797_636_000_000
_INTERVAL_MS = 15_000
_HEADERS = (
    "Content-Encoding: snappy\r\nContent-Type: application/x-protobuf\r\nX-Prometheus-Remote-Write-Version: 0.1.0"
)
_METRICS = 300


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--targets", type=int, default=50)
    parser.add_argument("--scrapes", type=int, default=20)
    parser.add_argument("--samples", default="500,2000", help="samples per request; one run for each number")
    parser.add_argument("--connections", type=int, default=8)
    parser.add_argument("--systems", default="dsdb,influxdb,victoria-metrics")
    parser.add_argument("--disk", action="store_true", help="also measure the disk space per sample")
    parser.add_argument("--work", type=Path, default=None, help="directory for the servers' files")
    return parser.parse_args()


def all_labels(targets: int) -> Iterator[dict[str, str]]:
    """Yield the labels of every series. Of every ten metrics, six have one series, two have four and two have ten."""
    for target in range(targets):
        common = {"env": "production", "instance": f"web{target}.example.org:9100", "job": "node", "region": "eu-1"}
        for number in range(_METRICS):
            labels = {"__name__": f"node_metric_{number:03}_bytes_total", **common}
            kind = number % 10
            if kind < 6:
                yield labels
            elif kind < 8:
                yield from (labels | {"device": f"eth{device}"} for device in range(4))
            else:
                yield from (labels | {"cpu": str(cpu), "mode": mode} for cpu in range(2) for mode in "abcde")


def bodies(series: Sequence[bytes], values: list[float], scrape: int, samples: int) -> Iterator[bytes]:
    """Yield the request bodies for one scrape, updating the counters in ``values``."""
    choose = random.Random(scrape)
    for start in range(0, len(series), samples):
        written = []
        for place in range(start, min(start + samples, len(series))):
            values[place] += choose.randrange(5_000) if place % 2 and place % 10 != 1 else 0
            sample = {"value": values[place], "timestamp": _START_MS + scrape * _INTERVAL_MS + place * 7 % 900}
            written.append(series[place] + TimeSeries(samples=[sample]).SerializeToString())
        yield pa.compress(WriteRequest(timeseries=written).SerializeToString(), codec="snappy", asbytes=True)


def measure(system: System, series: Sequence[bytes], scrapes: int, samples: int, connections: int) -> None:
    """Send all scrapes, and print the results for the first scrape and for the remaining scrapes."""
    path = "/api/v1/write" if isinstance(system, VictoriaMetrics) else f"/api/v1/prom/write?db={system.database}"
    values = [0.0 if place % 10 == 1 else float(place) for place in range(len(series))]
    system.create_database()
    for name, part in (("first scrape", range(1)), ("later scrapes", range(1, scrapes))):
        requests = [
            f"POST {path} HTTP/1.1\r\nHost: {HOST}\r\n{_HEADERS}\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body
            for scrape in part
            for body in bodies(series, values, scrape, samples)
        ]
        cpu_s, began_s = system.usage().cpu_s, time.perf_counter()
        with ThreadPoolExecutor(connections) as threads:
            list(threads.map(partial(send, system), [requests[start::connections] for start in range(connections)]))
        took_s, cpu_s = time.perf_counter() - began_s, system.usage().cpu_s - cpu_s
        count = len(part) * len(series)
        print(f"{samples:>8} {system.name:18} {name:14} {count / took_s:>10,.0f} {cpu_s / count * 1e6:>8.2f}")


def measure_disk(system: System, count: int, samples: int) -> None:
    """Print the disk space per sample for ``count`` samples, after a shutdown and again after compaction."""
    system.stop()
    flushed_bytes = system.data_bytes()
    system.start()
    system.settle()
    print(
        f"{samples:>8} {system.name:18} bytes per sample: {flushed_bytes / count:.2f} after shutdown, "
        f"{system.data_bytes() / count:.2f} after compaction"
    )


def send(system: System, requests: Sequence[bytes]) -> None:
    """Send requests sequentially over one connection, waiting for each response."""
    with system.connect() as connection:
        for request in requests:
            response = connection.exchange(request)
            if response.status not in (200, 204):
                raise ServerFailed(f"{system.name}: {response.status} {response.body[:500]!r}")


class _Dsdb(Dsdb):
    flush_after = "10m"
    """The default flush interval. Prometheus writes continuously, so flushes are triggered by size instead."""
    quiet_s = 65.0
    """DSDB looks for idle shards to compact once a minute."""


def main() -> int:
    chosen = options()
    stop_servers_on_signal()
    series = [
        TimeSeries(
            labels=[{"name": name.encode(), "value": value.encode()} for name, value in sorted(labels.items())]
        ).SerializeToString()
        for labels in all_labels(chosen.targets)
    ]
    print(f"{'samples':>8} {'server':18} {'':14} {'samples/s':>10} {'µs CPU':>8}")
    for samples in map(int, chosen.samples.split(",")):
        for name in chosen.systems.split(","):
            kind = _Dsdb if name == Dsdb.name else SYSTEMS[name]
            if missing := kind.missing():
                print_progress(missing)
                continue
            with tempfile.TemporaryDirectory(dir=chosen.work) as root, kind(Path(root) / name) as system:
                measure(system, series, chosen.scrapes, samples, chosen.connections)
                if chosen.disk:
                    measure_disk(system, chosen.scrapes * len(series), samples)
    return 0


if __name__ == "__main__":
    sys.exit(main())
