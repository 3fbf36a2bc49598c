"""Opens this node's hint queues and shards, at startup or when a missing disk becomes available."""

from __future__ import annotations

import asyncio
import os
import time
from typing import TYPE_CHECKING, NoReturn

import structlog

from dsdbd.cluster.disks.identity import Kind
from dsdbd.cluster.disks.lost import drop_replicas, hold_older_copy
from dsdbd.cluster.health import NOTICE, WARN, Check
from dsdbd.cluster.membership.renaming.copies import report_steps
from dsdbd.cluster.shard_map import key_of
from dsdbd.config import directories_of
from dsdbd.config.values import format_duration
from dsdbd.errors import ConfigError, DSDBError, StorageFailed
from dsdbd.limits import MAX_WAL_FSYNC_DELAY_S
from dsdbd.meta.identity import NEW_SEGMENTS_FORMAT
from dsdbd.storage import ShardKey, Store, StoreSettings
from dsdbd.storage.segment.format import FIRST_FORMAT, FORMAT
from dsdbd.system.disk.file_system import check_file_systems
from dsdbd.system.process import service_manager

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.config.schema.sections import DataConfig
    from dsdbd.coordinator.services import Services
    from dsdbd.meta.state import MetaState

log = structlog.get_logger("daemon")
_DISK_POLL_INTERVAL_S = 1.0
_MARK_RENEWAL_INTERVAL_S = 60.0
"""How often the marker file in each storage directory is updated, so that an outdated copy can be detected."""


async def check_directories(node: LocalNode) -> None:
    """Report the features that the file systems lack. Raises ConfigError if a new node cannot work without one.

    A node that already has data is never refused, because its first start was accepted.
    """
    missing = await asyncio.to_thread(check_file_systems, directories_of(node.config).values())
    required = [message for message, is_required in missing.items() if is_required]
    if required and node.identity is None:
        raise ConfigError(f"{'; '.join(required)}. Use a local disk, or see docs/reference/requirements.md")
    for message in missing:
        log.warning("file system lacks a feature", reason=message)
    node.health.register(lambda: [Check("storage", WARN if one in required else NOTICE, one) for one in missing])


async def open_handoff(services: Services) -> None:
    """Open the existing hint queues, unless hinted handoff is disabled."""
    settings = services.node.config.hinted_handoff
    if not settings.enabled or services.handoff.is_open:
        return
    try:
        await services.handoff.open()
    except OSError as error:
        raise ConfigError(f"cannot use [hinted-handoff] dir {settings.dir}: {error.strerror}") from error


async def open_store(services: Services) -> None:
    """Open the store in a worker thread, unless the node has no data role."""
    node, storage, repair = services.node, services.storage, services.repair
    config, loop = node.config, asyncio.get_running_loop()
    if not config.data.enabled:
        return

    def fatal(error: BaseException) -> None:
        reason = f"the storage stopped: {error}; check the disk (sudo dmesg), then run: sudo service dsdb start"
        wrapped = error if isinstance(error, DSDBError) else StorageFailed(reason)
        loop.call_soon_threadsafe(node.fail, wrapped)

    def file_format() -> int:
        # Shards are transferred as files, and the first release can read only the first file format.
        return FIRST_FORMAT if node.identity is None or node.identity.format < NEW_SEGMENTS_FORMAT else FORMAT

    def damaged(shard_id: int) -> None:
        loop.call_soon_threadsafe(repair.on_damage, shard_id)

    node.health.register(lambda: _sync_notices(config.data))
    log.info("memory budget", bytes=node.memory.total_bytes, source=node.memory.source)
    store = Store(
        data_dir=config.data.dir,
        wal_dir=config.data.wal_dir,
        settings=_store_settings(config.data).within(node.memory),
        on_fatal=fatal,
        on_problem=lambda problem: log.warning("storage problem", problem=problem),
        on_damaged=damaged,
        on_stored=services.late_writes.note,
        disks=node.disks,
        memory=node.memory,
        late_ns=services.grace.machine_grace_ns,
        file_format=file_format,
        settled=repair.settled_tombstone_version,
        accepts_any_type=lambda: _may_have_lost_types(node.metadata.state),
        is_idle=lambda: node.idleness.is_dormant,
        size_limit_of=lambda shard_id: _size_limit(node, shard_id),
        on_growth=lambda: loop.call_soon_threadsafe(node.solitude.wake),
        owned_key=lambda shard_id: _owned_key(services, shard_id),
    )

    def tell(message: str) -> None:
        log.info("opening the storage", progress=message)
        storage.progress = message

    await asyncio.to_thread(services.late_writes.load)
    await asyncio.to_thread(store.open, tell)
    if services.marks.refill:
        await _finish_accepting_loss(services, store)
    storage.opened = store


