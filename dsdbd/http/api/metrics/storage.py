"""Storage metrics for a node: its disks, storage engine and databases."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.http.api.metrics.families import counter, counters, each, gauge, gauges

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from prometheus_client.core import Metric

    from dsdbd.cluster.statistics import Figures
    from dsdbd.http.api.metrics.families import FiguresByTag


def disk_families(disks: FiguresByTag) -> Iterator[Metric]:
    """Yield the most recently measured disk space of each of the node's directories."""
    yield gauges(
        "dsdb_disk_free_bytes",
        "Free space on the disk of each directory: meta, data, wal, hh.",
        "directory",
        each(disks, "free"),
    )
    yield gauges(
        "dsdb_disk_size_bytes",
        "Size of the disk of each directory.",
        "directory",
        each(disks, "total"),
    )
    yield gauges(
        "dsdb_disk_reserve_bytes",
        "Free space below which points are refused, so that deletions still work.",
        "directory",
        each(disks, "reserve"),
    )


def store_families(stats: Mapping[str, float]) -> Iterator[Metric]:
    """Yield the storage engine metrics, from the ``storage`` statistics."""
    yield counter("dsdb_storage_writes_total", "Batches of points stored here.", stats["writes"])
    yield counter("dsdb_storage_points_total", "Points stored here, also for other nodes.", stats["rows"])
    yield counters(
        "dsdb_storage_refused_writes_total",
        "Batches refused because the queue for the log was full (overloaded) or the disk was (disk_full).",
        "reason",
        {"overloaded": stats["overloaded"], "disk_full": stats["disk_full"]},
    )
    yield counter("dsdb_storage_log_syncs_total", "Syncs of the write-ahead log.", stats["groups"])
    yield gauge("dsdb_storage_log_files", "Files of the write-ahead log.", stats["wal_files"])
    yield gauge("dsdb_storage_queue_bytes", "Points that wait for the write-ahead log.", stats["queue_bytes"])
    yield gauge("dsdb_storage_head_bytes", "Points in memory that are not in Parquet files yet.", stats["head_bytes"])
    yield counter("dsdb_storage_flushes_total", "Parquet files written from memory.", stats["flushes"])
    yield counter("dsdb_storage_merges_total", "Merges of Parquet files.", stats["merges"])
    yield counter("dsdb_storage_merged_bytes_total", "Decoded bytes written by merges.", stats["merged_bytes"])
    yield counters(
        "dsdb_storage_cache_lookups_total",
        "Columns of row groups that queries found decoded in memory (hit) or had to read (miss).",
        "result",
        {"hit": stats["cache_hits"], "miss": stats["cache_misses"]},
    )
    yield gauge("dsdb_storage_cache_bytes", "Decoded columns that are held for queries.", stats["cache_bytes"])
    yield gauge("dsdb_series_index_bytes", "Estimated memory of the series index.", stats["series_index_bytes"])
    yield gauge(
        "dsdb_series_index_full",
        "1 while new series are rejected because the series index has used its share of the memory budget.",
        stats["series_index_full"],
    )
    yield counter(
        "dsdb_series_index_releases_total",
        "Times that shards were unloaded from the series index, to release deleted or inactive series.",
        stats["series_index_releases"],
    )


def series_families(rejected_points: Mapping[str, int], limit: int) -> Iterator[Metric]:
    """Return the metrics of the limits on new series."""
    yield counters(
        "dsdb_series_rejected_points_total",
        "Points of new series that this coordinator dropped because of [data] series-limit (series_limit) or a full "
        "series index (memory).",
        "reason",
        rejected_points,
    )
    yield gauge("dsdb_series_limit", "[data] series-limit of this node; 0 if there is no limit.", limit)


def database_families(figures: Sequence[Figures]) -> Iterator[Metric]:
    """Yield per-database metrics for the data on this node. Other nodes may store replicas of the same data."""
    databases = {one.tags["database"]: one.values for one in figures if one.name == "database"}
    sizes = dict.fromkeys(databases, 0.0)
    for one in figures:
        if one.name == "shard":
            sizes[one.tags["database"]] += one.values["diskBytes"]
    yield gauges("dsdb_database_bytes", "Size of a database's Parquet files here.", "database", sizes)
    yield gauges(
        "dsdb_database_measurements",
        "Measurements of a database that have points here.",
        "database",
        each(databases, "numMeasurements"),
    )
    yield gauges(
        "dsdb_database_series",
        "Series of a database that have points here; one that several retention policies have counts for each.",
        "database",
        each(databases, "numSeries"),
    )
