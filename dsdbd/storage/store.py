"""The ``Store``, which owns a node's shards, their write-ahead log (WAL) and the background threads."""

from __future__ import annotations

import contextlib
import itertools
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from pathlib import Path
from typing import Any

from dsdbd.errors import DiskFull, DSDBError, Overloaded, ShardUnavailable, StorageFailed, StorageFull
from dsdbd.limits import LATE_BATCH_NS
from dsdbd.model.columns import Batch, Bools, Points
from dsdbd.model.encoding.batch_codec import encode_batch
from dsdbd.model.point_sets import count_rows
from dsdbd.model.sized_cache import SizedCache
from dsdbd.storage.background.compactor import Compactor, separate_before_shutdown
from dsdbd.storage.background.flusher import SHUTDOWN_FLUSH_THREADS, FlushDeadline, Flusher
from dsdbd.storage.background.manifests import ManifestUpdater
from dsdbd.storage.background.returned_files import ReturnedFiles
from dsdbd.storage.background.tombstone_gc import ShardsWithTombstones, TombstoneCollector
from dsdbd.storage.background.warmup import Warmup
from dsdbd.storage.blocks.tombstone import Tombstone, encode_tombstones
from dsdbd.storage.catalog.sample_values import preassign_ids
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.leftovers import Leftovers
from dsdbd.storage.path_names import escape_name
from dsdbd.storage.problems import Problems, Quarantined, quarantined_in
from dsdbd.storage.quarantine import Quarantine
from dsdbd.storage.reading.measurement_cache import MeasurementCache
from dsdbd.storage.recovery import replay_log
from dsdbd.storage.segment.column_cache import ColumnCache
from dsdbd.storage.segment.format import FORMAT
from dsdbd.storage.settings import ShardKey, StoreSettings
from dsdbd.storage.shard.change_feed import ChangeFeed
from dsdbd.storage.shard.delete_log import INSPECTION_CPU_S, DeleteLog, inspect_delete, record_delete
from dsdbd.storage.shard.directory import ShardResources, remove_empty_parents
from dsdbd.storage.shard.discovery import find_shards
from dsdbd.storage.shard.host_links import repair_links
from dsdbd.storage.shard.replica import Replica
from dsdbd.storage.shard.roster import Roster
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.store_index import StoreIndex
from dsdbd.storage.unreachable import UnreachableShards
from dsdbd.storage.usage.store_usage import StoreUsage
from dsdbd.storage.wal.allowances import WalAllowances
from dsdbd.storage.wal.checkpoint import open_checkpoints
from dsdbd.storage.wal.format import Record, RecordKind
from dsdbd.storage.wal.group_commit import GroupCommit, PendingRecord
from dsdbd.storage.wal.log import Durability, LogWriter, is_disk_full, log_files, remove_before
from dsdbd.system.disk import durable_files
from dsdbd.system.disk.free_space import Disks, inode_note
from dsdbd.system.memory.memory_budget import MemoryBudget, Share
from dsdbd.system.memory.usage import return_freed_memory

SET_ASIDE_DIR = ".set-aside"
"""Subdirectory of the data directory for set-aside shards. The name cannot collide with a database directory."""
_MAX_PROBLEMS = 100
"""Maximum number of messages kept for ``problems()``. Older messages remain available in the daemon log."""
_DISKS = ("data", "wal")
_MEMORY_POLL_INTERVAL_S = 0.05
"""Polling interval while WAL replay waits for flushes to free memory."""
_RETURN_MEMORY_S = 10.0
"""Interval for returning freed memory to the OS. In between, ongoing writes reuse it without system calls."""


