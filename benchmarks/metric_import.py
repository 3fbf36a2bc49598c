"""Measure `dsdb import` from Prometheus, VictoriaMetrics and an OpenMetrics file.

    python -m benchmarks.metric_import [--samples 10000000] [--series 2000] [--sources prometheus,victoria,file]

Each import is killed with SIGKILL after a third of the samples, and is then resumed. Every stored sample is read with
remote read and compared with the generated sample. Prints the total duration and CPU time of both runs, and the peak
memory of the importer. Exits with an error if a sample differs.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pyarrow as pa

from benchmarks._program import machine, names_from, print_progress, stop_servers_on_signal
from dsdbd.http.server.request_body import decompress_snappy
from dsdbd.model.histograms import messages
from tests.inputs.prometheus.requests import series
from tests.live.cli import metric_servers as servers
from tests.live.daemons import Cluster, Daemon
from tests.live.preloaded import DSDBD

SOURCES = ("prometheus", "victoria", "file")
_START_MS = 1_700_000_000_000
_METRICS = 100


def labels(number: int) -> dict[str, str]:
    return {"__name__": f"metric_{number % _METRICS}", "instance": f"host-{number // _METRICS}:9100", "job": "node"}


def samples(number: int, length: int) -> list[tuple[int, float]]:
    """Return a counter or a gauge with few enough digits that VictoriaMetrics stores it exactly."""
    rng = np.random.default_rng(number)
    time_ms = _START_MS + np.arange(length) * 15_000 + rng.integers(0, 20, length)
    values = rng.integers(0, 4000, length) / 4
    return list(zip(time_ms.tolist(), (values.cumsum() if number % 2 else values).tolist(), strict=True))


@contextlib.contextmanager
def filled(source: str, root: Path, count: int, length: int) -> Iterator[str]:
    """Provide the location of a source with ``count`` series."""
    if source == "victoria":
        with servers.victoria_metrics(root / source) as url:
            step = max(1, 20_000 // length)
            for first in range(0, count, step):
                batch = (series(labels(at), *samples(at, length)) for at in range(first, min(count, first + step)))
                servers.remote_write(f"{url}/api/v1/write", *batch)
            servers.flush(url, count * length)
            yield url
        return
    path = root / "metrics.txt"
    if not path.exists():
        with path.open("w") as file:
            for number in sorted(range(count), key=lambda number: number % _METRICS):
                name = '{__name__}{{instance="{instance}",job="{job}"}}'.format_map(labels(number))
                file.writelines(f"{name} {value} {time_ms / 1000:.3f}\n" for time_ms, value in samples(number, length))
            file.write("# EOF\n")
    if source == "file":
        yield str(path)
        return
    servers.create_blocks(path, root / source)
    with servers.prometheus(root / source) as url:
        yield url


def run(command: list[str], home: Path, kill_after: float) -> tuple[int, str, int]:
    """Run an import until it ends or has saved ``kill_after`` samples. Return its status, output and peak kB."""
    peak_kb, environ = 0, {**os.environ, "HOME": str(home)}
    with (home / "output").open("w") as output, subprocess.Popen(command, env=environ, stderr=output) as process:
        try:
            while process.poll() is None:
                with contextlib.suppress(OSError):
                    if found := re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text()):
                        peak_kb = int(found[1])
                    saved = (json.loads(path.read_text()) for path in home.glob(".dsdb_imports/*.json"))
                    if any(one["progress"]["accepted"] >= kill_after for one in saved):
                        break
                time.sleep(0.05)
        finally:
            process.kill()
    return process.returncode, (home / "output").read_text(), peak_kb


def compare(node: Daemon, source: str, count: int, length: int) -> None:
    """Exit unless the database has exactly the generated samples."""
    external = servers.EXTERNAL_LABELS if source == "prometheus" else {}
    for metric in range(_METRICS):
        query = {"end_timestamp_ms": 2 * _START_MS, "matchers": [{"name": b"__name__", "value": b"metric_%d" % metric}]}
        body = pa.compress(messages.ReadRequest(queries=[query]).SerializeToString(), "snappy", asbytes=True)
        packed = servers.fetch(node.url("/api/v1/prom/read", db=source), body)
        (result,) = messages.ReadResponse.FromString(decompress_snappy(packed, 1 << 30)).results
        stored = {}
        for one in map(messages.TimeSeries.FromString, result.timeseries):
            key = frozenset((label.name.decode(), label.value.decode()) for label in one.labels)
            stored[key] = [(sample.timestamp, sample.value) for sample in one.samples]
        numbers = range(metric, count, _METRICS)
        if stored != {frozenset((labels(at) | external).items()): samples(at, length) for at in numbers}:
            sys.exit(f"{source}: the samples of metric_{metric} differ")


def measure(source: str, root: Path, count: int, length: int) -> str:
    print_progress(f"{source}: loading the source")
    with filled(source, root, count, length) as location, contextlib.closing(Cluster(root / f"to-{source}")) as cluster:
        node = cluster.add(host=servers.HOST).start()
        print_progress(f"{source}: importing")
        command = [str(DSDBD.with_name("dsdb")), "import", "-host", node.address, "-database", source, location]
        before = os.times()
        killed, first, first_kb = run(command, root, count * length / 3)
        status, second, second_kb = run(command, root, float("inf"))
        after = os.times()
        if (
            killed != -9
            or status
            or "resuming after" not in second
            or f" {count * length:,} points stored" not in second
        ):
            sys.exit(f"{source}: the import was not interrupted, resumed and completed:\n{first}{second}")
        print_progress(second)
        compare(node, source, count, length)
    cpu_s = after.children_user + after.children_system - before.children_user - before.children_system
    return (
        f"{source}: {count * length:,} samples are equal; {after.elapsed - before.elapsed:.0f} s, "
        f"{cpu_s:.0f} s of CPU, peak memory {max(first_kb, second_kb) / 1024:.0f} MB"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--samples", type=int, default=10_000_000)
    parser.add_argument("--series", type=int, default=2_000)
    parser.add_argument("--sources", type=names_from(SOURCES), default=SOURCES)
    parser.add_argument("--work", type=Path, default=None, help="directory for the servers' files")
    options = parser.parse_args()
    stop_servers_on_signal()
    machine()
    with tempfile.TemporaryDirectory(dir=options.work) as root:
        for source in options.sources:
            print(measure(source, Path(root), options.series, options.samples // options.series), flush=True)


if __name__ == "__main__":
    main()
