"""Deliberately broken builds for testing the checkers, created by patching the daemon at startup.

``python -m tests.fault.broken NAME[,NAME…] -config …`` starts a patched daemon. The product has no hooks for this.
"""

from __future__ import annotations

import asyncio
import mmap
import os
import resource
import shutil
import sys
import threading
import time
from collections.abc import Callable, Iterable
from typing import Any

import numpy as np
from msgspec import structs

_LEAK_BYTES, _LEAKED_FILES, _LEAKS = 8 << 20, 5, 250
_PAUSE_S = 2.0


def replace_part(owner: Any, name: Any, part: Any) -> Any:
    """Replace a class attribute, module attribute or dictionary entry, and return the original.

    Raises AttributeError or KeyError if it does not exist, so that a rename in the product cannot silently disable a
    patch.
    """
    if isinstance(owner, dict):
        original, owner[name] = owner[name], part
        return original
    original = getattr(owner, name)
    setattr(owner, name, part)
    return original


def _skip_fsync() -> None:
    """Disable fsync. This patch is applied first, because modules import these functions by name."""
    for name in ("fsync", "fdatasync"):
        replace_part(os, name, lambda _descriptor: None)


def _drop_hints_at_start() -> None:
    """Discard all hints at startup, as if they were kept only in memory."""
    from dsdbd.replication.handoff.queue import HandoffQueue

    def begin(self: HandoffQueue, directory: Any, **options: Any) -> None:
        shutil.rmtree(directory, ignore_errors=True)
        original(self, directory, **options)

    original = replace_part(HandoffQueue, "__init__", begin)


def _disable_repair() -> None:
    """Disable anti-entropy and read repair, so that points whose hints are lost are never restored."""
    from dsdbd.replication.repair.puller import Puller
    from dsdbd.replication.repair.service import AntiEntropy

    async def run(_self: AntiEntropy) -> None:
        await asyncio.Event().wait()

    replace_part(AntiEntropy, "run", run)
    replace_part(Puller, "_submit", lambda *_: asyncio.sleep(0))


def _change_stored_batches(change: Callable[[Any], Any]) -> None:
    """Make the storage engine store ``change(batch)`` instead of each batch."""
    from dsdbd.storage.store import Store

    def submit(self: Store, key: Any, batch: Any, encoded: bytes | None = None, **options: Any) -> Any:
        changed = change(batch)
        return original(self, key, changed, encoded if changed is batch else None, **options)

    original = replace_part(Store, "submit", submit)


def _last_arrival_wins() -> None:
    """Make the last write to arrive at each replica win, regardless of its version."""

    def change(batch: Any) -> Any:
        points = tuple(structs.replace(one, versions=None) for one in batch.points)
        return structs.replace(batch, version=time.time_ns(), points=points)

    _change_stored_batches(change)


