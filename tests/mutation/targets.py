"""The code that ``make mutation`` changes, by the subject that it decides.

An entry is a path or pattern below ``dsdbd/``. If most of a module has another subject, the path is followed by the
names of the functions that belong here.
"""

TARGETS = {
    "durability": (
        "storage/wal/*.py",
        "storage/recovery.py",
        "storage/shard/flush.py",
        "storage/shard/directory.py store_tombstones append_tombstones create",
        "storage/store.py submit delete_all _apply flush _after_flushes _after_roll _is_all_flushed _trim_log",
        "system/disk/durable_files.py",
        "meta/raft/log/journal.py",
        "meta/raft/log/records.py",
        "replication/handoff/queue.py",
    ),
    "quorums": (
        "coordinator/writes/consistency.py",
        "coordinator/writes/replica_writer.py",
        "coordinator/writes/replicated_batch.py",
        "cluster/metadata_relay.py confirm _reaches_next_leader unconfirmed_nodes",
        (
            "coordinator/reads/cluster_reader.py begin confirm_shards _largest_minority _must_confirm "
            "_check_known_shards _all_local"
        ),
        "coordinator/reads/read_options.py",
        "coordinator/reads/replica_health.py",
        "coordinator/reads/scatter_gather.py",
        "meta/raft/core.py has_quorum _majority_responds",
        "meta/raft/prevote.py",
    ),
    "privileges": (
        "auth/authorizer.py",
        "http/auth/request_authorizer.py",
        "http/api/prometheus/read_access.py",
        "influxql/privileges.py",
        "coordinator/statements/users.py",
        "coordinator/statements/visibility.py",
        "meta/apply/users.py",
        "meta/state/authentication.py",
        "meta/state/lookups.py has_admin has_privilege",
        "pgsql/access.py",
        "pgsql/login.py",
        "sql/system_tables/__init__.py table may_read",
        "sql/system_tables/cluster.py _shards _may_see",
    ),
    "retention": (
        "services/retention.py",
        "services/shard_groups.py expired_groups prune_command",
        "services/dropped_cleanup.py",
        "cluster/clocks/agreed_time.py",
        "coordinator/clock_agreement.py",
        "coordinator/writes/points_writer.py _drop_expired",
        "meta/apply/shards.py delete_shard_group prune_shard_groups",
        "meta/state/lookups.py expired_groups",
    ),
    "repair": (
        "replication/repair/comparison.py",
        "replication/repair/coordinator_crash.py",
        "replication/repair/digest_server.py",
        "replication/repair/gaps.py",
        "replication/repair/lost_hints.py",
        "replication/repair/puller.py",
        "replication/repair/read_repair.py",
        "replication/repair/schedule.py",
        "replication/repair/service.py",
        "replication/repair/shard_sync.py",
        "replication/repair/stale_replicas.py",
        "replication/repair/tombstone_grace.py",
        "storage/digest/diff.py",
    ),
    "downsampling": (
        "query/downsampling/verify.py",
        "coordinator/downsampling/owner.py",
        "services/downsampling.py",
        "meta/apply/downsampling.py start_downsampling finish_downsampling",
        "meta/state/downsampling.py attempts find_attempt closed_shards due_groups",
    ),
}