class Store:
    """The shards of one node, indexed by shard ID. All methods are thread-safe.

    ``shard_lookups`` is a cache for the code that resolves a query's shards. The store resets it whenever a shard is
    added, removed or unloaded.

    The callbacks may be called from any thread.

    Args:
        data_dir: The directory that holds the shards.
        wal_dir: The directory that holds the WAL.
        settings: The size limits and intervals, or None for the defaults.
        on_fatal: Called once if the WAL fails and the process must exit.
        on_problem: Called with each new problem message.
        on_damaged: Called with the ID of a shard that lost rows to a corrupt file.
        late_ns: Returns how long after its version a batch may still arrive.
        settled: Maps a shard ID to the version up to which all replicas have the same writes. Newer tombstones are
            kept. None if there are no other replicas.
        disks: Tracks the free space of the ``data`` and ``wal`` disks. If None, the store creates a tracker.
        file_format: Returns the format for new segments, which is an older one while older nodes may receive them.
        memory: The memory budget to which the store reports its usage.
        accepts_any_type: If it returns True, a field with a conflicting type is stored under a different key
            instead of being rejected.
        owned_key: Maps a shard ID to its key if this node owns the shard. It identifies unreachable shards.
        is_idle: Returns True if no client has written or queried for a while.
        size_limit_of: Maps a shard ID to the size limit of its retention policy, or to 0.
        on_growth: Called whenever such a policy has written a small fraction of its limit.
    """

    def __init__(
        self,
        *,
        data_dir: Path,
        wal_dir: Path,
        settings: StoreSettings | None = None,
        on_fatal: Callable[[BaseException], None] = lambda _: None,
        on_problem: Callable[[str], None] = lambda _: None,
        on_damaged: Callable[[int], None] = lambda _: None,
        on_stored: Callable[[ShardKey, Sequence[Points]], None] = lambda _key, _points: None,
        late_ns: Callable[[], int] = lambda: LATE_BATCH_NS,
        settled: Callable[[int], int] | None = None,
        disks: Disks | None = None,
        file_format: Callable[[], int] = lambda: FORMAT,
        memory: MemoryBudget | None = None,
        accepts_any_type: Callable[[], bool] = lambda: False,
        owned_key: Callable[[int], ShardKey | None] = lambda _: None,
        is_idle: Callable[[], bool] = lambda: False,
        size_limit_of: Callable[[int], int] = lambda _: 0,
        on_growth: Callable[[], object] = lambda: None,
    ) -> None:
        """Create the store. No file is accessed until ``open`` is called.

        The WAL thread calls ``on_stored`` for each new batch after it has become visible and before it is confirmed.
        """
        self._data_dir = data_dir
        self._wal_dir = wal_dir
        self._settings = settings = settings or StoreSettings()
        self._memory = memory or MemoryBudget()
        self._on_problem, self._on_growth, self._allowances = on_problem, on_growth, WalAllowances(size_limit_of)
        self._on_stored, self._on_damaged = on_stored, on_damaged
        self._accepts_any_type, self._owned_key = accepts_any_type, owned_key
        self._roster, self._unreachable, self._leftovers = Roster(data_dir), UnreachableShards(), Leftovers()
        self._disks = disks or Disks({"data": data_dir, "wal": wal_dir}, settings.reserve_bytes)
        self._cache = ColumnCache(settings.read_cache_bytes, piece_bytes=settings.piece_bytes)
        self.shard_lookups: dict[Any, Any] = {}
        self._lock = threading.Lock()
        self._shards: dict[int, Shard] = {}
        self._unflushed: dict[Shard, None] = {}
        self.measurement_cache = MeasurementCache(settings)
        self.manifest_cache = SizedCache(settings.manifest_cache_bytes)
        self.usage = StoreUsage(self.manifest_cache)
        self.delete_log = DeleteLog()
        self._problems = Problems(_MAX_PROBLEMS)
        self.quarantine = Quarantine()
        self.changes = ChangeFeed()
        self.index = StoreIndex(
            settings, self.shards, self._reachable, self._move, self.measurement_cache, self.changes
        )
        self._resources = self._shard_resources(file_format)
        self._counts = {"writes": 0, "rows": 0, "overloaded": 0, "disk_full": 0}
        self._threads: list[threading.Thread] = []
        self._log = LogWriter(wal_dir, 0, settings.wal_segment_bytes, has_sync_points=settings.sync_interval_s > 0)
        self._log_id = self._trim_failure = ""
        self._is_recovered = self._trim_wanted = self._flush_after_roll = False
        self._memory_returned_s = 0.0
        self._with_tombstones = ShardsWithTombstones(self.shard, self.changes.subscribe())
        self._create_workers(on_fatal, is_idle)
        self._tombstone_collector = TombstoneCollector(self._with_tombstones, wal_dir, late_ns, settled)

    def _shard_resources(self, file_format: Callable[[], int]) -> ShardResources:
        return ShardResources(
            self._settings,
            self._cache,
            self._report,
            self._note_damage,
            file_format,
            self.index.memory,
            self.quarantine,
            self.manifest_cache,
            self.changes,
            self.index.residency.catalog_if_small,
            self._roster,
            self._unreachable,
            self._leftovers,
        )

    def _create_workers(self, on_fatal: Callable[[BaseException], None], is_idle: Callable[[], bool]) -> None:
        settings, data_dir = self._settings, self._data_dir
        self._compactor = Compactor(
            self.shard, self.changes.subscribe(), self._with_tombstones, settings, self._is_disk_low
        )
        self._flusher = Flusher(
            self.unflushed_shards, settings, data_dir, self._compactor, self._after_flushes, self._is_disk_low, is_idle
        )
        self._commits = GroupCommit(
            self._log,
            settings,
            accept=self._accept,
            apply=self._apply,
            after_group=self._flusher.measure_if_old,
            on_roll=self._after_roll,
            report=self._report,
            on_failure=on_fatal,
        )
        self._warmup = Warmup(self.shards, self._cache, data_dir, self.index.residency)
        self._returned = ReturnedFiles(self.shard, self._on_new_file)
        self._manifests = ManifestUpdater(self.shard, self.changes.subscribe(), self._returned, self.usage)

    # --- startup and shutdown

    def open(self, progress: Callable[[str], None]) -> None:
        """Discover the shards, replay the WAL and start the background threads.

        Raises StorageFull if there is no space to create the directories, and StorageFailed if the disk cannot be read.
        Corrupt files are quarantined and reported by ``problems()``.
        """
        self._join_memory_budget()
        try:
            durable_files.make_dirs(self._data_dir)
            durable_files.make_dirs(self._wal_dir)
            self._disks.refresh()
            self._find_shards()
            progress(f"{len(self._shards)} shards found in {self._data_dir}")
            # Start the flusher first, so that heads that grow too large during replay are flushed.
            self._start_thread("dsdb-flush", self._flusher.run)
            self._start_thread("dsdb-merge", self._compactor.run)
            replayed = replay_log(
                self._wal_dir,
                self._find_or_add,
                unreachable=self._unreachable,
                wait_for_memory=self._wait_for_memory,
                memory_bytes=self._settings.head_hard_bytes // 4,
                report=self._report_replay,
                progress=progress,
            )
        except OSError as error:
            self.close()
            if is_disk_full(error):
                note = inode_note(self._data_dir) or inode_note(self._wal_dir)
                raise StorageFull(
                    f"storage cannot start: no space for {self._data_dir} or {self._wal_dir}{note}"
                ) from error
            raise StorageFailed(
                f"storage cannot start: {error}; check the disk under {self._data_dir} and {self._wal_dir}"
            ) from error
        for problem in quarantined_in(self._wal_dir):
            self._report_replay(problem)
        self._log.sequence = replayed.newest
        self._is_recovered = True
        self._commits.open()
        self._start_thread("dsdb-log", self._commits.run)
        self._start_thread("dsdb-open", self._warmup.run)
        self._start_thread("dsdb-manifest", self._manifests.run)
        self._start_thread("dsdb-index", self.index.release.run)
        if replayed.rows or replayed.skipped:
            # The replayed rows may already be flushed, in which case their WAL files can be removed.
            self._trim_wanted = True
            self._flusher.wake()

    @property
    def is_warm(self) -> bool:
        """Whether the newest shards have been indexed and the read cache has been filled since startup."""
        return self._warmup.is_done

    def _join_memory_budget(self) -> None:
        memory = self._memory
        memory.track(Share.ROWS, lambda: self._flusher.head_bytes + self._commits.queue_bytes)
        memory.track(Share.COMPACTION, lambda: self._flusher.working_bytes + self._compactor.working_bytes)
        memory.on_pressure(self._flusher.flush_early)
        for cache in (
            self._cache,
            self.measurement_cache,
            self.measurement_cache.values,
            self.measurement_cache.inventories,
            self.manifest_cache,
        ):
            memory.track(Share.CACHES, cache.size_bytes)
            memory.on_pressure(cache.shrink)
        memory.track(Share.SERIES, lambda: self.index.memory.used_bytes() + self.index.limit.size_bytes())
        memory.track(Share.CACHES, lambda: self.index.memory.key_caches.size_bytes)
        memory.on_pressure(self.index.memory.key_caches.clear)

    def _find_shards(self) -> None:
        keys = find_shards(self._data_dir, self._directory, self._unreachable, self._leftovers.delete)
        found = [(key, self._directory(key)) for key in keys]
        self._roster.stored.update(key.shard_id for key, _ in found)
        for error in (*self._unreachable.directories.values(), *self._unreachable.causes.values()):
            self._report(error.report)
        repair_links(self._data_dir, (directory for _, directory in found))
        newest = max((number for number, _ in log_files(self._wal_dir)), default=0)
        self._log_id = open_checkpoints(self._wal_dir, newest, [directory for _, directory in found])
        for key, directory in found:
            self._add_shard(key, directory, None)
        self._with_tombstones.add_existing(self._shards)
        self._compactor.add_existing(self._shards)

    def _start_thread(self, name: str, target: Callable[[], None]) -> None:
        thread = threading.Thread(target=target, name=name, daemon=True)
        thread.start()
        self._threads.append(thread)

    def _wait_for_memory(self) -> None:
        """Wait until the flusher has caught up. If flushes fail, return and leave the rows in memory and the WAL."""
        self._flusher.measure()
        while self.is_catching_up():
            time.sleep(_MEMORY_POLL_INTERVAL_S)

    def close(self, flush_s: float = 0.0) -> None:
        """Finish the queued writes and stop the threads. Unflushed rows are replayed from the WAL on the next open.

        ``flush_s`` is a time budget for flushing first, so that the next open has nothing to replay. Shards that do not
        fit in the budget remain in the WAL.
        """
        self._commits.close()
        self._flusher.stop()
        self._compactor.stop()
        self._warmup.stop()
        self._manifests.stop()
        self.index.release.stop()
        self.measurement_cache.values.close()
        for thread in self._threads:
            thread.join()
        self._threads.clear()
        self._warmup.save_column_list()
        if self._is_recovered and flush_s > 0 and not self._commits.failed:
            deadline_s = time.monotonic() + flush_s
            self._flush_until(deadline_s)
            separate_before_shutdown(list(self._shards.values()), deadline_s)
            self._manifests.finish(deadline_s)
        with contextlib.suppress(OSError, DiskFull):  # The WAL thread has synced the records or reported its failure.
            self._log.close()

    def _flush_until(self, deadline_s: float) -> None:
        """Flush as many shards as possible before the deadline. Every row remains in the WAL or in a segment."""
        shards = sorted(self.unflushed_shards(), key=lambda shard: -shard.head_bytes)
        loaded = [shard for shard in shards if shard.state.loaded]
        self._flusher.flush_all(loaded, lambda: FlushDeadline(deadline_s), SHUTDOWN_FLUSH_THREADS)
        try:
            for shard in shards:
                # A flush loads a cold shard, so unload each one before the next.
                if not shard.state.loaded and time.monotonic() < deadline_s:
                    self.index.unload([shard])
            if self._is_all_flushed():
                self._log.roll()
            self._trim_log()
        except (OSError, DiskFull) as error:
            self._report(
                f"cannot remove the WAL files in {self._wal_dir}; they are kept until the next startup: {error}"
            )

    # --- writes

    def has_room(self) -> bool:
        """Return True if the unflushed rows are within their memory limits, so that another write can be accepted."""
        if not self._heads_fit():
            self._flusher.measure_if_old()
        return self._heads_fit()

    def _heads_fit(self) -> bool:
        flusher, settings = self._flusher, self._settings
        return (
            flusher.head_bytes + self._commits.queue_bytes <= settings.head_hard_bytes
            and flusher.largest_head_bytes <= settings.head_shard_hard_bytes
        )

    def is_catching_up(self) -> bool:
        """Return True if a write should wait because memory is full but flushes are freeing it."""
        return not self.has_room() and not self._flusher.failures

    def submit(
        self,
        key: ShardKey,
        batch: Batch,
        encoded: bytes | None = None,
        *,
        is_admitted: bool = False,
        durability: Durability = Durability.SYNCED,
    ) -> Future[None]:
        """Queue a batch for writing to a shard, creating the shard if necessary.

        The future completes when the batch has its ``durability`` and is visible to scans. It fails with DiskFull or
        FieldTypeConflict if nothing was stored, or with OutcomeUnknown.
        Overloaded and ShardUnavailable are raised immediately.

        ``encoded`` is the serialized batch, if already available. A caller that has checked ``has_room`` passes
        ``is_admitted``, so that a write to several shards is not rejected because of its own earlier batches.
        """
        payload = encode_batch(batch) if encoded is None else encoded
        shard = self._shard_for(key)
        if not shard.was_moved:
            # Unloaded shards are loaded by the WAL thread, because the caller may be the event loop.
            _open(shard)
        if durability is Durability.WRITTEN and not self._settings.sync_interval_s:
            durability = Durability.SYNCED
        pending = PendingRecord(Record(RecordKind.WRITE, key, payload), batch, durability=durability)
        if not self._commits.submit(pending, 0 if is_admitted else self._flusher.head_bytes):
            self._counts["overloaded"] += 1
            reason = next(iter(self._failures()), "the disk cannot keep up with the write rate")
            raise Overloaded(f"storage has reached its memory limit for unflushed points: {reason}; retry later")
        return pending.done

    def open_shards(self, keys: Sequence[ShardKey]) -> dict[ShardKey, Exception]:
        """Create or load shards so that ``submit`` does not read files. Return the errors for shards that failed."""
        failures: dict[ShardKey, Exception] = {}
        for key in keys:
            try:
                shard = self._shard_for(key)
                if not shard.was_moved:
                    _open(shard)
            except DSDBError as error:
                failures[key] = error
        return failures

    def number_series(self, key: ShardKey, points: Sequence[Points]) -> None:
        """Assign IDs to a large batch's new series before ``submit``, so that other writes are not delayed.

        This takes about a second for a few hundred thousand series.
        """
        preassign_ids(points, self._shard_for(key).state.catalog)

    def delete(self, key: ShardKey, tombstones: Sequence[Tombstone]) -> None:
        """Apply another replica's tombstones to a shard, blocking until they are durable and visible to scans.

        Raises Overloaded, DiskFull, ShardUnavailable or OutcomeUnknown. The call is safe to retry.
        """
        self.delete_all([(key, tombstones)], is_copy=True)

    def delete_all(self, deletes: Sequence[tuple[ShardKey, Sequence[Tombstone]]], *, is_copy: bool = False) -> None:
        """Delete points from several shards in turn, sharing one fdatasync for their WAL records (see ``delete``).

        Copied tombstones are not recorded in ``delete_log``, because this replica may never have had their rows.
        """
        deadline_cpu_s = time.thread_time() + INSPECTION_CPU_S
        logged: list[PendingRecord] = []
        try:
            for key, tombstones in deletes:
                removals = inspect_delete(self._shard_for(key), tombstones, deadline_cpu_s)
                record_delete(self._shard_for(key), tombstones, removals)
                self._delete_in_shard(key, tombstones)
                self.delete_log.add(key.shard_id, [] if is_copy else removals)
                self.index.release_if_over_limit()
                # The tombstones are already in the shard's file. This WAL record marks the point after which field
                # types may change during replay.
                record = Record(RecordKind.DELETE, key, encode_tombstones(tombstones))
                logged.append(PendingRecord(record, deleted_from=frozenset(one.measurement for one in tombstones)))
        finally:
            # Submit even if a later shard failed, because the earlier shards have stored their tombstones.
            for pending in logged:
                self._commits.submit(pending)
            for pending in logged:
                pending.done.result()

    def _delete_in_shard(self, key: ShardKey, tombstones: Sequence[Tombstone]) -> None:
        shard = self._shard_for(key)
        try:
            shard.delete(*tombstones)
            self.index.limit.note_removal(key.shard_id)
        except OSError as error:
            if is_disk_full(error):
                raise DiskFull(
                    f"cannot store the delete: {shard.directory} is full{inode_note(shard.directory)}"
                ) from error
            raise ShardUnavailable(
                f"cannot store the delete in shard {key.shard_id}: {error}; check the disk"
            ) from error

    def _accept(self, group: Sequence[PendingRecord]) -> list[PendingRecord]:
        """Validate records before they are written to the WAL. Fail the invalid records and return the rest."""
        accepted: list[PendingRecord] = []
        size = sum(len(pending.record.payload) for pending in group if pending.batch is not None)
        refusal = self._disks.refusal(size, *_DISKS) if size else ""
        for pending in group:
            try:
                if pending.batch is not None:
                    if refusal:
                        self._counts["disk_full"] += 1
                        raise DiskFull(f"the points were not stored: {refusal}")
                    shard = self._shard_for(pending.record.key)
                    _open(shard, pending.batch)
                    if (
                        self._accepts_any_type()
                        and (local := shard.with_local_keys(pending.batch)) is not pending.batch
                    ):
                        # Write the renamed field columns to the WAL, so that replay does not depend on the cluster
                        # metadata.
                        pending.batch = local
                        pending.record = Record(RecordKind.WRITE, pending.record.key, encode_batch(local))
                    pending.fields = shard.check_types(pending.batch)
                accepted.append(pending)
            except DSDBError as error:
                pending.done.set_exception(error)
        return accepted

    def _apply(self, pending: PendingRecord, wal_sequence: int, wal_end: int) -> None:
        """Apply a record that has been written to the WAL to the in-memory state."""
        key = pending.record.key
        if pending.batch is not None:
            shard = self._shard_for(key)
            shard.insert(
                pending.batch, wal_sequence, time.monotonic(), wal_end, pending.fields, len(pending.record.payload)
            )
            self.index.limit.note_write(key.shard_id, pending.batch.points)
            self._on_stored(key, pending.batch.points)
            shard.writes += 1
            rows = count_rows(pending.batch.points)
            shard.points += rows
            self._counts["writes"] += 1
            self._counts["rows"] += rows
            if self._allowances.spend(key, len(pending.record.payload)):
                self._flush_after_roll = True
                self._commits.roll_log()
                self._on_growth()
        elif pending.record.kind is RecordKind.DELETE:
            self._shard_for(key).forget_deleted_series(pending.deleted_from)
        else:
            with self._lock:
                if (removed := self._shards.pop(key.shard_id, None)) is not None:
                    self._unflushed.pop(removed, None)
                self.shard_lookups = {}
            self.changes.announce(key.shard_id)
            self.index.limit.note_removal(key.shard_id)
            self._flusher.remove(key.shard_id)
            self._compactor.remove(key.shard_id)

    # --- shards

    def _directory(self, key: ShardKey) -> Path:
        return self._data_dir / escape_name(key.database) / escape_name(key.policy) / str(key.shard_id)

    def _shard_for(self, key: ShardKey) -> Shard:
        """Return a shard, creating it if necessary. Raises ShardUnavailable."""
        unreachable = self._unreachable
        if unreachable.exist and (cause := unreachable.cause(key.shard_id, self._directory(key))):
            raise ShardUnavailable(f"shard {key.shard_id} is unavailable: {cause}")
        return self._find_or_add(key)

    def _find_or_add(self, key: ShardKey) -> Shard:
        with self._lock:
            shard = self._shards.get(key.shard_id)
            if shard is None:
                shard = self._add_shard(key, self._directory(key), self.index.residency.catalog_for(key))
                shard.state.announce()
            elif shard.key != key:
                raise ShardUnavailable(
                    f"shard {key.shard_id} belongs to {shard.key.database!r}.{shard.key.policy!r} on this node, "
                    f"not to {key.database!r}.{key.policy!r}"
                )
            return shard

    def _add_shard(self, key: ShardKey, directory: Path, catalog: SeriesCatalog | None) -> Shard:
        shard = self._shards[key.shard_id] = Shard(
            key, directory, self._resources, self._log_id, catalog, self._unflushed
        )
        self.shard_lookups = {}
        return shard

    def shard(self, shard_id: int) -> Shard | None:
        """Return the shard with the given ID, or None if it does not exist on this node.

        An owned shard that may be in an unreachable directory exists, and raises OSError when it is read.
        """
        if (shard := self._shards.get(shard_id)) is not None or not self._unreachable.exist:
            return shard
        key = self._owned_key(shard_id)
        return self._find_or_add(key) if key and self._unreachable.cause(shard_id, self._directory(key)) else None

    def make_replica(self, key: ShardKey, start_ns: int, end_ns: int) -> Replica:
        """Return a shard's replication interface (``Replica``), creating the shard if necessary.

        The caller supplies the time range of the shard's group.
        """
        return Replica(self._shard_for(key), start_ns, end_ns, self._on_new_file)

    def _on_new_file(self, shard: Shard) -> None:
        shard.state.announce()
        self.index.limit.note_new_file(shard.shard_id)
        self._compactor.wake(shard)

    def shards(self) -> list[Shard]:
        """Return a list of all shards on this node."""
        with self._lock:
            return list(self._shards.values())

    def unflushed_shards(self) -> list[Shard]:
        """Return the shards that have rows in memory."""
        return list(self._unflushed)

    def retain(self, is_live: Callable[[ShardKey], bool]) -> int:
        """Remove every shard for which ``is_live`` returns False, and return the number removed.

        The files are deleted first, then a DROP record invalidates the shard's earlier WAL records, and finally the
        shard is removed from memory. A crash in between leaves a shard with only WAL rows, which the next call removes.
        Unreachable shards are kept. Raises OSError, DiskFull or ShardUnavailable. The call is safe to retry.
        """
        dropped = [shard for shard in self.shards() if not is_live(shard.key) and self._reachable(shard.shard_id)]
        # Delete all files before writing any record: on a full disk, the records need the freed space.
        for shard in dropped:
            shard.remove_files()
        self._forget(dropped)
        return len(dropped)

    def _reachable(self, shard_id: int) -> Shard | None:
        shard = self._shards.get(shard_id)
        return None if shard is None or self._unreachable.cause(shard_id, shard.directory) else shard

    def set_aside(self, shards: Sequence[Shard]) -> Path:
        """Move shards to a new data directory below ``SET_ASIDE_DIR``, and return that directory.

        Unflushed rows are flushed first, so each shard's directory is complete: segments, tombstones, and the names of
        its database and retention policy. After a crash, a shard may reappear with the rows that the WAL still holds.
        Raises OSError, DiskFull or ShardUnavailable. The call is safe to retry.
        """
        for shard in shards:
            shard.state.directory.check_available()
            self._flusher.flush(shard)
        names = (time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(at_s)) for at_s in itertools.count(int(time.time())))
        # The destination is one level deeper than ``find_shards`` searches, so startup ignores these shards.
        destination = next(
            path for name in names if not (path := self._data_dir / SET_ASIDE_DIR / name / "data").exists()
        )
        for shard in shards:
            shard.remove_files(destination / shard.directory.relative_to(self._data_dir))
        self._forget(shards)
        return destination

    def _forget(self, shards: Sequence[Shard]) -> None:
        """Invalidate the WAL records of shards whose directories were removed, and free their memory and WAL files."""
        for shard in shards:
            remove_empty_parents(shard.directory, self._data_dir)
            pending = PendingRecord(Record(RecordKind.DROP, shard.key, b""))
            self._commits.submit(pending)
            pending.done.result()
        if shards:
            self.index.after_removal()
            self._flusher.measure()
            self._trim_log()
            # The newest WAL file may hold most of the removed shards' rows, so have the flusher rotate it.
            self._trim_wanted = True
            self._flusher.wake()

    # --- the series index

    def indexed_series(self, key: ShardKey, series: Mapping[str, Sequence[bytes]]) -> Bools:
        """Return a mask of the given series that are already indexed, creating the shard if necessary.

        See ``StoreIndex.prepare_write``.
        """
        return self.index.prepare_write(self._shard_for(key), series)

    def _move(self, shard: Shard, catalog: SeriesCatalog | None) -> None:
        shard.move_to(catalog, self._commits.committing, self._forget_lookups)
        self._trim_wanted = True

    def _forget_lookups(self) -> None:
        self.shard_lookups = {}

    # --- flushing and WAL truncation

    def flush(self, shard_id: int | None = None) -> None:
        """Flush the in-memory rows of one shard, or of all shards if ``shard_id`` is None. Raises OSError."""
        for shard in self.unflushed_shards():
            if shard_id is None or shard.shard_id == shard_id:
                self._flusher.flush(shard)
        self._flusher.measure()
        self._trim_log()

    def needed_bytes(self, shard: Shard) -> int:
        """Return the size that a shard needs at least; see ``Compactor.needed_bytes``. Raises OSError."""
        return self._compactor.needed_bytes(shard)

    def _after_flushes(self, shards: int) -> None:
        """Remove WAL files and tombstones that are no longer needed. Called after each flusher round."""
        if time.monotonic() - self._memory_returned_s > _RETURN_MEMORY_S:
            self._memory_returned_s = time.monotonic()
            return_freed_memory()
        self._memory.release_if_short()  # release memory even if no request is allocating any
        self.quarantine.forget_removed()
        try:
            if shards or self._trim_wanted:
                self._trim_wanted = False
                if self._is_recovered and not self._log.fresh and self._is_all_flushed():
                    # Otherwise, a restart after an idle period would replay the newest WAL file.
                    self._commits.roll_log()
                self._trim_log()
                self._trim_failure = ""
            self._tombstone_collector.run_if_due()
            for directory in self._leftovers.retry():
                remove_empty_parents(directory, self._data_dir)
        except Exception as error:  # the flusher thread must keep running
            self._trim_failure = f"cannot remove expired tombstones or old WAL files in {self._wal_dir}: {error}"

    def _after_roll(self, failure: Exception | None) -> None:
        if failure is not None:
            self._trim_failure = f"cannot create a new WAL file in {self._wal_dir}: {failure}"
            return
        if self._flush_after_roll:
            self._flush_after_roll, self._flusher.first_kept_wal = False, self._log.sequence
        self._trim_wanted = True
        self._flusher.wake()

    def _is_all_flushed(self) -> bool:
        """Return True if no shard has unflushed rows."""
        return all(shard.oldest_wal() is None for shard in self.unflushed_shards())

    def _trim_log(self) -> None:
        """Delete the WAL files whose records have all been flushed or belong to removed shards."""
        if not self._is_recovered:
            return
        # Read the WAL file number before the heads: a record that is logged but not yet in a head is in this file or a
        # later one.
        newest = self._log.sequence
        needed = [oldest for shard in self.unflushed_shards() if (oldest := shard.oldest_wal()) is not None]
        remove_before(self._wal_dir, min([newest, *needed, *self._unreachable.wal_files]))

    def _is_disk_low(self) -> bool:
        return any(map(self._disks.is_short, _DISKS))

    # --- status

    def _report(self, problem: str) -> None:
        if isinstance(problem, Quarantined):
            self._returned.watch(problem)
        if self._problems.add(problem):
            self._on_problem(problem)

    def _note_damage(self, shard_id: int) -> None:
        self.changes.announce(shard_id)
        self._on_damaged(shard_id)

    def _report_replay(self, problem: str) -> None:
        if isinstance(problem, Quarantined):
            self.quarantine.add(problem.path, None)
        self._report(problem)

    def problems(self) -> list[str]:
        """Return messages for the operator about problems such as quarantined files, a full disk or a WAL failure."""
        self.quarantine.forget_removed()
        return [*self._problems.current(), *self.log_problems(), *self._failures(), *self._leftovers.problems()]

    def take_longest_append_s(self) -> float:
        """Return the duration of the longest WAL append since the last call."""
        return self._log.take_longest_append_s()

    def log_problems(self) -> list[str]:
        """Return the reasons why points currently cannot be stored, or an empty list if there are none."""
        return [*self._disks.problems(*_DISKS), *self._log.problems()] if self._is_recovered else []

    def _failures(self) -> list[str]:
        """Return the distinct errors of the background tasks: flush, compaction, WAL cleanup and index release."""
        found = [*self._flusher.failures.items(), *self._compactor.failures.items()]
        # A shard may have been removed while it was being flushed.
        failures = [*dict.fromkeys(reason for shard_id, reason in found if shard_id in self._shards)]
        return [*failures[:_MAX_PROBLEMS], *filter(None, [self._trim_failure, self.index.release.failure])]

    def stats(self) -> dict[str, int]:
        """Return the store's statistics: counters since it was opened, and current sizes."""
        return {
            "writes": self._counts["writes"],
            "rows": self._counts["rows"],
            "groups": self._commits.groups,
            "overloaded": self._counts["overloaded"],
            "disk_full": self._counts["disk_full"] + self._commits.disk_full,
            **self._flusher.counts,
            **self._compactor.counts,
            **self._cache.stats(),
            "queue_bytes": self._commits.queue_bytes,
            **self.index.stats(),
            "wal_files": len(log_files(self._wal_dir)),
            "head_bytes": sum(shard.head_bytes for shard in self.unflushed_shards()),
        }


def _open(shard: Shard, batch: Batch | None = None) -> None:
    try:
        shard.open_for_writes(batch)
    except OSError as error:
        raise ShardUnavailable(f"shard {shard.shard_id} cannot be read: {error}; check the disk") from error
