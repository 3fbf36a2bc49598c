"""The definition of every setting: one frozen class per section, and one attribute per key.

An attribute is named after its key, with ``_`` for ``-``. Durations end in ``_s`` (float seconds) and sizes in
``_bytes`` (int). Each annotation includes a ``Setting`` with the key, the TOML default and the help text. The parser,
the renderer, the environment variable names and docs/reference/config.md are all derived from these annotations.
``table.py`` lists the sections in SECTIONS, and ``removed.py`` lists the ignored settings.
"""

# Do not import annotations from __future__: the annotations define the settings and must be evaluated.
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, NamedTuple

import msgspec

from dsdbd.config.schema.listeners import (
    PEM,
    AdminConfig,
    CollectdConfig,
    GraphiteConfig,
    HttpConfig,
    OpentsdbConfig,
    UdpConfig,
)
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
from dsdbd.limits import MAX_PROCESSES

SECRET_VARIABLE = "DSDB_CLUSTER_SECRET"  # noqa: S105 - the name of a variable
_LOG_LEVELS = ("debug", "info", "warning", "warn", "error", "critical")


class ClusterConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[cluster]``: this node's zone, inter-node encryption, and timeouts and limits for writes and queries."""

    zone: Annotated[
        str,
        string(
            "zone",
            "",
            "Rack, room or data centre of this node. A shard's replicas are placed in different zones. Empty: no zone.",
        ),
    ]
    encryption: Annotated[
        str,
        choice(
            "encryption",
            "auto",
            "When to encrypt outgoing connections to other nodes. auto: except over loopback and to nodes of "
            "version 0.1.0, which do not support it. always: never connect unencrypted. never: do not encrypt, "
            "but still accept encrypted connections.",
            *("auto", "always", "never"),
        ),
    ]
    encryption_certificate: Annotated[
        Path | None,
        file(
            "encryption-certificate",
            "",
            "PEM file with this node's certificate chain, and its private key unless encryption-private-key is "
            "set. The certificate must list the node's advertised host. Empty: derive certificates from the "
            "cluster secret.",
        ),
    ]
    encryption_private_key: Annotated[
        Path | None, file("encryption-private-key", "", "PEM file with the private key of encryption-certificate.")
    ]
    encryption_authority: Annotated[
        Path | None,
        file(
            "encryption-authority",
            "",
            "PEM file with the certificate authority that signs the nodes' certificates. Empty: use the system "
            "trust store.",
        ),
    ]
    write_timeout_s: Annotated[
        float,
        duration("write-timeout", "5s", "How long a write waits for the replicas that its consistency level requires."),
    ]
    shard_writer_timeout_s: Annotated[
        float, duration("shard-writer-timeout", "5s", "How long a write to one remote replica may take.")
    ]
    shard_mapper_timeout_s: Annotated[
        float,
        duration(
            "shard-mapper-timeout", "5s", "How long a query waits for data from a remote shard before it times out."
        ),
    ]
    max_remote_write_connections: Annotated[
        int,
        integer(
            "max-remote-write-connections",
            16,
            "Maximum write connections to each peer. Each connection carries one request at a time; additional "
            "requests wait.",
            least=1,
            most=1000,
        ),
    ]
    max_concurrent_queries: Annotated[
        int,
        integer(
            "max-concurrent-queries",
            0,
            "Maximum concurrent queries on this node; additional queries are rejected. 0: no limit.",
            least=0,
            most=1_000_000,
            unit="queries",
        ),
        RELOADED,
    ]
    balancing_delay_s: Annotated[
        float,
        duration(
            "balancing-delay",
            "10s",
            "How long automatic balancing waits after a node has joined or an outage has ended.",
            least="0s",
        ),
    ]
    balancing_min_size_bytes: Annotated[
        int,
        size(
            "balancing-min-size",
            16_777_216,
            "How much stored data or expected writes automatic balancing must redistribute to be worth its cost. "
            "0: even out any difference.",
        ),
    ]
    restore_grace_s: Annotated[
        float,
        duration(
            "restore-grace",
            "30m",
            "How long a data node may be down before its shards are re-replicated to other nodes. 0s: never.",
            least="0s",
        ),
    ]
    open_join: Annotated[
        bool,
        boolean(
            "open-join",
            True,
            "Let nodes join a new cluster with only -join, until it has authentication or users. false on any member "
            "closes the cluster permanently: new nodes then need an invitation or the cluster secret.",
        ),
    ]
    replace_lost_node: Annotated[
        bool,
        boolean(
            "replace-lost-node",
            False,
            "If this node starts with empty directories, let it replace the member that is registered at its "
            "address, provided that other replicas hold all of that member's shards.",
        ),
    ]
    query_timeout_s: Annotated[
        float,
        duration("query-timeout", "0s", "Cancel queries that run longer than this. 0s: no limit.", least="0s"),
        RELOADED,
    ]
    log_queries_after_s: Annotated[
        float,
        duration("log-queries-after", "0s", "Log queries that run longer than this. 0s: disabled.", least="0s"),
        RELOADED,
    ]
    max_select_point: Annotated[
        int,
        integer(
            "max-select-point",
            0,
            "Maximum values that one SELECT may read on its coordinator, and in each request to another node. 0: "
            "no limit.",
            least=0,
            most=1_000_000_000_000,
            unit="values",
        ),
        RELOADED,
    ]
    max_select_series: Annotated[
        int,
        integer(
            "max-select-series",
            0,
            "Maximum series that one SELECT may match per measurement and shard. 0: no limit.",
            least=0,
            most=1_000_000_000,
            unit="series",
        ),
        RELOADED,
    ]
    max_select_buckets: Annotated[
        int,
        integer(
            "max-select-buckets",
            0,
            "Maximum GROUP BY time buckets in one SELECT. A query without a lower time bound reads this many of "
            "the latest buckets. 0: no limit.",
            least=0,
            most=1_000_000_000,
            unit="buckets",
        ),
        RELOADED,
    ]


class HintedHandoffConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[hinted-handoff]``: hints, which are writes queued for nodes that are unreachable."""

    enabled: Annotated[bool, boolean("enabled", True, "Store hints for nodes that are unreachable.")]
    dir: Annotated[
        Path, directory("dir", "{base}/hh", "Directory for the hint queues, with one subdirectory per node.")
    ]
    max_size_bytes: Annotated[
        int, size("max-size", 1_073_741_824, "Maximum size of the hint queue for each node.", least=1)
    ]
    max_age_s: Annotated[float, duration("max-age", "168h", "Hints older than this are deleted.", least="1s")]
    retry_rate_limit_bytes: Annotated[
        int,
        size(
            "retry-rate-limit", 0, "Maximum rate of hint delivery to each node. 0: no limit.", unit="bytes per second"
        ),
    ]
    retry_interval_s: Annotated[
        float,
        duration(
            "retry-interval", "1s", "Initial delay before retrying a node. It doubles after each failure.", least="10ms"
        ),
    ]
    retry_max_interval_s: Annotated[
        float, duration("retry-max-interval", "1m", "Maximum delay before retrying a node.", least="10ms")
    ]
    purge_interval_s: Annotated[
        float, duration("purge-interval", "1h", "Interval between checks for expired hints.", least="1s")
    ]


class AntiEntropyConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[anti-entropy]``: comparison and repair of this node's replicas."""

    enabled: Annotated[
        bool, boolean("enabled", True, "Compare replicas and fetch the points that this node is missing.")
    ]
    check_interval_s: Annotated[
        float, duration("check-interval", "10s", "Interval between comparisons of a shard's replicas.", least="100ms")
    ]
    max_throughput_bytes: Annotated[
        int,
        size(
            "max-throughput",
            33_554_432,
            "Maximum rate of repair traffic to this node. 0: no limit.",
            unit="bytes per second",
        ),
    ]


class TransferConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[transfer]``: transfers of whole shards to this node, when shards move or have lost a replica."""

    max_shards: Annotated[
        int, integer("max-shards", 2, "Maximum number of concurrent shard transfers.", least=1, most=100, unit="shards")
    ]
    max_throughput_bytes: Annotated[
        int,
        size(
            "max-throughput",
            92_274_688,
            "Maximum rate of shard transfer traffic to this node. 0: no limit.",
            unit="bytes per second",
        ),
    ]
    retry_interval_s: Annotated[
        float,
        duration(
            "retry-interval",
            "1s",
            "Initial delay before retrying a failed transfer. It doubles after each failure.",
            least="10ms",
        ),
    ]
    retry_max_interval_s: Annotated[
        float, duration("retry-max-interval", "30s", "Maximum delay before retrying a failed transfer.", least="10ms")
    ]


class SqlConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[sql]``: SQL queries."""

    enabled: Annotated[bool, boolean("enabled", True, "Accept SQL queries.")]
    pgsql_bind_address: Annotated[
        str,
        address(
            "pgsql-bind-address",
            ":9071",
            "Address for PostgreSQL clients, such as psql and Grafana. The default host is the host of [http] "
            "bind-address, or localhost if [http] enabled is false. A port in use is only a warning. Empty: off.",
            optional=True,
        ),
    ]
    pgsql_dialect: Annotated[
        str,
        choice(
            "pgsql-dialect",
            "duckdb",
            "SQL dialect of PostgreSQL clients. With postgresql, a statement returns PostgreSQL's result or an error. "
            "A connection can override it with the setting dsdb.dialect.",
            "duckdb",
            "postgresql",
        ),
    ]
    max_concurrent_queries: Annotated[
        int,
        integer(
            "max-concurrent-queries",
            4,
            "Maximum concurrent SQL statements on this node; additional statements are queued. One more can run if "
            "another user or database holds its share.",
            least=1,
            most=64,
            unit="queries",
        ),
    ]
    max_memory_bytes: Annotated[
        int,
        size(
            "max-memory",
            1 << 30,
            "Total memory for SQL statements, capped by the memory budget. Each statement may use an equal "
            "share. A worker process that exceeds its share by 128 MB is killed.",
            least=64 << 20,
        ),
    ]
    max_temp_size_bytes: Annotated[
        int,
        size(
            "max-temp-size",
            10 << 30,
            "Total temporary disk space, next to the data, for large SQL sorts and joins. Capped at half of the "
            "free space. 0: disabled.",
        ),
    ]
    functions_file: Annotated[
        Path | None,
        file(
            "functions-file",
            "",
            "Python file with user-defined SQL functions, which run as the daemon's user. Reloading the "
            "configuration rereads the file. Empty: none.",
        ),
        RELOADED,
    ]


class MetaConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[meta]``: this node's role in replicating the cluster metadata."""

    enabled: Annotated[bool, boolean("enabled", True, "Allow this node to vote on the cluster's metadata.")]
    dir: Annotated[
        Path, directory("dir", "{base}/meta", "Directory with the node's identity, the metadata and the Raft log.")
    ]
    hostname: Annotated[
        str,
        host("hostname", "localhost", "Older name for the top-level hostname. localhost is treated as unset."),
    ]
    bind_address: Annotated[
        str, address("bind-address", ":8088", "Node-to-node address; an alias for the top-level bind-address.")
    ]
    http_bind_address: Annotated[
        str, address("http-bind-address", ":8091", "Address for join requests and for nodes that follow the metadata.")
    ]
    http_advertise_address: Annotated[
        str,
        address(
            "http-advertise-address",
            "",
            "Address at which other nodes reach http-bind-address. Empty: the top-level advertise-address if it is "
            "set, otherwise derived from http-bind-address.",
            optional=True,
        ),
    ]
    https_enabled: Annotated[bool, boolean("https-enabled", False, "Serve http-bind-address over TLS.")]
    https_certificate: Annotated[Path | None, file("https-certificate", "", PEM)]
    cluster_secret_file: Annotated[
        Path | None,
        file(
            "cluster-secret-file",
            "",
            "File with the secret that all nodes share. Empty: use cluster.secret in dir, which the first node "
            "generates. A loopback-only node generates it only if authentication is enabled.",
        ),
    ]
    retention_autocreate: Annotated[
        bool, boolean("retention-autocreate", True, "Create the retention policy autogen for each new database.")
    ]
    retention_autocreate_max_replicas: Annotated[
        int,
        integer(
            "retention-autocreate-max-replicas",
            3,
            "Maximum replication factor of a retention policy created without REPLICATION. Such a policy gets a "
            "replica on every data node, including nodes that join later, until it reaches this limit. 0: no "
            "limit.",
            least=0,
            most=1000,
            unit="copies",
        ),
    ]
    replace_voter_after_s: Annotated[
        float,
        duration(
            "replace-voter-after", "1m", "How long a voter may be down before another meta node replaces it as a voter."
        ),
    ]
    election_timeout_s: Annotated[
        float,
        duration("election-timeout", "1s", "Minimum time without a leader before an election starts.", most="1m"),
    ]
    heartbeat_timeout_s: Annotated[
        float, duration("heartbeat-timeout", "1s", "Used instead of election-timeout if it is longer.", most="1m")
    ]
    leader_lease_timeout_s: Annotated[
        float,
        duration(
            "leader-lease-timeout",
            "500ms",
            "A leader steps down if it cannot reach a majority for this long.",
            most="1m",
        ),
    ]
    commit_timeout_s: Annotated[
        float,
        duration(
            "commit-timeout",
            "50ms",
            "Maximum interval between messages from the leader. A tenth of election-timeout is used if that is longer.",
            most="10s",
        ),
    ]
    cluster_tracing: Annotated[bool, boolean("cluster-tracing", False, "Log the requests between nodes.")]


class DataConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[data]``: storage of points on this node."""

    enabled: Annotated[bool, boolean("enabled", True, "Store points on this node.")]
    dir: Annotated[Path, directory("dir", "{base}/data", "Directory with the shards, by database.")]
    wal_dir: Annotated[Path, directory("wal-dir", "{base}/wal", "Directory with the write-ahead log.")]
    wal_fsync_delay_s: Annotated[
        float,
        duration(
            "wal-fsync-delay",
            "0s",
            "Time that a write waits for others to share its sync, at most 500ms. It is acknowledged after the sync.",
            least="0s",
        ),
    ]
    wal_sync_interval_s: Annotated[
        float,
        duration(
            "wal-sync-interval",
            "0s",
            "Acknowledge writes before their sync, and sync this often. A power failure loses at most this much. "
            "0s: sync every write.",
            least="0s",
            most="1h",
        ),
    ]
    query_log_enabled: Annotated[
        bool, boolean("query-log-enabled", True, "Log every statement, with passwords redacted."), RELOADED
    ]
    max_memory_bytes: Annotated[
        int,
        size(
            "max-memory",
            0,
            "Memory budget of all processes, including SQL workers. 0: the cgroup limit or physical memory.",
        ),
    ]
    series_limit: Annotated[
        int,
        integer(
            "series-limit",
            0,
            "Maximum active series per database on this node; points for additional series are rejected. 0: no limit.",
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
            "Size of unflushed data at which writes are rejected, capped by the memory budget. 0: only the "
            "budget applies.",
            least=1,
            zero_is_most=True,
        ),
    ]
    cache_snapshot_memory_size_bytes: Annotated[
        int,
        size(
            "cache-snapshot-memory-size",
            26_214_400,
            "Size of unflushed data in one shard that triggers a flush.",
            least=1,
        ),
    ]
    cache_snapshot_write_cold_duration_s: Annotated[
        float,
        duration(
            "cache-snapshot-write-cold-duration", "1h", "Flush a shard after it has received no writes for this long."
        ),
    ]
    compact_full_write_cold_duration_s: Annotated[
        float,
        duration(
            "compact-full-write-cold-duration",
            "24h",
            "Fully compact a shard after it has received no writes for this long.",
        ),
    ]
    scrub_interval_s: Annotated[
        float,
        duration("scrub-interval", "168h", "Check every data file for corruption this often. 0: never.", least="0s"),
    ]
    compact_min_file_count: Annotated[
        int,
        integer(
            "compact-min-file-count",
            8,
            "Number of similarly sized files, per measurement and shard, that are compacted into one file.",
            least=2,
            most=1000,
        ),
    ]
    compact_throughput_bytes: Annotated[
        int,
        size(
            "compact-throughput",
            33_554_432,
            "Maximum uncompressed data that compactions on this node write per second. 0: no limit.",
            least=1,
            zero_is_most=True,
        ),
    ]
    reserve_bytes: Annotated[
        int,
        size(
            "reserve",
            1 << 30,
            "Writes are rejected below this much free disk space, because deletes also need space. Capped at 5% "
            "of the disk.",
            least=16 << 20,
        ),
    ]
    keep_dropped_s: Annotated[
        float,
        duration(
            "keep-dropped",
            "24h",
            "How long UNDROP can restore a dropped database, retention policy or shard. 0s: disabled.",
            least="0s",
        ),
    ]
    read_cache_size_bytes: Annotated[
        int,
        size(
            "read-cache-size",
            1 << 30,
            "Size of the cache of decoded columns for queries, capped by the memory budget.",
        ),
    ]


class RetentionConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[retention]``: deletion of expired points."""

    enabled: Annotated[bool, boolean("enabled", True, "Delete expired shards.")]
    check_interval_s: Annotated[float, duration("check-interval", "30m", "Interval between checks.", least="1s")]


class ShardPrecreationConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[shard-precreation]``: creation of the next shard group before its first write."""

    enabled: Annotated[bool, boolean("enabled", True, "Create shard groups ahead of time.")]
    check_interval_s: Annotated[float, duration("check-interval", "10m", "Interval between checks.", least="1s")]
    advance_period_s: Annotated[
        float, duration("advance-period", "30m", "How long before its start time a shard group is created.", least="1s")
    ]


class MonitorConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[monitor]``: statistics that each node stores about itself."""

    store_enabled: Annotated[bool, boolean("store-enabled", True, "Store this node's statistics in a database.")]
    store_database: Annotated[
        str, string("store-database", "_internal", "Database for the statistics. It is created if it does not exist.")
    ]
    store_interval_s: Annotated[
        float, duration("store-interval", "10s", "Interval at which the statistics are stored.", least="1s")
    ]
    store_shards: Annotated[
        int,
        integer(
            "store-shards",
            32,
            "Newest shards of each retention policy that get their own rows; older shards are summed. 0: all shards.",
            least=0,
            most=1_000_000,
        ),
    ]


class SubscriberConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[subscriber]``: forwarding of incoming points to subscriptions."""

    enabled: Annotated[bool, boolean("enabled", True, "Send points to subscriptions.")]
    http_timeout_s: Annotated[
        float, duration("http-timeout", "30s", "Timeout for one HTTP request to a destination.", least="100ms")
    ]
    insecure_skip_verify: Annotated[
        bool, boolean("insecure-skip-verify", False, "Do not verify the certificates of HTTPS destinations.")
    ]
    ca_certs: Annotated[
        Path | None,
        file("ca-certs", "", "PEM file with the trusted certificate authorities. Empty: use the system trust store."),
    ]
    write_concurrency: Annotated[
        int,
        integer(
            "write-concurrency",
            40,
            "Maximum concurrent requests to each destination.",
            least=1,
            most=1000,
            unit="requests",
        ),
    ]
    write_buffer_size: Annotated[
        int,
        integer(
            "write-buffer-size",
            1000,
            "Maximum queued writes per destination. When the queue is full, the oldest write is dropped.",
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
        float, duration("run-interval", "1s", "Interval between checks for queries that are due.", least="100ms")
    ]
    correction_horizon_s: Annotated[
        float,
        duration(
            "correction-horizon",
            "24h",
            "Recompute a window if it receives points within this time after its end. 0 disables corrections. Use the "
            "same value on every data node.",
            least="0s",
        ),
    ]
    query_stats_enabled: Annotated[
        bool,
        boolean("query-stats-enabled", False, "Write a cq_query point for every run to [monitor] store-database."),
    ]


class LoggingConfig(msgspec.Struct, frozen=True, kw_only=True):
    """``[logging]``: the daemon log, which is written to standard error."""

    level: Annotated[
        str,
        choice(
            "level",
            "info",
            "Minimum level of logged messages. The variable DSDB_LOG_LEVEL overrides it.",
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
            "Directory or s3://BUCKET/PATH that this node may write backups to. Empty: this node takes no backups.",
        ),
    ]
    interval_s: Annotated[
        float,
        duration(
            "interval", "24h", "Time from the start of a successful backup to the start of the next backup.", least="1s"
        ),
    ]
    time: Annotated[
        str,
        string(
            "time",
            "",
            'Time of day of the regular backups, such as "03:00" or "03:00 Europe/Berlin". Empty: any time.',
        ),
    ]
    quick_interval_s: Annotated[
        float,
        duration(
            "quick-interval",
            "0s",
            "Interval of the quick backups taken between regular backups, for `dsdb restore -at`. 0s: disabled.",
            least="0s",
        ),
    ]
    keep: Annotated[
        int,
        integer(
            "keep", 7, "Number of backups to keep, not counting quick backups.", least=1, most=100_000, unit="backups"
        ),
    ]
    rate_bytes: Annotated[
        int,
        size(
            "rate",
            20_971_520,
            "Maximum backup throughput. 0: no limit.",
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
    """The name of this host's entry in the cluster file."""
    digest: str
    """A hash that is equal for cluster files with the same hosts and settings."""
    secret: str
    may_found: bool
    """True if this host may bootstrap the cluster, or False if the file designates another host."""


