"""Measures the disk space and the query time for a year of 10-second data, before and after downsampling."""

from __future__ import annotations

import argparse
import statistics
import tempfile
import time
from pathlib import Path

import numpy as np

from benchmarks._cluster import print_line
from benchmarks._program import machine, stop_servers_on_signal
from dsdbd.storage.segment.cache_snapshot import LIST_FILE
from tests.live.daemons import Cluster, Daemon, wait_until

_START_S = 1_704_067_200
_DAY_S = 86_400
_DAYS = 364
_RESTARTS = 3
_END_S = _START_S + _DAYS * _DAY_S
_CHART = f"SELECT mean(value) FROM sensor WHERE time >= {_START_S}s AND time < {_END_S}s GROUP BY time(1d), id"
_WEEK = _CHART.replace(str(_END_S), str(_START_S + 7 * _DAY_S)).replace("1d", "10m")


def _load(node: Daemon, series: int, step: float) -> None:
    """Write a random walk between 0 and 100, with two decimals, for each series."""
    rng, levels = np.random.default_rng(1), np.linspace(10, 90, series)
    for day in range(_DAYS):
        seconds = list(map(str, range(_START_S + day * _DAY_S, _START_S + (day + 1) * _DAY_S, 10)))
        for number in range(series):
            walk = levels[number] + rng.normal(0, step, len(seconds)).cumsum()
            levels[number], values = walk[-1], np.abs((walk + 100) % 200 - 100).tolist()
            line = f"sensor,id={number} value=%.2f %s"
            body = "\n".join(map(line.__mod__, zip(values, seconds, strict=True)))
            if (response := node.write(body, db="d", precision="s", timeout_s=60)).status != 204:
                raise RuntimeError(response.body)


def _measure(node: Daemon) -> tuple[int, float, float, list[float], float]:
    """Return the bytes, the seconds for a first and a repeated chart, its values, and the seconds for ``_WEEK``."""
    first_s, repeated_s, week_s = [], [], []
    for _ in range(_RESTARTS):
        node.stop()
        for snapshot in node.root.rglob(LIST_FILE):
            snapshot.unlink()
        node.start()
        time.sleep(3)  # The node opens its shards in the background.
        for times, text in ((first_s, _CHART), (week_s, _WEEK), (repeated_s, _CHART)):
            started_s = time.perf_counter()
            response = node.get("/query", q=text, db="d", epoch="s", timeout_s=120)
            times.append(time.perf_counter() - started_s)
    live = {str(row[0]) for row in node.rows("SHOW SHARDS") if row[1] == "d"}
    shards = [one for one in (node.root / "data/d/autogen").iterdir() if one.name in live]
    size_bytes = sum(file.stat().st_size for shard in shards for file in shard.rglob("*") if file.is_file())
    values = [row[1] for series in response.json["results"][0]["series"] for row in series["values"]]
    return size_bytes, statistics.median(first_s), statistics.median(repeated_s), values, statistics.median(week_s)


def _run(node: Daemon, series: int, step: float) -> None:
    node.rows("CREATE DATABASE d")
    _load(node, series, step)
    raw = _measure(node)
    statement = "ALTER RETENTION POLICY autogen ON d DOWNSAMPLE TO 1h AFTER 30d"
    estimate = node.rows(f"EXPLAIN {statement}", timeout_s=600)[-1][2]
    started_s = time.perf_counter()
    node.rows(statement)
    wait_until(lambda: not node.status()["downsampling"][0]["pending"], "downsampling has finished", 3600, 0.2)
    print_line(f"downsampled {series * _DAYS * _DAY_S // 10:,} points in {time.perf_counter() - started_s:.0f} s")
    found = _measure(node)
    np.testing.assert_allclose(found[3], raw[3], rtol=1e-9)
    print_line(f"bytes: {raw[0]:,} raw, {found[0]:,} downsampled ({found[0] / raw[0]:.1%}), {estimate:,} estimated")
    for name, before_s, after_s in (
        ("uncached", raw[1], found[1]),
        ("repeated", raw[2], found[2]),
        ("week", raw[4], found[4]),
    ):
        print_line(
            f"{name}: {before_s * 1e3:.0f} ms raw, {after_s * 1e3:.0f} ms downsampled ({before_s / after_s:.1f}x)"
        )


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.downsampling", description=__doc__)
    parser.add_argument("--series", type=int, default=20)
    parser.add_argument("--step", type=float, default=1.0, help="standard deviation of the change between two points")
    arguments = parser.parse_args()
    stop_servers_on_signal()
    machine()
    with tempfile.TemporaryDirectory() as root:
        cluster = Cluster(Path(root))
        try:
            _run(cluster.grow(1)[0], arguments.series, arguments.step)
        finally:
            cluster.close()


if __name__ == "__main__":
    main()
