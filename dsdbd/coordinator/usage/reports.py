"""The reports of one node about its databases and disks."""

from __future__ import annotations

import contextlib
import socket
from collections import Counter
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Literal

import msgspec
import numpy as np

from dsdbd.coordinator.usage.forecast import Change
from dsdbd.coordinator.usage.growth import DAY_NS, Growth, file_bytes
from dsdbd.errors import ShardUnavailable
from dsdbd.meta.state import lookups
from dsdbd.model.timestamps import MIN_TIME_NS
from dsdbd.storage.usage.sketches import Sketches, SketchUnion
from dsdbd.system.disk.free_space import existing_parent

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.coordinator.usage.growth import UsageOf
    from dsdbd.storage import Store
    from dsdbd.storage.usage.amounts import Usage

PATH = "/internal/usage"
_SHARDS_PER_REPORT = 16
"""The number of shards whose usage a report keeps for reuse."""
Subject = Literal["storage", "tags", "disks"]


class ShardList(msgspec.Struct, frozen=True):
    """Shards of a database that have the same owners, so that each owner should report the same points."""

    shard_ids: list[int]
    is_current: bool
    last_visible_ns: int | None


class Request(msgspec.Struct, frozen=True):
    """A request for a report. The coordinator lists the shards, so that all nodes count the same ones."""

    subject: Subject
    databases: dict[str, list[ShardList]]


class DatabaseReport(msgspec.Struct):
    """One node's part of a database. The dictionaries are keyed by measurement.

    Attributes:
        sketches: The series or the tag values.
        active: The series in the current shards.
        points: The points in each ``ShardList`` of the request.
        unknown_growth: The measurements with recent points that ``bytes_per_day`` does not include.
    """

    sketches: Sketches
    active: Sketches = Sketches()
    points: list[dict[str, int]] = []
    file_bytes: dict[str, int] = {}
    unflushed_bytes: dict[str, int] = {}
    bytes_per_day: dict[str, int] = {}
    unknown_growth: set[str] = set()


class DiskReport(msgspec.Struct):
    """One node's use of a file system. All nodes on the file system report the same ``identity``.

    ``known_bytes`` and ``unknown_bytes`` are the sizes of the recent points that the growth includes and omits.
    """

    identity: str
    path: str
    total_bytes: int
    free_bytes: int
    reserve_bytes: int
    has_shards: bool = False
    dropped_bytes: int = 0
    bytes_per_day: float = 0.0
    known_bytes: float = 0.0
    unknown_bytes: int = 0
    changes: list[Change] = []


class Report(msgspec.Struct, frozen=True):
    """The response to a ``Request``."""

    databases: dict[str, DatabaseReport] = {}
    disks: list[DiskReport] = []


def local_report(node: LocalNode, storage: LocalStore, request: Request) -> Report:
    """Build this node's report. This call blocks. Raises a DSDBError."""
    try:
        if request.subject == "disks":
            return Report(disks=list(_disks(node, storage)))
        store, databases = storage.require(), request.databases.items()
        if request.subject == "tags":
            return Report({name: _tags(store, lists) for name, lists in databases})
        return Report({name: _storage(node, store, name, lists) for name, lists in databases})
    except OSError as error:
        raise ShardUnavailable(f"{node.addresses.tcp} cannot read its shards: {error}; check its disk") from error


def _usages(store: Store, usage_of: UsageOf, listed: ShardList) -> Iterator[Usage]:
    """Yield the usage of the local shards. The total of those that rarely change is cached."""
    settled = []
    for shard in filter(None, map(store.shard, listed.shard_ids)):
        if listed.is_current or listed.last_visible_ns is not None or shard.head_bytes:
            yield usage_of(shard)
        else:
            settled.append(shard)
    if settled:
        yield store.usage.total(settled)


def _tags(store: Store, lists: Sequence[ShardList]) -> DatabaseReport:
    tags = (usage.tags for listed in lists for usage in _usages(store, store.usage.of, listed))
    return DatabaseReport(SketchUnion(tags).result())


def _storage(node: LocalNode, store: Store, name: str, lists: Sequence[ShardList]) -> DatabaseReport:
    series, active, points = SketchUnion(), SketchUnion(), list[dict[str, int]]()
    files, unflushed, growth, unknown = Counter[str](), Counter[str](), Counter[str](), set[str]()
    usage_of = lru_cache(_SHARDS_PER_REPORT)(store.usage.of)
    for listed in lists:
        points.append(own := Counter[str]())
        for usage in _usages(store, usage_of, listed):
            (active if listed.is_current else series).add(usage.series)
            amounts = usage.amounts
            if listed.last_visible_ns is not None:
                share = amounts.share_between(MIN_TIME_NS, listed.last_visible_ns + 1)
                amounts = amounts._replace(points=np.rint(amounts.points * share).astype(np.int64))
            sums = amounts.by_measurement()
            for total, values in (own, sums.points), (files, sums.file_bytes), (unflushed, sums.unflushed_bytes):
                total.update(dict(zip(usage.names, values.tolist(), strict=True)))
    database = node.metadata.state.databases.get(name)
    for policy in database.policies.values() if database else ():
        one = Growth(store, usage_of, policy, node.clock.now_ns())
        growth.update({measurement: round(rate) for measurement, rate in one.net.items()})
        unknown.update(one.unknown)
    series.add(active.result())
    return DatabaseReport(series.result(), active.result(), points, files, unflushed, growth, unknown)


def _disks(node: LocalNode, storage: LocalStore) -> Iterator[DiskReport]:
    machine, data_dir = socket.gethostname(), Path(node.config.data.dir)
    with contextlib.suppress(OSError):  # Containers have their own host names, but can share a disk.
        machine = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    for directories, disk in {one.directories: one for one in node.disks.disks.copy().values()}.items():
        has_shards = node.config.data.enabled and data_dir in directories
        path = data_dir if has_shards else directories[0]
        identity = f"{machine} {existing_parent(path).stat().st_dev} {disk.space.total}"
        report = DiskReport(identity, str(path), disk.space.total, disk.space.free, disk.reserve, has_shards)
        if has_shards:
            _add_growth(report, node, storage.require())
        yield report


def _add_growth(report: DiskReport, node: LocalNode, store: Store) -> None:
    state, now_ns = node.metadata.state, node.clock.now_ns()
    for policy in (policy for database in state.databases.values() for policy in database.policies.values()):
        growth = Growth(store, lru_cache(_SHARDS_PER_REPORT)(store.usage.of), policy, now_ns)
        report.bytes_per_day += sum(growth.net.values())
        report.known_bytes += growth.known_bytes
        report.unknown_bytes += growth.unknown.total()
        report.changes += growth.changes(int(node.config.data.keep_dropped_s * 1e9))
    for entry in state.dropped:
        if not entry.replaces:
            size = file_bytes(filter(None, (store.shard(one.shard.id) for one in lookups.shards_of(entry.content))))
            report.dropped_bytes += size
            report.changes.append(Change(max(0, entry.until_ns - now_ns) / DAY_NS, -size))