@dataclass(frozen=True, slots=True)
class HostProcess:
    """A node's number among the processes of its service, and the number of processes that the service should have."""

    number: int = 1
    count: int = 1

    @property
    def is_first(self) -> bool:
        """Whether this is the process that represents the host, and the only one that may vote."""
        return self.number == 1

    @property
    def is_surplus(self) -> bool:
        """Whether the process runs only to hand its data over, because the number of processes was lowered."""
        return self.number > self.count


class Config(msgspec.Struct, frozen=True, kw_only=True):
    """The complete configuration of a daemon."""

    bind_address: Annotated[
        str, address("bind-address", ":8088", "Node-to-node address. It may be the same as [http] bind-address.")
    ]
    advertise_address: Annotated[
        str,
        address(
            "advertise-address",
            "",
            "Address at which all nodes reach bind-address, if a port mapping or NAT changes it. Empty: derived from "
            "bind-address and hostname.",
            optional=True,
        ),
    ]
    hostname: Annotated[
        str, host("hostname", "", "Host name that other nodes use to reach this node. Empty: chosen automatically.")
    ]
    join: Annotated[
        tuple[str, ...],
        join_list("join", "Comma-separated meta HTTP addresses (port 8091) of existing members to join."),
    ]
    invitation: Annotated[
        str,
        string(
            "invitation",
            "",
            "Single-use token from dsdb node invite, with which a new node obtains the cluster secret.",
        ),
    ]
    processes: Annotated[
        int,
        integer(
            "processes",
            1,
            'Number of processes that share the client ports and the memory budget. "auto": one for each core, with '
            "at least 1 GiB each and at most 16. A node that stores no points always runs one process.",
            least=1,
            most=MAX_PROCESSES,
            auto=True,
        ),
    ]
    process_base_port: Annotated[
        int,
        integer(
            "process-base-port",
            0,
            "From the second process on, process N listens for other nodes on this port plus N. 0: the port of "
            "bind-address plus 12, which is 8100 by default.",
            least=0,
            most=65533,
        ),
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
    host_process: HostProcess = HostProcess()
    service_paths: tuple[Path, ...] = ()
    """The service's directories and cluster file, if this is the configuration of one of its additional processes."""
    origins: Mapping[str, str] = {}
    """Maps each configured setting to its origin: ``"meta.dir"`` → ``"/etc/dsdb/dsdb.conf:12"``.

    Defaults are omitted.
    """
    warnings: tuple[ConfigWarning, ...] = ()
    cluster_secret: str = ""
    """The value of ``SECRET_VARIABLE``. It is not a setting, so that it never appears in a printed configuration."""

    @property
    def secret_source(self) -> str:
        """The variable or file in which the operator supplies the cluster secret, or "" if the node stores it."""
        return SECRET_VARIABLE if self.cluster_secret else str(self.meta.cluster_secret_file or "")
