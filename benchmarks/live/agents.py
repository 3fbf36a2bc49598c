"""The data of the live benchmark: the measurements that Telegraf reports for each host, as line protocol."""

from __future__ import annotations

import itertools
import random
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

DAY_MS = 86_400_000
BODIES_PER_S = 100
BATCH_ROWS = 100
"""Rows per request in the phase that measures only writes."""
_HISTORY_BODY_ROWS = 5_000
_RECENT_MS = 3 * 3_600_000
_RECENT_INTERVAL_MS = 10_000
_OLD_INTERVAL_MS = 300_000
_GIB = 1 << 30


@dataclass(frozen=True)
class Fleet:
    """The monitored hosts. Their history covers ``days`` and ends at ``end_ms``, where the live writes start."""

    hosts: int
    days: float
    end_ms: int

    @property
    def start_ms(self) -> int:
        """The timestamp of the oldest rows."""
        return self.end_ms - round(self.days * DAY_MS)

    def history(self) -> list[bytes]:
        """Return the history as request bodies: a sample every 10 s for the last three hours, every 5 min before."""
        recent_ms = max(self.start_ms, self.end_ms - _RECENT_MS)
        times_ms = itertools.chain(
            range(self.start_ms, recent_ms, _OLD_INTERVAL_MS), range(recent_ms, self.end_ms, _RECENT_INTERVAL_MS)
        )
        noise = random.Random(0)
        rows = (row for at in times_ms for host in range(self.hosts) for row in self._sample(host, at, noise))
        return list(_bodies(rows, _HISTORY_BODY_ROWS))

    def live_bodies(self, start_ms: int, seconds: float) -> list[bytes]:
        """Return the bodies that the agents send in ``seconds`` from ``start_ms``. Each is one sample of one host."""
        samples = itertools.islice(self._live_samples(start_ms), round(seconds * BODIES_PER_S))
        return ["".join(rows).encode() for rows in samples]

    def batches(self, start_ms: int, count: int) -> list[bytes]:
        """Return ``count`` bodies of BATCH_ROWS rows, with timestamps from ``start_ms``."""
        rows = itertools.chain.from_iterable(self._live_samples(start_ms))
        return list(itertools.islice(_bodies(rows, BATCH_ROWS), count))

    def _live_samples(self, start_ms: int) -> Iterator[list[str]]:
        noise = random.Random(start_ms - self.end_ms)
        for time_ms in itertools.count(start_ms, 1000 // BODIES_PER_S):
            yield self._sample(time_ms * BODIES_PER_S // 1000 % self.hosts, time_ms, noise)

    def _sample(self, host: int, time_ms: int, noise: random.Random) -> list[str]:
        """Return the six rows that a host reports at one time. Gauges are noisy, and counters increase."""
        tag, end = f"host={host_name(host)}", f" {time_ms}000000\n"
        age_ms = time_ms - self.start_ms + DAY_MS
        busy, other = noise.random(), noise.random()
        user, system, iowait = 5 + host % 40 + 30 * busy, 8 * other, 2 * busy * other
        used = int((4 + host % 8 + other) * _GIB) & -4096
        received = age_ms * (100 + host) + int(busy * 40_000)
        rows = [
            (
                f"cpu,cpu=cpu-total,{tag} usage_user={user},usage_system={system},usage_iowait={iowait},"
                f"usage_idle={100 - user - system - iowait},usage_nice=0,usage_steal=0{end}"
            ),
            (
                f"mem,{tag} total={16 * _GIB}i,used={used}i,available={16 * _GIB - used}i,"
                f"used_percent={used * 100 / (16 * _GIB)}{end}"
            ),
            (
                f"system,{tag} load1={user / 12:.2f},load5={1 + other:.2f},load15={1 + busy / 4:.2f},n_cpus=8i,"
                f"uptime={age_ms // 1000}i{end}"
            ),
            (
                f"net,{tag},interface=eth0 bytes_recv={received}i,bytes_sent={received // 3}i,"
                f"packets_recv={received // 900}i,packets_sent={received // 2000}i,err_in=0i{end}"
            ),
        ]
        for device, path, total in (("sda1", "/", 50 * _GIB), ("sdb1", "/var", 500 * _GIB)):
            filled = (total // 4 + age_ms * 4 + host * 100_000_000) & -4096
            rows.append(
                f"disk,device={device},fstype=ext4,{tag},path={path} total={total}i,used={filled}i,"
                f"free={total - filled}i,used_percent={filled * 100 / total}{end}"
            )
        return rows


def host_name(host: int) -> str:
    """Return the value of the ``host`` tag."""
    return f"web{host:03}"


def _bodies(rows: Iterable[str], body_rows: int) -> Iterator[bytes]:
    remaining = iter(rows)
    while body := "".join(itertools.islice(remaining, body_rows)):
        yield body.encode()
