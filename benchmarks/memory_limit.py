"""Runs a node under a memory limit that the kernel enforces, and checks that it survives and loses nothing.

    python -m benchmarks.memory_limit history --memory-mib 512 --gigabytes 2
    python -m benchmarks.memory_limit household --memory-mib 256 --days 365

``history`` imports metrics and log messages, with every request spread over 20 weekly shards. ``household`` writes 400
series in time order. Clients run InfluxQL and SQL queries concurrently. Afterwards, the node is killed and restarted
under the limit, and the count and the sum of the stored values are compared with the acknowledged writes.
"""

from __future__ import annotations

import argparse
import random
import sys
import tempfile
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from benchmarks._program import stop_servers_on_signal
from tests.helpers.control_group import ControlGroup
from tests.live.daemons import Daemon, request

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

_START_S = 1_609_718_400
"""A Monday, so that the data starts at the boundary of a weekly shard."""
_DAY_S, _WEEK_S, _WEEKS = 86_400, 604_800, 20
_TIMEOUT_S = 300.0


class Batch(NamedTuple):
    """A request body, with the count and the sum of the values of its integer field ``n``."""

    body: bytes
    count: int
    total: int


def history_batches(size_bytes: int, rows: int = 5_000, log_every: int = 7) -> Iterator[Batch]:
    """Yield batches of metrics with ten fields. Every ``log_every``-th batch has log messages of 800 bytes instead."""
    rng = random.Random(1)
    values = [",".join(f"f{at}={rng.randrange(10_000) / 100}" for at in range(9)) for _ in range(1_009)]
    messages = [f'text="{rng.randbytes(400).hex()}"' for _ in range(4_001)]
    row = sent_bytes = 0
    while sent_bytes < size_bytes:
        name, fields = ("log", messages) if row // rows % log_every == 0 else ("cpu", values)
        numbers = range(row, row + rows)
        body = "\n".join(
            f"{name},host=h{at // _WEEKS % 50} {fields[at % len(fields)]},n={at}i "
            f"{_START_S + at % _WEEKS * _WEEK_S + at // 1_000 * 10 % _WEEK_S}"
            for at in numbers
        ).encode()
        yield Batch(body, rows, sum(numbers))
        row, sent_bytes = row + rows, sent_bytes + len(body)


