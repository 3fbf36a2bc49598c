"""The definition of every setting: one frozen class per section, and one attribute per key.

An attribute is named after its key, with ``_`` for ``-``. Durations end in ``_s`` (float seconds) and sizes in
``_bytes`` (int). Each annotation includes a ``Setting`` with the key, the TOML default and the help text. The parser,
the renderer, the environment variable names and docs/reference/config.md are all derived from these annotations.
``table.py`` lists the sections in SECTIONS, and ``removed.py`` lists the ignored settings.
"""

# Do not import annotations from __future__: the annotations define the settings and must be evaluated.
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, NamedTuple

import msgspec

from dsdbd.config.schema.cluster import ClusterConfig
from dsdbd.config.schema.listeners import (
    PEM,
    AdminConfig,
    CollectdConfig,
    GraphiteConfig,
    HttpConfig,
    OpentsdbConfig,
    UdpConfig,
)
from dsdbd.config.schema.replicas import AntiEntropyConfig, HintedHandoffConfig, TransferConfig
from dsdbd.config.schema.setting import (
    RELOADED,
    address,
    boolean,
    choice,
    directory,
    duration,
    file,
    host,
    integer,
    join_list,
    size,
    string,
)
from dsdbd.config.schema.sql import SqlConfig

_LOG_LEVELS = ("debug", "info", "warning", "warn", "error", "critical")


class MetaConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[meta]``: this node's role in replicating the cluster metadata."""

    enabled: Annotated[bool, boolean("enabled", True, "This node may vote on the cluster's metadata.")]
    dir: Annotated[
        Path, directory("dir", "{base}/meta", "Directory with the node's identity, the metadata and the Raft log.")
    ]
    hostname: Annotated[
        str,
        host("hostname", "localhost", "Older name of the top level hostname; localhost counts as not set."),
    ]
    bind_address: Annotated[
        str, address("bind-address", ":8088", "Node-to-node address; another name for the top level bind-address.")
    ]
    http_bind_address: Annotated[
        str, address("http-bind-address", ":8091", "Address where nodes join and follow the metadata.")
    ]
    https_enabled: Annotated[bool, boolean("https-enabled", False, "Serve http-bind-address over TLS.")]
    https_certificate: Annotated[Path | None, file("https-certificate", "", PEM)]
    cluster_secret_file: Annotated[
        Path | None,
        file(
            "cluster-secret-file",
            "",
            "File with the secret all nodes share; empty: cluster.secret in dir, which the first node makes itself, on "
            "loopback only where clients need a user.",
        ),
    ]
    retention_autocreate: Annotated[
        bool, boolean("retention-autocreate", True, "A new database gets the retention policy autogen.")
    ]
    retention_autocreate_max_replicas: Annotated[
        int,
        integer(
            "retention-autocreate-max-replicas",
            3,
            "Most replicas of a policy without REPLICATION, which has one on each data node, also on nodes that join "
            "later. 0: no limit.",
            least=0,
            most=1000,
            unit="copies",
        ),
    ]
    replace_voter_after_s: Annotated[
        float,
        duration("replace-voter-after", "1m", "A meta node that is away for so long gives its vote to another one."),
    ]
    election_timeout_s: Annotated[
        float,
        duration("election-timeout", "1s", "Shortest wait without a leader before an election.", most="1m"),
    ]
    heartbeat_timeout_s: Annotated[
        float, duration("heartbeat-timeout", "1s", "Used as election-timeout if it is longer.", most="1m")
    ]
    leader_lease_timeout_s: Annotated[
        float,
        duration("leader-lease-timeout", "500ms", "A leader without a majority for this long steps down.", most="1m"),
    ]
    commit_timeout_s: Annotated[
        float,
        duration(
            "commit-timeout",
            "50ms",
            "Longest pause between two messages of a leader; a tenth of election-timeout if that is longer.",
            most="10s",
        ),
    ]
    cluster_tracing: Annotated[bool, boolean("cluster-tracing", False, "Log the requests between nodes.")]


class DataConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[data]``: storage of points on this node."""

    enabled: Annotated[bool, boolean("enabled", True, "This node stores points.")]
    dir: Annotated[Path, directory("dir", "{base}/data", "Directory with the shards, by database.")]
    wal_dir: Annotated[Path, directory("wal-dir", "{base}/wal", "Directory with the write-ahead log.")]
    query_log_enabled: Annotated[
        bool, boolean("query-log-enabled", True, "Log every statement, passwords removed."), RELOADED
    ]
    max_memory_bytes: Annotated[
        int,
        size("max-memory", 0, "Memory budget of the node, with its SQL workers. 0: cgroup limit or physical memory."),
    ]
    series_limit: Annotated[
        int,
        integer(
            "series-limit",
            0,
            "Series of one database on this node, above which points of new series are rejected. 0: no limit.",
            least=0,
            most=(1 << 31) - 1,
        ),
        RELOADED,
    ]
    cache_max_memory_size_bytes: Annotated[
        int,
        size(
            "cache-max-memory-size",
            524_288_000,
            "Unflushed points at which writes are rejected, within the memory budget. 0: only the budget applies.",
            least=1,
            zero_is_most=True,
        ),
    ]
    cache_snapshot_memory_size_bytes: Annotated[
        int,
        size("cache-snapshot-memory-size", 26_214_400, "Unflushed points of one shard that start a flush.", least=1),
    ]
    cache_snapshot_write_cold_duration_s: Annotated[
        float, duration("cache-snapshot-write-cold-duration", "1h", "A shard without writes for this long is flushed.")
    ]
    compact_full_write_cold_duration_s: Annotated[
        float,
        duration("compact-full-write-cold-duration", "24h", "A shard without writes for this long is fully compacted."),
    ]
    compact_min_file_count: Annotated[
        int,
        integer(
            "compact-min-file-count",
            8,
            "Files of a measurement in a shard, of similar size, that are compacted into one.",
            least=2,
            most=1000,
        ),
    ]
    compact_throughput_bytes: Annotated[
        int,
        size(
            "compact-throughput",
            33_554_432,
            "Decoded bytes that compactions of this node write a second. 0: no limit.",
            least=1,
            zero_is_most=True,
        ),
    ]
    reserve_bytes: Annotated[
        int,
        size(
            "reserve",
            1 << 30,
            "Free space, at most a twentieth of the disk, below which writes are refused: deleting needs space.",
            least=16 << 20,
        ),
    ]
    keep_dropped_s: Annotated[
        float,
        duration(
            "keep-dropped",
            "24h",
            "Time in which UNDROP can restore a dropped database, policy or shard. 0s: never.",
            least="0s",
        ),
    ]
    read_cache_size_bytes: Annotated[
        int,
        size(
            "read-cache-size",
            1 << 30,
            "Decoded columns that are cached for queries, within the memory budget.",
        ),
    ]


class RetentionConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[retention]``: deletion of expired points."""

    enabled: Annotated[bool, boolean("enabled", True, "Delete expired shards.")]
    check_interval_s: Annotated[float, duration("check-interval", "30m", "Pause between two checks.", least="1s")]


class ShardPrecreationConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[shard-precreation]``: creation of the next shard group before its first write."""

    enabled: Annotated[bool, boolean("enabled", True, "Create shard groups ahead of time.")]
    check_interval_s: Annotated[float, duration("check-interval", "10m", "Pause between two checks.", least="1s")]
    advance_period_s: Annotated[
        float, duration("advance-period", "30m", "How long before its start a shard group is created.", least="1s")
    ]


class MonitorConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[monitor]``: statistics that each node stores about itself."""

    store_enabled: Annotated[bool, boolean("store-enabled", True, "Store the figures of this node, to be queried.")]
    store_database: Annotated[str, string("store-database", "_internal", "Database for them, created when missing.")]
    store_interval_s: Annotated[float, duration("store-interval", "10s", "How often they are stored.", least="1s")]


class SubscriberConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[subscriber]``: forwarding of incoming points to subscriptions."""

    enabled: Annotated[bool, boolean("enabled", True, "Send points to subscriptions.")]
    http_timeout_s: Annotated[
        float, duration("http-timeout", "30s", "How long a destination may take for one request.", least="100ms")
    ]
    insecure_skip_verify: Annotated[
        bool, boolean("insecure-skip-verify", False, "Accept any certificate of an https destination.")
    ]
    ca_certs: Annotated[
        Path | None, file("ca-certs", "", "PEM file with the accepted certificate authorities; empty: the system's.")
    ]
    write_concurrency: Annotated[
        int,
        integer(
            "write-concurrency", 40, "Concurrent requests to one destination.", least=1, most=1000, unit="requests"
        ),
    ]
    write_buffer_size: Annotated[
        int,
        integer(
            "write-buffer-size",
            1000,
            "Writes that wait for one destination; beyond it the oldest is dropped.",
            least=1,
            most=1_000_000,
            unit="writes",
        ),
    ]


class ContinuousQueriesConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[continuous_queries]``: queries that the cluster runs periodically."""

    enabled: Annotated[bool, boolean("enabled", True, "Run continuous queries.")]
    log_enabled: Annotated[bool, boolean("log-enabled", True, "Log every run.")]
    run_interval_s: Annotated[
        float, duration("run-interval", "1s", "Pause between two checks for due queries.", least="100ms")
    ]
    query_stats_enabled: Annotated[
        bool,
        boolean("query-stats-enabled", False, "Write a point cq_query about every run into [monitor] store-database."),
    ]


class LoggingConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[logging]``: the daemon log, which is written to standard error."""

    level: Annotated[
        str,
        choice(
            "level",
            "info",
            "Least important lines that are logged; the variable DSDB_LOG_LEVEL overrides it.",
            *_LOG_LEVELS,
        ),
        RELOADED,
    ]


class BackupConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[backup]``: automatic scheduled backups."""

    destination: Annotated[
        str,
        string(
            "destination",
            "",
            "Directory, or s3://BUCKET/PATH, that this node may write backups to; empty: it takes none.",
        ),
    ]
    interval_s: Annotated[
        float, duration("interval", "24h", "From the begin of a good backup to that of the next.", least="1s")
    ]
    quick_interval_s: Annotated[
        float,
        duration(
            "quick-interval", "0s", "The same for quick backups between these, for `dsdb restore -at`.", least="0s"
        ),
    ]
    keep: Annotated[
        int, integer("keep", 7, "Backups that stay, quick ones not counted.", least=1, most=100_000, unit="backups")
    ]
    rate_bytes: Annotated[
        int,
        size(
            "rate",
            20_971_520,
            "Limit of the copying; 0: no limit.",
            least=65_536,
            unit="bytes per second",
            zero_is_most=True,
        ),
    ]


class ConfigWarning(NamedTuple):
    """A log event that warns about a setting that is accepted but ignored or overridden."""

    event: str
    values: Mapping[str, str]


class ClusterFile(NamedTuple):
    """The properties of the cluster file that are not represented as settings."""

    path: Path
    machine: str
    """The name of this host's entry in the file."""
    digest: str
    """A hash that is equal for files with the same hosts and settings."""
    secret: str
    may_found: bool
    """True if this host may bootstrap the cluster, or False if the file designates another host."""


class Config(msgspec.Struct, frozen=True, kw_only=True):
    """The complete configuration of a daemon."""

    bind_address: Annotated[
        str, address("bind-address", ":8088", "Node-to-node address; may be the same as that of [http].")
    ]
    hostname: Annotated[
        str, host("hostname", "", "Name under which other nodes reach this one; empty: chosen automatically.")
    ]
    join: Annotated[
        tuple[str, ...],
        join_list("join", "Meta HTTP addresses (port 8091) of members to join, separated by commas."),
    ]
    invitation: Annotated[
        str,
        string("invitation", "", "What dsdb node invite prints: brings the cluster secret to a new node, once."),
    ]
    meta: MetaConfig
    data: DataConfig
    cluster: ClusterConfig
    retention: RetentionConfig
    shard_precreation: ShardPrecreationConfig
    monitor: MonitorConfig
    admin: AdminConfig
    http: HttpConfig
    sql: SqlConfig
    subscriber: SubscriberConfig
    continuous_queries: ContinuousQueriesConfig
    hinted_handoff: HintedHandoffConfig
    anti_entropy: AntiEntropyConfig
    transfer: TransferConfig
    backup: BackupConfig
    graphite: tuple[GraphiteConfig, ...]
    collectd: tuple[CollectdConfig, ...]
    opentsdb: tuple[OpentsdbConfig, ...]
    udp: tuple[UdpConfig, ...]
    logging: LoggingConfig
    source: Path | None = None
    """The configuration file that was read, or None."""
    cluster_file: ClusterFile | None = None
    origins: Mapping[str, str] = {}
    """Where each given setting came from: ``"meta.dir"`` → ``"/etc/dsdb/dsdb.conf:12"``; defaults are absent."""
    warnings: tuple[ConfigWarning, ...] = ()