def _first_write_wins() -> None:
    """Make the oldest value of a cell win on all replicas."""

    def change(batch: Any) -> Any:
        if not any(one.measurement == "shared" for one in batch.points):
            return batch
        reversed_version = np.int64((1 << 62) - batch.version // 2)
        points = tuple(
            structs.replace(one, versions=np.full(len(one.time_ns), reversed_version))
            if one.measurement == "shared"
            else one
            for one in batch.points
        )
        return structs.replace(batch, points=points)

    _change_stored_batches(change)


def _corrupt_values() -> None:
    """Flip a bit in every value of one batch in twenty."""
    from dsdbd.model.columns import Column

    batches = 0

    def change(batch: Any) -> Any:
        nonlocal batches
        batches += 1
        if batches % 20:
            return batch
        points = []
        for one in batch.points:
            fields = dict(one.fields)
            if one.measurement == "unique":
                column = fields["value"]
                fields["value"] = Column(column.type, np.asarray(column.values) | (1 << 35), column.valid)
            points.append(structs.replace(one, fields=fields))
        return structs.replace(batch, points=tuple(points))

    _change_stored_batches(change)


def _ignore_deletes() -> None:
    """Acknowledge deletes without applying them."""
    from dsdbd.storage.store import Store

    replace_part(Store, "delete_all", lambda _self, _deletes, **_options: None)


def _skip_read_barrier() -> None:
    """Make linearizable metadata reads return the local state, which may be stale."""
    from dsdbd.meta.metadata import Metadata

    async def barrier(_self: Metadata, _timeout_s: float) -> None:
        return None

    replace_part(Metadata, "barrier", barrier)


def _lose_created_database() -> None:
    """Acknowledge but discard the creation of the first database that the workload creates and never drops."""
    from dsdbd.meta.apply.command import HANDLERS
    from dsdbd.meta.commands import CreateDatabase

    def create(state: Any, command: Any, context: Any) -> Any:
        changed, value = original(state, command, context)
        return (state if command.name.endswith("s1") else changed), value

    original = replace_part(HANDLERS, CreateDatabase, create)


def _wrap_counter() -> None:
    """Make the counter of successful writes wrap to 0 after 4."""
    from dsdbd.coordinator.writes.replica_writer import WriteStats

    def count(self: WriteStats, value: int) -> None:
        original.__set__(self, value % 5)

    original = replace_part(WriteStats, "write_ok", property(lambda self: original.__get__(self), count))


def _require_all_acks() -> None:
    """Require all replicas at every consistency level, so that one down replica blocks all writes."""
    from dsdbd.coordinator.writes import replica_writer

    replace_part(replica_writer, "required_acks", lambda _level, count: count)


def _keep_peers_down() -> None:
    """Never mark a node up again after it was down."""
    from dsdbd.cluster.rpc.client import PeerClient

    replace_part(PeerClient, "set_up", lambda _self, _address: None)


def _ignore_link_reports() -> None:
    """Learn of missed writes only directly from their coordinator."""
    from dsdbd.cluster.membership.detection.link_reports import LinkReports

    replace_part(LinkReports, "record", lambda *_: None)


def _leak_memory_and_files() -> None:
    """Leak mapped memory and open files on each write. The mappings share pages to limit real memory use."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(8192, hard)), hard))
    file = os.memfd_create("leak")
    os.truncate(file, _LEAK_BYTES)
    leaked: list[Any] = []

    def leak(batch: Any) -> Any:
        if len(leaked) < _LEAKS:
            leaked.append((mapped := mmap.mmap(file, _LEAK_BYTES), [os.dup(file) for _ in range(_LEAKED_FILES)]))
            np.frombuffer(mapped, np.uint8)[:: mmap.PAGESIZE].sum()
        return batch

    _change_stored_batches(leak)


def _report_nothing() -> None:
    """Suppress all problems on the health endpoints, such as a down node or a missing leader."""
    from dsdbd.cluster.health import HealthRegistry
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector

    replace_part(HealthRegistry, "failed", lambda _self: [])
    replace_part(FailureDetector, "down_reasons", lambda _self: {})


def _exit_after_pause() -> None:
    """Exit after the process was paused, like a watchdog that does not account for pauses."""

    def watch() -> None:
        tick_s = time.monotonic()
        while time.monotonic() < tick_s + _PAUSE_S:
            tick_s = time.monotonic()
            time.sleep(0.05)
        os._exit(7)

    threading.Thread(target=watch, daemon=True).start()


def _ignore_partition_tag() -> None:
    """Place series as a coordinator of an earlier release does, where pruned reads do not look for them."""
    from dsdbd.coordinator.writes import shard_mapper
    from dsdbd.model.series import series_hash

    replace_part(shard_mapper, "placement_hash", lambda _partition: series_hash)
    replace_part(shard_mapper, "placement_by_value", lambda _partition: (b",", lambda _value: None))


BREAKAGES: dict[str, Callable[[], None]] = {
    "no-fsync": _skip_fsync,
    "handoff-in-memory": _drop_hints_at_start,
    "no-repair": _disable_repair,
    "merge-by-arrival": _last_arrival_wins,
    "invent": _corrupt_values,
    "no-delete": _ignore_deletes,
    "stale-reads": _skip_read_barrier,
    "lost-metadata": _lose_created_database,
    "counters": _wrap_counter,
    "wait-for-all": _require_all_acks,
    "first-wins": _first_write_wins,
    "grudge": _keep_peers_down,
    "no-link-reports": _ignore_link_reports,
    "misplace": _ignore_partition_tag,
    "leak": _leak_memory_and_files,
    "blind": _report_nothing,
    "watchdog": _exit_after_pause,
}


def break_daemon(names: Iterable[str]) -> None:
    """Apply breakages to this process, which must not have loaded a module of the daemon yet."""
    for name in sorted(names, key=lambda name: name != "no-fsync"):
        BREAKAGES[name]()


def main() -> int:
    """Apply the breakages listed in the first argument, then run the daemon with the remaining arguments."""
    break_daemon(sys.argv.pop(1).split(","))
    from dsdbd.main import main as daemon

    return daemon()


if __name__ == "__main__":
    sys.exit(main())
