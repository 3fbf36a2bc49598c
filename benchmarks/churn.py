"""Measure the memory of a node under a cgroup limit while its series are replaced continuously.

    python -m benchmarks.churn [--minutes 60] [--memory 512m] [--rate 200] [--protocol prometheus] [--churn labels]
                               [--remove nothing] [--speed 1]

Every second, the client creates ``--rate`` series, and writes one point to each series that is younger than five
seconds and to 100 permanent series. It prints the memory over time and the points that were accepted and rejected. At
the end, it compares the stored points with the acknowledged ones, kills and restarts the node under the same limit,
and compares them again. The exit status is 1 if the node was killed, rejected a point of an existing series, or
returned a wrong result.
"""

from __future__ import annotations

import argparse
import itertools
import re
import sys
import tempfile
import time
from collections import Counter, deque
from dataclasses import dataclass, field
from pathlib import Path

import pyarrow as pa

from benchmarks._program import stop_servers_on_signal
from dsdbd.model.histograms.messages import TimeSeries, WriteRequest
from tests.helpers.control_group import ControlGroup
from tests.live.daemons import Daemon, request

_START_S = 1_767_225_600
_SHARD_S = 3_600
"""The shard duration if ``--speed`` is above 1, and the time range of each query that verifies the points."""
_METRICS = 50
_PERMANENT_SERIES = 100
_LIFETIME_TICKS = 5
_GENERATION_TICKS = 30
"""Series that were created within this many seconds share a label, by which they are deleted."""
_PERMANENT = -1
_MAX_RETRY_S = 120.0
_MAX_START_S = 300.0


@dataclass(frozen=True)
class _Series:
    measurement: str
    field: str
    tags: dict[str, str]


def _series(number: int, generation: int, churn: str) -> _Series:
    """Return a series with the labels of a Kubernetes pod."""
    pod = number if churn == "labels" or generation == _PERMANENT else 0
    unique = f"{pod * 0x9E3779B97F4A7C15 % (1 << 64):016x}"
    is_churned = generation != _PERMANENT
    tags = {
        "generation": str(generation),
        "instance": f"10.0.{pod % 7}.{pod % 200}:9100",
        "job": "kubernetes-pods",
        "namespace": f"team-{pod % 11}",
        "pod": f"checkout-service-{unique}",
    }
    measurement = f"container_metric_{number if churn == 'measurements' and is_churned else number % _METRICS}"
    return _Series(measurement, f"field_{number}" if churn == "fields" and is_churned else "value", tags)


def _lines(series: list[_Series], time_s: int, value: int) -> bytes:
    lines = (
        f"{one.measurement},{','.join(map('='.join, one.tags.items()))} {one.field}={value} {time_s}" for one in series
    )
    return "\n".join(lines).encode()


def _remote_write(series: list[_Series], time_s: int, value: int) -> bytes:
    samples = [{"timestamp": time_s * 1000, "value": value}]
    encoded = []
    for one in series:
        pairs = {"__name__": one.measurement, **one.tags}.items()
        labels = [{"name": name.encode(), "value": text.encode()} for name, text in pairs]
        encoded.append(TimeSeries(labels=labels, samples=samples).SerializeToString())
    body: bytes = pa.compress(WriteRequest(timeseries=encoded).SerializeToString(), "snappy", asbytes=True)
    return body


