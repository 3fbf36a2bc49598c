"""Measures how much another user's reports delay a small dashboard panel, in InfluxQL, PromQL and SQL.

    python -m benchmarks.fairness

For each language, one user repeats a panel while the node is idle, while another user repeats one report, and while
that user runs 40 reports at a time. With ``--remote``, all queries go through a second node that owns no shards.
The ratio compares the panel's p99 latency with that on the idle node, and should not exceed 3.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path
from typing import NamedTuple

import aiohttp
import numpy as np

from benchmarks._program import stop_servers_on_signal
from tests.live.daemons import Daemon

_PASSWORD = "benchmark"


class Language(NamedTuple):
    """The route of a query language, and the parameters of its two queries."""

    path: str
    panel: dict[str, str]
    report: dict[str, str]


LANGUAGES = {
    "influxql": Language(
        "/query",
        {"q": "SELECT mean(value) FROM m WHERE time >= 0 AND time < 12h GROUP BY time(10m), host"},
        {"q": "SELECT percentile(value, 99), median(value) FROM m WHERE time >= 0 AND time < 3h GROUP BY time(1h), *"},
    ),
    "promql": Language(
        "/prometheus/{}/api/v1/query_range",
        {"query": "avg_over_time(m[10m])", "start": "0", "end": "43200", "step": "600"},
        {"query": "max(quantile_over_time(0.99, m[30m]))", "start": "0", "end": "10800", "step": "300"},
    ),
    "sql": Language(
        "/sql",
        {"q": "SELECT time_bucket(INTERVAL '10 minutes', time), host, avg(value) FROM m GROUP BY ALL"},
        {"q": "SELECT date_trunc('hour', time), host, stddev(value), max(sin(value)) FROM m GROUP BY ALL"},
    ),
}


def _load(node: Daemon) -> None:
    """Give each user a database of the same name, and flush its points."""
    for user, hosts, samples in (("viewer", 20, 4_000), ("analyst", 1_000, 1_000)):
        statements = f"CREATE DATABASE {user} WITH REPLICATION 1; CREATE USER {user} WITH PASSWORD '{_PASSWORD}'"
        node.rows(f"{statements}; GRANT ALL ON {user} TO {user}", u="admin", p=_PASSWORD)
        for first in range(0, samples, 100):
            times = range(first, first + 100)
            body = "\n".join(
                f"m,host=h{host} value={host * at % 997} {at * 10}" for host in range(hosts) for at in times
            )
            assert node.write(body, db=user, precision="s", u=user, p=_PASSWORD).status == 204
    node.stop()
    node.start()


async def _measure(node: Daemon, name: str, reports: int, seconds: float, pause_s: float) -> tuple[list[float], str]:
    """Return the panel's latencies in milliseconds, and a summary of the concurrent reports."""
    language, outcomes, latencies, rng = LANGUAGES[name], Counter[bytes](), [], random.Random(1)
    async with aiohttp.ClientSession() as session:

        async def error_of(user: str, params: dict[str, str]) -> bytes:
            url = node.url(language.path.format(user), db=user, u=user, p=_PASSWORD, **params)
            async with session.get(url, headers={"Accept-Encoding": "identity"}) as response:
                body = await response.read()
            return body if response.status != 200 or b'"error"' in body else b""

        async def repeat_report() -> None:
            while True:
                outcomes[await error_of("analyst", language.report)] += 1

        error = await error_of("analyst", language.report)
        assert not error, error
        for _ in range(5):
            await error_of("viewer", language.panel)
        tasks = [asyncio.create_task(repeat_report()) for _ in range(reports)]
        deadline_s = time.monotonic() + seconds
        while time.monotonic() < deadline_s:
            await asyncio.sleep(rng.uniform(0, 2 * pause_s))
            started_s = time.monotonic()
            error = await error_of("viewer", language.panel)
            latencies.append((time.monotonic() - started_s) * 1000)
            assert not error, error
        for task in tasks:
            assert task.cancel(), task.exception()
        await asyncio.gather(*tasks, return_exceptions=True)
    await asyncio.sleep(1 if reports else 0)
    finished = outcomes.pop(b"", 0)
    example = "".join(f", such as {error.decode().strip()}" for error, _ in outcomes.most_common(1))
    return latencies, f"{finished} reports finished, {outcomes.total()} failed{example}"


def _run(node: Daemon, options: argparse.Namespace) -> None:
    idle_ms = 0.0
    for name in options.languages:
        for reports in (0, 1, 40):
            latencies, summary = asyncio.run(_measure(node, name, reports, options.seconds, options.pause_s))
            median_ms, p99_ms = np.percentile(latencies, [50, 99])
            idle_ms = idle_ms if reports else p99_ms
            sys.stdout.write(
                f"{name:8} {reports:2} reports: median {median_ms:6.1f} ms, p99 {p99_ms:6.1f} ms, "
                f"ratio {p99_ms / idle_ms:4.1f} ({len(latencies)} panels; {summary})\n"
            )


def main() -> None:
    """Run the benchmark and print the results."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--languages", nargs="+", choices=LANGUAGES, default=list(LANGUAGES))
    parser.add_argument("--seconds", type=float, default=14, help="duration of each measurement")
    parser.add_argument("--pause-s", type=float, default=0.03, help="mean delay between two panels")
    parser.add_argument("--remote", action="store_true", help="query through a node that owns no shards")
    parser.add_argument("--encrypted", action="store_true", help="encrypt the links between the nodes of --remote")
    parser.add_argument("--max-memory", default="2g", help="memory budget of each node")
    parser.add_argument("--host", default="127.0.0.1", help="loopback address of the nodes")
    options = parser.parse_args()
    stop_servers_on_signal()
    environ = {
        "DSDB_HTTP_AUTH_ENABLED": "true",
        "DSDB_ADMIN_PASSWORD": _PASSWORD,
        "DSDB_DATA_MAX_MEMORY": options.max_memory,
        "DSDB_CLUSTER_ENCRYPTION": "always" if options.encrypted else "auto",
        "DSDB_CLUSTER_BALANCING_DELAY": "1h",
    }
    with tempfile.TemporaryDirectory() as root:
        owner = Daemon(Path(root, "owner"), options.host, environ=environ)
        other = Daemon(Path(root, "other"), options.host, environ=environ, join=[owner.meta_address])
        try:
            _load(owner.start())
            _run(other.start() if options.remote else owner, options)
        finally:
            owner.kill()
            other.kill()


if __name__ == "__main__":
    main()