def _store_settings(data: DataConfig) -> StoreSettings:
    return StoreSettings(
        head_max_bytes=data.cache_snapshot_memory_size_bytes,
        head_total_bytes=data.cache_max_memory_size_bytes // 2,
        head_hard_bytes=data.cache_max_memory_size_bytes,
        flush_age_s=data.cache_snapshot_write_cold_duration_s,
        sync_delay_s=min(data.wal_fsync_delay_s, MAX_WAL_FSYNC_DELAY_S),
        sync_interval_s=data.wal_sync_interval_s,
        full_merge_age_s=data.compact_full_write_cold_duration_s,
        merge_files=data.compact_min_file_count,
        merge_bytes_per_s=data.compact_throughput_bytes,
        read_cache_bytes=data.read_cache_size_bytes,
        reserve_bytes=data.reserve_bytes,
    )


def _sync_notices(data: DataConfig) -> Iterator[Check]:
    if data.wal_sync_interval_s:
        interval = format_duration(data.wal_sync_interval_s)
        message = (
            f"[data] wal-sync-interval is {interval}, so a power failure can lose the writes of the last {interval}"
        )
        yield Check("storage", NOTICE, message)
    if data.wal_fsync_delay_s:
        delay = format_duration(min(data.wal_fsync_delay_s, MAX_WAL_FSYNC_DELAY_S))
        yield Check("storage", NOTICE, f"[data] wal-fsync-delay makes each write wait {delay} for its sync")


def _size_limit(node: LocalNode, shard_id: int) -> int:
    place = node.shards.all().get(shard_id)
    return 0 if place is None or place.policy.size_limit is None else place.policy.size_limit.max_bytes


def _owned_key(services: Services, shard_id: int) -> ShardKey | None:
    place = services.node.shards.get(shard_id)
    return key_of(place) if place is not None and services.node.data_id in place.shard.owners else None


def _may_have_lost_types(state: MetaState) -> bool:
    """Return True if ``dsdbd recover`` may have lost field types and all nodes support mixed-type fields."""
    return state.recovered_ns > 0 and state.feature_level >= 1


async def monitor_disks(services: Services) -> None:
    """Monitor the disks, start hint delivery, and open the store if that was not possible at startup.

    The store is opened late if its disk was missing, or if the operator has accepted the loss of its data.
    """
    node, marks, storage = services.node, services.marks, services.storage
    async with asyncio.TaskGroup() as group:
        group.create_task(report_steps(node, marks, lambda: services.versions.last))
        delivering, counted, counted_s = False, (0, 0), time.monotonic()
        while True:
            if not delivering and Kind.HH not in marks.problems:
                delivering = True
                await open_handoff(services)
                if services.handoff.is_open:
                    group.create_task(services.handoff.run())
            if storage.opened is None and marks.has_storage:
                if marks.refill:
                    await _accept_loss(services)
                await open_store(services)
                services.transfer.wake()
            if marks.problems:
                node.idleness.wake()
            await node.idleness.pause(_DISK_POLL_INTERVAL_S)
            gone = await asyncio.to_thread(marks.gone)
            if gone:
                _exit_immediately(gone)
            if marks.problems:
                assert node.identity is not None
                await asyncio.to_thread(marks.open, node.identity)
            stored = (node.metadata.state.index, services.versions.last_kept)
            if stored != counted and time.monotonic() > counted_s + _MARK_RENEWAL_INTERVAL_S:
                counted, counted_s = stored, time.monotonic()
                await asyncio.to_thread(marks.renew)
            if marks.has_news:
                await asyncio.to_thread(marks.save_news)


async def _accept_loss(services: Services) -> None:
    """Continue after a lost disk: give up the shards that have other replicas, and mark the rest as incomplete."""
    node, storage = services.node, services.storage
    storage.progress = "dropping the local replicas of shards that other nodes also own"
    lost = await drop_replicas(node)
    if lost:
        log.warning("points are lost: this node had the only copy of these shards", shards=lost)
        await asyncio.to_thread(storage.losses.add, incomplete=lost)


async def _finish_accepting_loss(services: Services, store: Store) -> None:
    """Take the shards of an outdated data directory out of service, retrying while a disk is full or failing."""
    node, marks, storage = services.node, services.marks, services.storage
    while True:
        try:
            if marks.older:
                await asyncio.to_thread(hold_older_copy, node, store, storage.losses)
            await asyncio.to_thread(marks.refilled)
        except (DSDBError, OSError) as error:
            storage.progress = f"cannot finish recovering from the accepted disk loss yet: {error}"
            await asyncio.sleep(_DISK_POLL_INTERVAL_S)
        else:
            return


def _exit_immediately(reason: str) -> NoReturn:
    """Exit without writing anything after a disk has disappeared.

    Data written under the empty mount point would be hidden once the disk is mounted again.
    """
    log.error("disk is gone, stopping at once", reason=reason)
    service_manager.explain(reason, os.environ)
    os._exit(1)