@dataclass
class _Client:
    """The client that writes the points. ``counts`` and ``sums`` are the expected totals by hour and generation."""

    node: Daemon
    options: argparse.Namespace
    counts: Counter[tuple[int, int]] = field(default_factory=Counter)
    sums: Counter[tuple[int, int]] = field(default_factory=Counter)
    totals: Counter[str] = field(default_factory=Counter)
    live: deque[tuple[int, int, list[_Series]]] = field(default_factory=deque)
    rejection: str = ""
    slowest_s: float = 0.0

    def tick(self, tick: int) -> None:
        """Write the points for one second of the benchmark."""
        generation, rate, churn = tick // _GENERATION_TICKS, self.options.rate, self.options.churn
        while self.live and self.live[0][0] <= tick - _LIFETIME_TICKS:
            self.live.popleft()
        permanent = [_series(number, _PERMANENT, churn) for number in range(_PERMANENT_SERIES)]
        existing = [(_PERMANENT, permanent), *(batch[1:] for batch in self.live)]
        self.totals["existing rejected"] += self._write(tick, existing)
        new = [_series(number, generation, churn) for number in range(tick * rate, (tick + 1) * rate)]
        rejected = self._write(tick, [(generation, new)])
        self.totals["new rejected"] += rejected
        self.totals["series"] += rate - rejected
        if not rejected:
            self.live.append((tick, generation, new))
        if tick % _GENERATION_TICKS == _LIFETIME_TICKS:
            self._remove(generation, self._time_s(tick) // _SHARD_S)

    def _time_s(self, tick: int) -> int:
        return _START_S + tick * int(self.options.speed)

    def _write(self, tick: int, batches: list[tuple[int, list[_Series]]]) -> int:
        """Write one point to each series, retrying as an agent does. Return the number of rejected points."""
        series, time_s = [one for _, some in batches for one in some], self._time_s(tick)
        if self.options.protocol == "line":
            url, body, headers = self.node.url("/write", db="churn", precision="s"), _lines(series, time_s, tick), {}
        else:
            url, body = self.node.url("/api/v1/prom/write", db="churn"), _remote_write(series, time_s, tick)
            headers = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}
        started_s = time.monotonic()
        while (response := request("POST", url, body, headers, _MAX_RETRY_S)).status >= 500:
            self.totals["retries"] += 1
            if time.monotonic() - started_s > _MAX_RETRY_S:
                raise RuntimeError(f"a write keeps failing: {response.body.decode()}")
            time.sleep(0.5)
        self.slowest_s = max(self.slowest_s, time.monotonic() - started_s)
        rejected = 0
        if response.status != 204:
            self.rejection = response.body.decode().strip()
            dropped = re.search(r"dropped=(\d+)", self.rejection)
            if dropped is None:
                raise RuntimeError(f"a write failed: {self.rejection}")
            rejected = int(dropped[1])
        for generation, some in batches:
            stored = len(some) - (rejected if len(batches) == 1 else 0)
            self.counts[time_s // _SHARD_S, generation] += stored
            self.sums[time_s // _SHARD_S, generation] += stored * tick
        self.totals["points"] += len(series) - rejected
        return rejected

    def _remove(self, generation: int, hour: int) -> None:
        removed = []
        if self.options.remove == "series" and generation:
            self._rows(f"DROP SERIES WHERE generation = '{generation - 1}'")
            removed = [key for key in self.counts if key[1] == generation - 1]
        elif self.options.remove == "shards":
            # The effect of a retention policy, whose shortest duration would outlast the run.
            shards = [row for row in self._rows("SHOW SHARDS") if row[1] == "churn"]
            for row in sorted(shards)[:-1]:
                self._rows(f"DROP SHARD {row[0]} NOW")
            removed = [key for key in self.counts if key[0] < hour]
        for key in removed:
            del self.counts[key], self.sums[key]

    def _rows(self, statement: str) -> list[list[object]]:
        return [row for series in self._series_of(statement) for row in series.get("values", [])]

    def _series_of(self, statement: str) -> list[dict]:
        started_s = time.monotonic()
        while True:
            document = self.node.query(statement, db="churn", timeout_s=600)
            error = document.get("error") or document["results"][0].get("error")
            if not error:
                return list(document["results"][0].get("series", []))
            if "retry" not in error or time.monotonic() - started_s > _MAX_RETRY_S:
                raise RuntimeError(f"{statement}: {error}")
            self.totals["retries"] += 1
            time.sleep(1)

    def verify(self) -> bool:
        """Return whether the node has exactly the acknowledged points, by their count and their sum."""
        found: dict[str, Counter[tuple[int, int]]] = {"count": Counter(), "sum": Counter()}
        hours = range(_START_S // _SHARD_S, max(hour for hour, _ in self.counts) + 1)
        # One query over all measurements would have a column for every field of every measurement.
        is_wide = self.options.churn == "fields"
        sources = [f"container_metric_{number}" for number in range(_METRICS)] if is_wide else ["/.*/"]
        for hour, source in itertools.product(hours, sources):
            times = f"time >= {hour * _SHARD_S}s AND time < {(hour + 1) * _SHARD_S}s"
            for series in self._series_of(f"SELECT count(*), sum(*) FROM {source} WHERE {times} GROUP BY generation"):
                for column, value in zip(series["columns"][1:], series["values"][0][1:], strict=True):
                    found[column.partition("_")[0]][hour, int(series["tags"]["generation"])] += int(value or 0)
        is_equal = +found["count"] == +self.counts and +found["sum"] == +self.sums
        print(
            f"stored: {found['count'].total():,} points, expected: {self.counts.total():,}; "
            f"counts and sums {'match' if is_equal else 'DIFFER'}"
        )
        return is_equal


def _churn(client: _Client, group: ControlGroup) -> None:
    options, totals = client.options, client.totals
    ticks = int(options.minutes * 60)
    report_ticks, peak_bytes = max(5, ticks // 30), 0
    print("minute  memory MiB  peak MiB  index MiB  series created  points accepted  rejected  retries  slowest s")
    started_s = time.monotonic()
    for tick in range(ticks):
        time.sleep(max(0.0, started_s + tick - time.monotonic()))
        client.tick(tick)
        peak_bytes = max(peak_bytes, group.anonymous_bytes())
        if (tick + 1) % report_ticks == 0:
            index_bytes = int(client.node.metric("dsdb_memory_share_used_bytes", share="series"))
            print(
                f"{(time.monotonic() - started_s) / 60:6.1f}  {group.anonymous_bytes() >> 20:10}  {peak_bytes >> 20:8}"
                f"  {index_bytes >> 20:9}  {totals['series']:14,}  {totals['points']:15,}  "
                f"{totals['new rejected']:8,}  {totals['retries']:7}  {client.slowest_s:9.1f}",
                flush=True,
            )
            peak_bytes, client.slowest_s = 0, 0.0
    print(f"rejected points of existing series: {totals['existing rejected']}")
    if client.rejection:
        print(f"last rejection: {client.rejection}")


def _run(options: argparse.Namespace, node: Daemon, group: ControlGroup) -> bool:
    node.start(wait=False).wait_ready(_MAX_START_S)
    node.rows("CREATE DATABASE churn")
    if options.speed > 1:
        node.rows("ALTER RETENTION POLICY autogen ON churn SHARD DURATION 1h")
    client = _Client(node, options)
    _churn(client, group)
    is_correct = client.verify()
    node.kill()
    node.start(wait=False).wait_ready(_MAX_START_S)
    is_correct &= client.verify()
    print(f"memory after the restart and the queries: {group.anonymous_bytes() >> 20} MiB")
    return is_correct and not client.totals["existing rejected"]


def _size(text: str) -> int:
    return int(text[:-1]) << {"m": 20, "g": 30}[text[-1].lower()]


def main() -> int:
    """Run the benchmark, and return the exit status."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--memory", type=_size, default="512m", help="the cgroup limit, such as 512m or 2g")
    parser.add_argument("--rate", type=int, default=200, help="new series per second")
    parser.add_argument("--protocol", choices=("prometheus", "line"), default="prometheus")
    parser.add_argument("--churn", choices=("labels", "measurements", "fields"), default="labels")
    parser.add_argument(
        "--remove", choices=("nothing", "series", "shards"), default="nothing", help="data to drop every 30 seconds"
    )
    parser.add_argument("--speed", type=int, default=1, help="seconds of data per second; above 1, shards are hourly")
    parser.add_argument("--host", default="127.0.0.1", help="the loopback address of the node")
    options = parser.parse_args()
    if options.churn == "fields" and options.protocol != "line":
        parser.error("--churn fields requires --protocol line")
    stop_servers_on_signal()
    with tempfile.TemporaryDirectory(prefix="dsdb-churn-") as root, ControlGroup(options.memory) as group:
        node = Daemon(Path(root), host=options.host, prefix=group.prefix)
        try:
            is_correct = _run(options, node, group)
        except (OSError, RuntimeError, AssertionError) as error:
            print(f"failed: {error}\n{node.log[-2000:]}")
            is_correct = False
        finally:
            node.kill()
        print(f"processes killed by the kernel: {group.oom_kills()}")
        return 0 if is_correct and not group.oom_kills() else 1


if __name__ == "__main__":
    sys.exit(main())
