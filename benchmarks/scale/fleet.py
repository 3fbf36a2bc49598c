"""The data of the scale benchmark: hosts with 21 Telegraf-like series of four fields each."""

from __future__ import annotations

import functools
import itertools
import time
from typing import TYPE_CHECKING

import pyarrow as pa

from benchmarks.live.agents import DAY_MS, host_name
from dsdbd.model.histograms.messages import TimeSeries, WriteRequest

if TYPE_CHECKING:
    from collections.abc import Iterator

HOSTS = 240
CPUS = 8
HOUR_MS = 3_600_000
WEEK_MS = 7 * DAY_MS
END_MS = int(time.time()) * 1000 // HOUR_MS * HOUR_MS
"""The end of the history. It is a full hour, so that the last hour is in one shard group."""
RECENT_INTERVAL_MS = 300_000
OLD_INTERVAL_MS = 12 * HOUR_MS
_BULK_ROWS = 5_000
_HOSTS_PER_REMOTE_WRITE = 24
_SERIES = (
    *(("cpu", {"cpu": f"cpu{n}"}) for n in range(CPUS)),
    *(("disk", {"device": f"sda{n}", "fstype": "ext4"}) for n in range(4)),
    *(("diskio", {"name": f"sda{n}"}) for n in range(3)),
    *(("net", {"interface": f"eth{n}"}) for n in range(2)),
    *((name, {}) for name in ("mem", "processes", "swap", "system")),
)
_FIELDS = ("usage", "peak", "used", "total")


@functools.cache
def _series_keys(**common: str) -> list[str]:
    return [",".join([name, *map("=".join, sorted((tags | common).items()))]) for name, tags in _SERIES]


def _rows(time_ms: int, **tags: str) -> list[str]:
    fields = f" usage={time_ms % 997 / 10},peak={time_ms % 991 / 10},used={time_ms % 99_991}i,total=100000i"
    return [f"{key}{fields} {time_ms}000000\n" for key in _series_keys(**tags)]


def _fleet_rows(hosts: range, time_ms: int) -> list[str]:
    return [row for host in hosts for row in _rows(time_ms, host=host_name(host))]


def agent_body(host: int, time_ms: int) -> bytes:
    """Return one sample of one host."""
    return "".join(_rows(time_ms, host=host_name(host))).encode()


def collector_body(source: int, time_ms: int) -> bytes:
    """Return a sample that one busy host has collected from one of its sources."""
    return "".join(_rows(time_ms, host="collector", source=f"source{source}")).encode()


def bulk_body(number: int, time_ms: int) -> bytes:
    """Return 5,000 rows, which cover almost all series of 240 hosts."""
    return "".join(_fleet_rows(range(number * HOSTS, (number + 1) * HOSTS), time_ms)[:_BULK_ROWS]).encode()


def history(hosts: int) -> Iterator[bytes]:
    """Yield seven days of samples, oldest first: two per day, and one every five minutes in the last hour."""
    old = range(END_MS - WEEK_MS, END_MS - HOUR_MS, OLD_INTERVAL_MS)
    for time_ms in itertools.chain(old, range(END_MS - HOUR_MS, END_MS, RECENT_INTERVAL_MS)):
        yield "".join(_fleet_rows(range(hosts), time_ms)).encode()


@functools.cache
def _encoded_labels(host: int) -> list[bytes]:
    encoded = []
    for (name, tags), field in itertools.product(_SERIES, _FIELDS):
        labels = {"__name__": f"{name}_{field}", "instance": f"{host_name(host)}:9100", "job": "node", **tags}
        pairs = [{"name": key.encode(), "value": value.encode()} for key, value in sorted(labels.items())]
        encoded.append(TimeSeries(labels=pairs).SerializeToString())
    return encoded


def remote_write_body(number: int, time_ms: int) -> bytes:
    """Return 2,016 samples of 24 hosts, about Prometheus' default batch. Ten consecutive numbers cover 240 hosts."""
    first = number * _HOSTS_PER_REMOTE_WRITE
    sample = TimeSeries(samples=[{"value": time_ms % 997, "timestamp": time_ms}]).SerializeToString()
    hosts = range(first, first + _HOSTS_PER_REMOTE_WRITE)
    message = WriteRequest(timeseries=[labels + sample for host in hosts for labels in _encoded_labels(host)])
    return bytes(pa.compress(message.SerializeToString(), codec="snappy", asbytes=True))
