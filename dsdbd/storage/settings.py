"""Settings of the storage engine, and the key of a shard."""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from dsdbd.system.memory_budget import MemoryBudget, Share

_BUDGET_PARTS = {
    "head_hard_bytes": (Share.ROWS, 1),
    "head_total_bytes": (Share.ROWS, 1 / 2),
    # A flush copies the rows about twice, and a compaction holds about four copies of its row groups.
    "head_max_bytes": (Share.COMPACTION, 1 / 3),
    "head_shard_hard_bytes": (Share.COMPACTION, 2 / 3),
    "merge_memory_bytes": (Share.COMPACTION, 1 / 4),
    "row_group_bytes": (Share.COMPACTION, 1 / 32),
    # The footer of a segment, which readers hold in memory, grows with the number of its row groups.
    "merge_max_bytes": (Share.COMPACTION, 8),
    # A value needs about 200 bytes, with its copies and sort keys.
    "portion_values": (Share.COMPACTION, 1 / 400),
    "wal_segment_bytes": (Share.COMPACTION, 1 / 2),
    # The rest of this share is for the caches of the inputs.
    "read_cache_bytes": (Share.CACHES, 0.45),
    "value_cache_bytes": (Share.CACHES, 0.15),
    "measurement_cache_bytes": (Share.CACHES, 0.1),
    "live_catalog_bytes": (Share.CACHES, 0.05),
    # Each of up to eight query threads holds a few pieces.
    "piece_bytes": (Share.QUERIES, 1 / 24),
}


class ShardKey(msgspec.Struct, frozen=True):
    """Database, retention policy and id of a shard. Ids are unique in a cluster and never used again."""

    database: str
    policy: str
    shard_id: int


class StoreSettings(msgspec.Struct, frozen=True):
    """Sizes in bytes, times in seconds.

    ``head_max_bytes``: memory of the rows of one shard above which they are flushed to segments.
    ``head_total_bytes``: the same for all shards together; the largest are flushed first.
    ``head_hard_bytes``: memory of unflushed and queued rows above which writes are refused as Overloaded.
    ``head_shard_hard_bytes``: memory of the rows of one shard above which writes wait, so that its flush fits.
    ``flush_age_s``: a shard without a write for so long is flushed, which also bounds the replay of a start.
    ``shared_values``: a measurement with at most so many values in a shard shares its file with others.
    ``wal_segment_bytes``: a log file is closed when it has grown past this.
    ``queue_max_bytes``: encoded batches waiting for the log thread.
    ``group_max_bytes``: encoded batches that share one fdatasync.
    ``merge_files``: number of neighbouring segments of similar size that are merged into one.
    ``merge_max_bytes``: decoded size of the segments of one merge, and so of the largest segment.
    ``merge_memory_bytes``: decoded row groups that one merge keeps in memory.
    ``merge_bytes_per_s``: decoded bytes that merges of the node write per second.
    ``full_merge_age_s``: a shard without new rows for this long is merged into few segments.
    ``reserve_bytes``: free space that points and merges leave on a disk, at most; see dsdbd/system/free_space.py.
    ``read_cache_bytes``: decoded columns of segments kept in memory, of all shards together.
    ``series_bytes``: memory of the series index; see ``SeriesMemory``.
    ``key_cache_bytes``: series keys whose numbers are cached, because they are written often.
    ``value_cache_bytes``, ``measurement_cache_bytes``: sizes of the ValueCache and the MeasurementCache. The default
    ValueCache holds about seven million values; a household collects three million in ten years.
    ``live_catalog_bytes``: the lists of measurements, fields, tag values and series that SHOW reads.
    ``piece_bytes``: decoded rows that a scan reads from a segment at a time.
    ``row_group_bytes``: decoded numbers, and decoded strings, of a new row group. A single row may exceed it.
    ``portion_values``: values of shared segments that a flush, a compaction or a digest processes at a time.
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
    merge_files: int = 8
    merge_max_bytes: int = 4 << 30
    merge_memory_bytes: int = 256 << 20
    merge_bytes_per_s: int = 32 << 20
    full_merge_age_s: float = 86_400.0
    reserve_bytes: int = 0
    read_cache_bytes: int = 256 << 20
    series_bytes: int = 1 << 30
    key_cache_bytes: int = 128 << 20
    value_cache_bytes: int = 128 << 20
    measurement_cache_bytes: int = 64 << 20
    live_catalog_bytes: int = 64 << 20
    piece_bytes: int = 64 << 20
    row_group_bytes: int = 32 << 20
    portion_values: int = 1 << 20

    def within(self, budget: MemoryBudget) -> StoreSettings:
        """Return these settings with each size reduced to its part of a memory budget, and the index sized by it."""
        limits = {name: budget.limit_bytes(share, fraction) for name, (share, fraction) in _BUDGET_PARTS.items()}
        return replace(
            self,
            # Caches give way to the index: an eviction costs time, but a full index rejects points.
            series_bytes=budget.limit_bytes(Share.SERIES) + budget.limit_bytes(Share.CACHES),
            key_cache_bytes=budget.limit_bytes(Share.CACHES, 0.07),
            **{name: min(getattr(self, name), limit) for name, limit in limits.items()},
        )
