"""Storage metrics for a node: its disks, storage engine and databases."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.http.api.metrics.families import counter, counters, each, gauge, gauges

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from prometheus_client.core import Metric

    from dsdbd.cluster.statistics import StatisticsRow
    from dsdbd.http.api.metrics.families import FiguresByTag


def disk_families(disks: FiguresByTag) -> Iterator[Metric]:
    """Yield the most recently measured disk space of each of the node's directories."""
    yield gauges(
        "dsdb_disk_free_bytes",
        "Free space on the disk that holds each directory: meta, data, wal, hh.",
        "directory",
        each(disks, "free"),
    )
    yield gauges(
        "dsdb_disk_size_bytes",
        "Size of the disk that holds each directory.",
        "directory",
        each(disks, "total"),
    )
    yield gauges(
        "dsdb_disk_reserve_bytes",
        "Free space below which writes are rejected, so that deletes still work.",
        "directory",
        each(disks, "reserve"),
    )


def store_families(stats: Mapping[str, float]) -> Iterator[Metric]:
    """Yield the storage engine metrics, from the ``storage`` statistics."""
    yield counter("dsdb_storage_writes_total", "Batches of points stored on this node.", stats["writes"])
    yield counter(
        "dsdb_storage_points_total",
        "Points stored on this node, including writes that other nodes coordinated.",
        stats["rows"],
    )
    yield counters(
        "dsdb_storage_refused_writes_total",
        "Batches rejected because the WAL queue (overloaded) or the disk (disk_full) was full.",
        "reason",
        {"overloaded": stats["overloaded"], "disk_full": stats["disk_full"]},
    )
    yield counter("dsdb_storage_log_syncs_total", "Syncs of the write-ahead log.", stats["groups"])
    yield gauge("dsdb_storage_log_files", "Number of write-ahead log files.", stats["wal_files"])
    yield gauge("dsdb_storage_queue_bytes", "Size of the points queued for the write-ahead log.", stats["queue_bytes"])
    yield gauge(
        "dsdb_storage_head_bytes",
        "Size of the points in memory that have not been flushed to Parquet files yet.",
        stats["head_bytes"],
    )
    yield counter("dsdb_storage_flushes_total", "Parquet files written from memory.", stats["flushes"])
    yield counter("dsdb_storage_merges_total", "Compactions of Parquet files.", stats["merges"])
    yield counter(
        "dsdb_storage_merged_bytes_total", "Uncompressed bytes written by compactions.", stats["merged_bytes"]
    )
    yield counters(
        "dsdb_storage_cache_lookups_total",
        "Row group columns that queries found in the cache (hit) or had to read from disk (miss).",
        "result",
        {"hit": stats["cache_hits"], "miss": stats["cache_misses"]},
    )
    yield gauge("dsdb_storage_cache_bytes", "Size of the decoded columns cached for queries.", stats["cache_bytes"])
    yield gauge("dsdb_series_index_bytes", "Estimated memory usage of the series index.", stats["series_index_bytes"])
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
    """Return metrics for the limits on series creation."""
    yield counters(
        "dsdb_series_rejected_points_total",
        "Points of new series that this coordinator dropped because of [data] series-limit (series_limit) or a full "
        "series index (memory).",
        "reason",
        rejected_points,
    )
    yield gauge("dsdb_series_limit", "Value of [data] series-limit on this node; 0 if there is no limit.", limit)


def database_families(statistics: Sequence[StatisticsRow]) -> Iterator[Metric]:
    """Yield per-database metrics for the data on this node. Other nodes may store replicas of the same data."""
    databases = {one.tags["database"]: one.values for one in statistics if one.name == "database"}
    sizes = dict.fromkeys(databases, 0.0)
    for one in statistics:
        if one.name == "tsm1_filestore":
            sizes[one.tags["database"]] += one.values["diskBytes"]
    yield gauges("dsdb_database_bytes", "Size of a database's Parquet files on this node.", "database", sizes)
    yield gauges(
        "dsdb_database_measurements",
        "Measurements in a database that have points on this node.",
        "database",
        each(databases, "numMeasurements"),
    )
    yield gauges(
        "dsdb_database_series",
        "Series in a database's indexed shards on this node; a series is counted once per retention policy.",
        "database",
        each(databases, "numSeries"),
    )
