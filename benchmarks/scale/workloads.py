"""The requests of each workload, and the responses that they must receive."""

from __future__ import annotations

import json
import random
import urllib.parse
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Any

from benchmarks.live.agents import host_name
from benchmarks.scale import fleet
from benchmarks.scale.fleet import END_MS, HOSTS, HOUR_MS, OLD_INTERVAL_MS, RECENT_INTERVAL_MS, WEEK_MS
from benchmarks.tsbs.systems import ServerFailed

if TYPE_CHECKING:
    from collections.abc import Callable

    from benchmarks.live.client import Response

HISTORY = "history"
"""The database of all queries. No workload writes to it, so every round reads the same data."""
_BUCKETS = HOUR_MS // RECENT_INTERVAL_MS
_PROMETHEUS_SENDERS = 50
"""The default of ``max_shards``, which is the number of concurrent requests of a busy Prometheus."""


@dataclass(frozen=True)
class Workload:
    """One kind of request. ``build`` receives a number below ``variants``, usually the host, and a unique time."""

    name: str
    database: str
    build: Callable[[int, int], bytes]
    rows: int = 0
    """The number of rows without nulls in each response; 0 for a write."""
    variants: int = HOSTS
    is_heavy: bool = False
    """Whether a request is so expensive that it is measured with fewer requests and connections."""

    def requests(self, count: int, start_ms: int) -> list[bytes]:
        """Return requests that are one millisecond apart. They cycle through the variants in a fixed random order."""
        order = random.Random(0).sample(range(self.variants), self.variants)
        # Each cycle starts one variant later, so that a host does not always reach the same node.
        return [self.build(order[(at + at // self.variants) % self.variants], start_ms + at) for at in range(count)]

    def connections(self, size: int) -> dict[str, int]:
        """Return the numbers of concurrent requests in a cluster of ``size`` nodes."""
        if self.is_heavy:
            return {"few": 2, "many": 16 if self.rows else _PROMETHEUS_SENDERS}
        return {"few": 2 * size, "many": 16 * size}

    def verify(self, response: Response) -> None:
        """Raise ServerFailed unless the response has the expected status and number of rows."""
        body = response.body()
        if response.status != (200 if self.rows else 204):
            raise ServerFailed(f"{self.name}: status {response.status}: {body[:300]!r}")
        if self.rows and (found := sum(None not in row for row in _result_rows(json.loads(body)))) != self.rows:
            raise ServerFailed(f"{self.name}: {found} rows instead of {self.rows}: {body[:300]!r}")


def _result_rows(document: dict[str, Any]) -> list[list[Any]]:
    if "error" in document:
        return []
    if "rows" in document:
        return list(document["rows"])
    series = document["data"]["result"] if "data" in document else document["results"][0].get("series", [])
    return [row for one in series for row in one["values"]]


def _post(target: str, body: bytes, headers: str = "") -> bytes:
    return f"POST {target} HTTP/1.1\r\nHost: localhost\r\n{headers}Content-Length: {len(body)}\r\n\r\n".encode() + body


def _get(path: str, **parameters: str | float) -> bytes:
    return f"GET {path}?{urllib.parse.urlencode(parameters)} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()


def _agent_write(host: int, time_ms: int) -> bytes:
    return _post("/write?db=agents", fleet.agent_body(host, time_ms))


def _bulk_write(number: int, time_ms: int) -> bytes:
    return _post("/write?db=bulk", fleet.bulk_body(number, time_ms))


def _remote_write(number: int, time_ms: int) -> bytes:
    headers = "Content-Encoding: snappy\r\nContent-Type: application/x-protobuf\r\n"
    return _post("/api/v1/prom/write?db=prometheus", fleet.remote_write_body(number, time_ms), headers)


def _skewed_write(hosts: int, database: str, sender: int, time_ms: int) -> bytes:
    body = fleet.agent_body if sender < hosts else fleet.collector_body
    return _post(f"/write?db={database}", body(sender, time_ms))


def _end_ms(time_ms: int) -> int:
    """Return the end of a query's time range. It varies, as it does in a dashboard, but selects the same points."""
    return END_MS - 1 - time_ms % 60_000


def _influxql(host: int, time_ms: int, *, all_hosts: bool = False, week: bool = False) -> bytes:
    span_ms, step_ms = (WEEK_MS, OLD_INTERVAL_MS) if week else (HOUR_MS, RECENT_INTERVAL_MS)
    condition = "" if all_hosts else f"host =~ /^{host_name(host)}$/ AND "
    offset = f", {END_MS % step_ms}ms" if week else ""
    statement = (
        f"SELECT mean(usage) FROM cpu WHERE {condition}time >= {END_MS - span_ms}ms AND time <= {_end_ms(time_ms)}ms "
        f"GROUP BY time({step_ms}ms{offset}){', host' if all_hosts else ''} fill(null)"
    )
    return _get("/query", db=HISTORY, epoch="ms", q=statement)


def _show(host: int, _: int) -> bytes:
    return _get("/query", db=HISTORY, q=f"SHOW TAG VALUES FROM cpu WITH KEY = cpu WHERE host =~ /^{host_name(host)}$/")


def _promql(host: int, time_ms: int, *, all_hosts: bool = False) -> bytes:
    query = "avg by (host) (cpu_usage)" if all_hosts else f'avg(cpu_usage{{host="{host_name(host)}"}})'
    end_s, step_s = _end_ms(time_ms) // 1000, RECENT_INTERVAL_MS // 1000
    start_s = end_s - (_BUCKETS - 1) * step_s
    return _get(f"/prometheus/{HISTORY}/api/v1/query_range", query=query, start=start_s, end=end_s, step=step_s)


def _sql(host: int, time_ms: int, *, all_hosts: bool = False, function: str = "avg") -> bytes:
    start, end = (datetime.fromtimestamp(at / 1000, UTC).isoformat() for at in (END_MS - HOUR_MS, _end_ms(time_ms)))
    condition = "" if all_hosts else f"host = '{host_name(host)}' AND "
    statement = (
        f"SELECT host, date_trunc('minute', time) AS bucket, {function}(usage) FROM cpu "
        f"WHERE {condition}time >= '{start}' AND time <= '{end}' GROUP BY 1, 2 ORDER BY 1, 2"
    )
    return _post(f"/sql?db={HISTORY}", statement.encode())


def workloads(factor: int = 1) -> dict[str, Workload]:
    """Return the workloads by name, for ``factor`` times 240 hosts."""
    hosts = factor * HOSTS
    found = (
        Workload("host-panel", HISTORY, _influxql, _BUCKETS),
        Workload("week-panel", HISTORY, partial(_influxql, week=True), WEEK_MS // OLD_INTERVAL_MS),
        Workload("host-show", HISTORY, _show, fleet.CPUS),
        Workload("host-promql", HISTORY, _promql, _BUCKETS),
        Workload("host-sql", HISTORY, _sql, _BUCKETS, is_heavy=True),
        Workload("worker-sql", HISTORY, partial(_sql, function="median"), _BUCKETS, is_heavy=True),
        Workload("fleet-panel", HISTORY, partial(_influxql, all_hosts=True), hosts * _BUCKETS, is_heavy=True),
        Workload("fleet-promql", HISTORY, partial(_promql, all_hosts=True), hosts * _BUCKETS, is_heavy=True),
        Workload("fleet-sql", HISTORY, partial(_sql, all_hosts=True), hosts * _BUCKETS, is_heavy=True),
        Workload("agent-write", "agents", _agent_write),
        Workload("skew", "skew", partial(_skewed_write, hosts, "skew"), variants=2 * HOSTS),
        Workload("new-skew", "new_skew", partial(_skewed_write, hosts, "new_skew"), variants=2 * HOSTS),
        Workload("remote-write", "prometheus", _remote_write, variants=10, is_heavy=True),
        Workload("bulk-write", "bulk", _bulk_write, variants=1, is_heavy=True),
    )
    return {one.name: replace(one, variants=one.variants * factor) for one in found}


WORKLOADS = workloads()
