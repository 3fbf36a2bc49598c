"""Measure the CPU time of remote write 1.0 and 2.0, and of native histograms in DSDB and in Prometheus.

    python -m benchmarks.remote_write [--only floats|histograms] [--series 2000] [--scrapes 480] [--samples 500]

The float series are those of benchmarks.prometheus. In version 2.0, each also has a type and a help text. The
histograms count log-normal latencies at schema 3, which is a bucket factor of 1.1.

The CPU time covers the whole server from the first request to the end of its shutdown, so it includes creating the
series and flushing all samples. The disk space is measured after the shutdown, and excludes the WAL. It is not shown
for Prometheus, which does not flush.
"""

from __future__ import annotations

import argparse
import resource
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from benchmarks._program import print_progress, stop_servers_on_signal
from benchmarks._scrapes import float_scrapes, histogram_labels, histogram_scrapes, http_request, request_bodies
from benchmarks.prometheus import all_labels, send
from benchmarks.promql import Prometheus
from benchmarks.tsbs.systems import HOST, Dsdb

if TYPE_CHECKING:
    from collections.abc import Sequence

    from benchmarks.tsbs.systems import System

_CONNECTIONS = 4


class _Dsdb(Dsdb):
    flush_after = "10m"


class HistogramPrometheus(Prometheus):
    """Prometheus with native histograms enabled."""

    def _command(self) -> list[str]:
        return [*super()._command(), "--enable-feature=native-histograms"]


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", choices=("floats", "histograms"))
    parser.add_argument("--series", type=int, default=2_000, help="the number of histogram series")
    parser.add_argument("--targets", type=int, default=10, help="the number of targets with 1,020 float series each")
    parser.add_argument("--scrapes", type=int, default=480)
    parser.add_argument("--samples", type=int, default=500, help="samples per request")
    parser.add_argument("--host", default=HOST, help="the loopback address of the servers")
    return parser.parse_args()


def measure(system: System, version: int, scrapes: Sequence[Sequence[bytes]]) -> float:
    """Send the request bodies of all scrapes, stop the server, and return its CPU seconds."""
    path = f"/api/v1/prom/write?db={system.database}" if isinstance(system, Dsdb) else "/api/v1/write"
    # Each series stays on one connection, because Prometheus rejects samples that are out of order.
    requests = [
        [http_request(path, version, body) for bodies in scrapes for body in bodies[start::_CONNECTIONS]]
        for start in range(_CONNECTIONS)
    ]
    system.create_database()
    before_s = system.usage().cpu_s + _children_cpu_s()
    with ThreadPoolExecutor(_CONNECTIONS) as threads:
        list(threads.map(partial(send, system), requests))
    system.stop()
    return _children_cpu_s() - before_s


def _children_cpu_s() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def main() -> int:
    chosen = options()
    stop_servers_on_signal()
    print(f"{'samples':11} {'server':11} {'version':>7} {'µs CPU':>8} {'bytes':>7}")
    for name in [chosen.only] if chosen.only else ["floats", "histograms"]:
        are_floats = name == "floats"
        labels = list(all_labels(chosen.targets)) if are_floats else histogram_labels(chosen.series)
        count = len(labels) * chosen.scrapes
        for version in (1, 2):
            samples = (float_scrapes if are_floats else histogram_scrapes)(len(labels), chosen.scrapes)
            scrapes = list(request_bodies(labels, samples, version, chosen.samples, are_floats=are_floats))
            for kind in (_Dsdb,) if are_floats or version == 2 else (HistogramPrometheus, _Dsdb):
                if missing := kind.missing():
                    print_progress(missing)
                    continue
                with tempfile.TemporaryDirectory() as root, kind(Path(root), host=chosen.host) as system:
                    cpu_us = measure(system, version, scrapes) / count * 1e6
                    size = f"{system.data_bytes() / count:.2f}" if kind is _Dsdb else ""
                    print(f"{name:11} {kind.name:11} {version:>7.1f} {cpu_us:>8.3f} {size:>7}", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