def household_batches(days: int) -> Iterator[Batch]:
    """Yield one batch per hour, with a point every five minutes for each of 400 measurements."""
    for hour in range(days * 24):
        times = range(_START_S + hour * 3_600, _START_S + (hour + 1) * 3_600, 300)
        points = [(item, at, (at // 300 + item) % 97) for at in times for item in range(400)]
        body = "\n".join(f"item_{item},room=r{item % 20} n={value}i {at}" for item, at, value in points)
        yield Batch(body.encode(), len(points), sum(value for _, _, value in points))


def _between(first_day: int, days: int) -> str:
    return f"time >= {_START_S + first_day * _DAY_S}s AND time < {_START_S + (first_day + days) * _DAY_S}s"


HISTORY_QUERIES = (
    f"SELECT mean(f0), max(f1) FROM cpu WHERE {_between(0, 140)} GROUP BY time(1d), host",
    "SELECT last(*) FROM cpu GROUP BY host",
    "SELECT count(text) FROM log",
    "SELECT * FROM log WHERE host = 'h1'",
    f"SELECT * FROM cpu WHERE {_between(7, 1)} LIMIT 20000",
    "SELECT percentile(f2, 95) FROM cpu WHERE host =~ /^h1/",
    "sql:SELECT host, avg(f0), count(*) FROM cpu GROUP BY host",
    "sql:SELECT host, max(length(text)) FROM log GROUP BY host",
    "sql:SELECT n, f0 * f1 AS product FROM cpu ORDER BY product DESC LIMIT 10",
)
HOUSEHOLD_QUERIES = (
    "SELECT last(n) FROM /.*/",
    "SHOW TAG VALUES WITH KEY = room",
    *(f"SELECT mean(n) FROM item_{at} WHERE {_between(0, 365)} GROUP BY time(1d)" for at in range(0, 400, 50)),
    *(f"SELECT n FROM item_{at} WHERE {_between(at % 300, 7)}" for at in range(1, 400, 50)),
    "sql:SELECT date_trunc('month', time), avg(n) FROM item_7 GROUP BY 1",
)


@dataclass
class Outcome:
    """The result of a run. ``writes`` and ``queries`` count the responses by status or error."""

    written: tuple[int, int] = (0, 0)
    stored: tuple[int, int] = (0, 0)
    peak_bytes: int = 0
    oom_kills: int = 0
    seconds: float = 0.0
    writes: Counter[int] = field(default_factory=Counter)
    queries: Counter[str] = field(default_factory=Counter)


def _query(daemon: Daemon, statement: str) -> str:
    path, text = ("/sql", statement[4:]) if statement.startswith("sql:") else ("/query", statement)
    try:
        response = request("GET", daemon.url(path, db="d", q=text, chunked="true"), timeout_s=_TIMEOUT_S)
    except OSError as error:
        return type(error).__name__
    if response.status == 503:
        return "503"
    error_at = response.body.find(b'"error"')
    return str(response.status) if error_at < 0 else f"{statement}: {response.body[error_at:][:70].decode()}"


def _write(daemon: Daemon, batches: Iterable[Batch], outcome: Outcome) -> None:
    for batch in batches:
        deadline_s = time.monotonic() + _TIMEOUT_S
        while (response := daemon.write(batch.body, db="d", precision="s", timeout_s=_TIMEOUT_S)).status != 204:
            outcome.writes[response.status] += 1
            if response.status < 500 or time.monotonic() > deadline_s:
                raise AssertionError(f"a write failed with {response.status}: {response.body!r}")
            time.sleep(float(response.headers.get("Retry-After", 1)))
        outcome.writes[204] += 1
        outcome.written = outcome.written[0] + batch.count, outcome.written[1] + batch.total


def _stored(daemon: Daemon) -> tuple[int, int]:
    """Return the count and the sum of all values, with one query per shard group."""
    rows = []
    for _, database, _, start, end, *_ in daemon.rows("SHOW SHARD GROUPS"):
        if database == "d":
            statement = f"SELECT count(n), sum(n) FROM /.*/ WHERE time >= '{start}' AND time < '{end}'"
            result = daemon.query(statement, db="d", timeout_s=_TIMEOUT_S)["results"][0]
            assert "error" not in result, result
            rows += [series["values"][0] for series in result.get("series", ())]
    return sum(row[1] for row in rows), sum(row[2] for row in rows)


def run(root: Path, group: ControlGroup, batches: Iterable[Batch], queries: Sequence[str], pause_s: float) -> Outcome:
    """Write the batches while three clients query with pauses, then verify the stored points after a restart."""
    outcome, daemon, is_done = Outcome(), Daemon(root, prefix=group.prefix), threading.Event()

    def watch() -> None:
        while not is_done.wait(0.02):
            outcome.peak_bytes = max(outcome.peak_bytes, group.anonymous_bytes())

    def ask(seed: int) -> None:
        rng = random.Random(seed)
        while not is_done.wait(pause_s):
            outcome.queries[_query(daemon, rng.choice(queries))] += 1

    try:
        daemon.start().rows("CREATE DATABASE d")
        started_s = time.monotonic()
        with ThreadPoolExecutor(4) as pool:
            clients = [pool.submit(watch), *(pool.submit(ask, seed) for seed in range(3))]
            try:
                _write(daemon, batches, outcome)
                outcome.seconds = time.monotonic() - started_s
            finally:
                is_done.set()
        for client in clients:
            client.result()
        daemon.kill()
        daemon.start()
        outcome.queries.update(f"after the restart, {_query(daemon, statement)}" for statement in queries)
        outcome.stored = _stored(daemon)
    finally:
        outcome.oom_kills = group.oom_kills()
        daemon.kill()
    return outcome


def main() -> int:
    """Run one scenario and print its outcome. Return 1 if a process was killed or points are missing."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scenario", choices=("history", "household"))
    parser.add_argument("--memory-mib", type=int, default=512)
    parser.add_argument(
        "--gigabytes", type=float, default=2.0, help="gigabytes of line protocol that the history scenario writes"
    )
    parser.add_argument("--days", type=int, default=365, help="days of data that the household scenario writes")
    parser.add_argument("--pause-s", type=float, default=1.0, help="delay between the queries of each client")
    options = parser.parse_args()
    if options.scenario == "history":
        batches, queries = history_batches(int(options.gigabytes * 1e9)), HISTORY_QUERIES
    else:
        batches, queries = household_batches(options.days), HOUSEHOLD_QUERIES
    stop_servers_on_signal()
    with tempfile.TemporaryDirectory() as root, ControlGroup(options.memory_mib << 20) as group:
        outcome = run(Path(root), group, batches, queries, options.pause_s)
    sys.stdout.write(
        f"wrote {outcome.written[0]} points in {outcome.seconds:.0f} s; responses: {dict(outcome.writes)}\n"
        f"queries: {dict(outcome.queries)}\n"
        f"peak anonymous memory: {outcome.peak_bytes >> 20} of {options.memory_mib} MiB; kills: {outcome.oom_kills}\n"
        f"count and sum: acknowledged {outcome.written}, stored {outcome.stored}\n"
    )
    return int(outcome.oom_kills > 0 or outcome.written != outcome.stored)


if __name__ == "__main__":
    sys.exit(main())
