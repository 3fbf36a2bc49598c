"""Storage engine settings, and the key that identifies a shard."""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from dsdbd.system.memory.memory_budget import MemoryBudget, Share

_BUDGET_PARTS = {
    "head_hard_bytes": (Share.ROWS, 1),
    "head_total_bytes": (Share.ROWS, 1 / 2),
    # A flush copies the rows about twice, and a compaction holds about four copies of its row groups.
    "head_max_bytes": (Share.COMPACTION, 1 / 3),
    "head_shard_hard_bytes": (Share.COMPACTION, 2 / 3),
    "merge_memory_bytes": (Share.COMPACTION, 1 / 4),
    "row_group_bytes": (Share.COMPACTION, 1 / 32),
    # A segment's footer, which readers hold in memory, grows with the number of row groups.
    "merge_max_bytes": (Share.COMPACTION, 8),
    # Each value needs about 200 bytes, including its copies and sort keys.
    "portion_values": (Share.COMPACTION, 1 / 400),
    "wal_segment_bytes": (Share.COMPACTION, 1 / 2),
    # The remainder of this share is reserved for the caches of the input protocols.
    "read_cache_bytes": (Share.CACHES, 0.35),
    "manifest_cache_bytes": (Share.CACHES, 0.1),
    "value_cache_bytes": (Share.CACHES, 0.15),
    "measurement_cache_bytes": (Share.CACHES, 0.1),
    "inventory_bytes": (Share.CACHES, 0.05),
    # Each of up to eight query threads holds a few batches.
    "piece_bytes": (Share.QUERIES, 1 / 24),
}


class ShardKey(msgspec.Struct, frozen=True):
    """The database, retention policy and ID of a shard. IDs are unique within a cluster and never reused."""

    database: str
    policy: str
    shard_id: int


class StoreSettings(msgspec.Struct, frozen=True):
    """Size limits (in bytes) and intervals (in seconds) of the storage engine.

    Attributes:
        head_max_bytes: The size of a shard's in-memory rows above which they are flushed.
        head_total_bytes: The total size of in-memory rows above which the largest shards are flushed.
        head_hard_bytes: The size of unflushed and queued rows above which writes are rejected with Overloaded.
        head_shard_hard_bytes: The size of a shard's in-memory rows above which writes wait, so that the flush fits in
            memory.
        flush_age_s: The idle time after which a shard is flushed. This also bounds WAL replay at startup.
        shared_values: A measurement with at most this many values in a shard is stored in a shared segment.
        wal_segment_bytes: The size at which a WAL file is rotated.
        queue_max_bytes: The maximum size of the encoded batches queued for the WAL thread.
        group_max_bytes: The maximum size of the encoded batches that share one fdatasync.
        sync_delay_s: How long a record that needs an fdatasync waits for others to share it.
        sync_interval_s: How long the fdatasync of a ``WRITTEN`` record may be deferred.
        merge_files: The number of adjacent, similarly sized segments that are compacted into one.
        merge_max_bytes: The maximum decoded size of a compaction's inputs, and therefore of a segment.
        period_rows: The number of rows up to which segments of consecutive time ranges are compacted into one.
        period_series_rows: The same limit for each series. The higher of the two limits applies.
        merge_memory_bytes: The maximum size of the decoded row groups that a compaction holds in memory.
        merge_bytes_per_s: The node's compaction rate limit, in decoded bytes per second.
        full_merge_age_s: The idle time after which a shard is fully compacted.
        reserve_bytes: The maximum disk space that writes and compactions leave free (see ``system.disk.free_space``).
        read_cache_bytes: The size of the store-wide cache of decoded columns.
        manifest_cache_bytes: The size of the cache of manifests and of the series that queries found in old shards.
        series_bytes: The memory limit of the series index (see ``SeriesMemory``).
        key_cache_bytes: The size of the cache that maps frequently written series keys to IDs.
        value_cache_bytes: The size of the ``ValueCache``. The default holds about seven million values; a typical home
            automation setup collects three million in ten years.
        measurement_cache_bytes: The size of the ``MeasurementCache``.
        inventory_bytes: The size of the cached series inventories of resident shards.
        piece_bytes: The decoded size of one batch that a scan reads from a segment.
        row_group_bytes: The limit on a new row group's decoded numeric data, and separately on its strings. A single
            row may exceed it.
        portion_values: The number of shared-segment values that a flush, compaction or digest processes at a time.
    """

    head_max_bytes: int = 64 << 20
    head_total_bytes: int = 256 << 20
    head_hard_bytes: int = 512 << 20
    head_shard_hard_bytes: int = 1 << 40
    flush_age_s: float = 600.0
    shared_values: int = 100_000
    wal_segment_bytes: int = 64 << 20
    queue_max_bytes: int = 64 << 20
    group_max_bytes: int = 16 << 20
    sync_delay_s: float = 0.0
    sync_interval_s: float = 0.0
    merge_files: int = 8
    merge_max_bytes: int = 4 << 30
    period_rows: int = 8 << 20
    period_series_rows: int = 1_024
    merge_memory_bytes: int = 256 << 20
    merge_bytes_per_s: int = 32 << 20
    full_merge_age_s: float = 86_400.0
    reserve_bytes: int = 0
    read_cache_bytes: int = 256 << 20
    manifest_cache_bytes: int = 128 << 20
    series_bytes: int = 1 << 30
    key_cache_bytes: int = 128 << 20
    value_cache_bytes: int = 128 << 20
    measurement_cache_bytes: int = 64 << 20
    inventory_bytes: int = 64 << 20
    piece_bytes: int = 64 << 20
    row_group_bytes: int = 32 << 20
    portion_values: int = 1 << 20

    def within(self, budget: MemoryBudget) -> StoreSettings:
        """Return a copy with each size capped at its share of ``budget``, which also sets the series index limit."""
        limits = {name: budget.limit_bytes(share, fraction) for name, (share, fraction) in _BUDGET_PARTS.items()}
        return replace(
            self,
            # The series index may also use the caches' share of the budget: evicting a cache entry only costs time,
            # whereas a full index rejects points.
            series_bytes=budget.limit_bytes(Share.SERIES) + budget.limit_bytes(Share.CACHES),
            # This overcommits the share, because a miss makes a remote write many times slower. The cache is cleared
            # under memory pressure.
            key_cache_bytes=budget.limit_bytes(Share.CACHES, 0.2),
            **{name: min(getattr(self, name), limit) for name, limit in limits.items()},
        )
