"""Writes the shards read from a stopped node's files to a cluster, through the endpoints that `dsdb restore` uses."""

from __future__ import annotations

import contextlib
import shlex
import time
from collections import Counter
from typing import TYPE_CHECKING

import msgspec
import numpy as np

from dsdb_cli.errors import ShellError
from dsdb_cli.output.table import counted
from dsdb_cli.server.causes import Cause, has_cause, merged_reason
from dsdb_tools.offline.omissions import omissions
from dsdb_tools.offline.survey import part_of
from dsdb_tools.offline.target import find_policy, plan_database, source_databases, with_keys
from dsdbd import limits
from dsdbd.coordinator.backup.manifest import Contents
from dsdbd.coordinator.backup.restore_plan import Compared, Preparation, Prepared
from dsdbd.influxql.durations import format_duration
from dsdbd.meta.state import lookups
from dsdbd.model.columns import Batch
from dsdbd.model.encoding.batch_codec import encode_batch
from dsdbd.storage.shard.directory import TOMBSTONES_FILE

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from pathlib import Path

    from dsdb_cli.commands.import_options import ImportOptions
    from dsdb_tools.backup.client import BackupClient
    from dsdb_tools.offline.findings import Findings
    from dsdb_tools.offline.survey import SourceShard
    from dsdbd.coordinator.backup.manifest import DatabaseEntry, Policy, ShardEntry
    from dsdbd.model.columns import Points

_SMALL_TABLE_ROWS = 256
"""Measurements with fewer rows than this are combined into one import request.

A shard can have thousands of measurements.
"""
_MAX_TABLES_PER_REQUEST = 256
_MAX_REQUEST_BYTES = 4 << 20


class _Drop(msgspec.Struct):
    reason: str
    count: int


class _WriteResult(msgspec.Struct):
    dropped: list[_Drop]


class _Node(msgspec.Struct):
    data_id: int | None = None
    process: int = 1


class _Status(msgspec.Struct):
    nodes: list[_Node]


class Importer:
    """Imports shards from a stopped node's files into a cluster.

    ``counts`` tracks the rows that were added, already present or deleted.
    """

    def __init__(self, client: BackupClient, options: ImportOptions, findings: Findings) -> None:
        self._client = client
        self._options = options
        self._findings = findings
        self._before = client.call("GET", "/cluster/backup", Contents)
        self._live = {shard.id: shard for shard in self._before.shards}
        self.counts: Counter[str] = Counter()
        self.has_written = False
        self._beyond_end: list[tuple[SourceShard, Policy]] = []
        """The rows that shards still have for the time after their groups ended early."""

    def run(self, shards: Sequence[SourceShard]) -> None:
        """Import the shards. Raises ShellError, CorruptData or OSError; rows that are already stored remain stored."""
        newest: dict[Path, int] = {}
        by_database: dict[str, list[SourceShard]] = {}
        for shard in shards:
            newest[shard.node.data] = max(newest.get(shard.node.data, 0), shard.reader.newest_version)
            if self._is_own(shard) and (live := self._live_shard(shard)):
                shard.database, shard.policy = live.database, live.policy
            if self.skips(shard):
                self._skip_dropped(shard)
            else:
                by_database.setdefault(self._options.node.new_database or shard.database, []).append(shard)
        if not by_database:
            return
        nodes = self._client.call("GET", "/cluster/status", _Status).nodes
        data_nodes = sum(bool(node.data_id) and node.process == 1 for node in nodes)
        databases = [plan_database(name, own, self._before, data_nodes) for name, own in by_database.items()]
        self._client.call("POST", "/cluster/restore", Prepared, body=msgspec.json.encode(Preparation(databases)))
        prepared = self._client.call("GET", "/cluster/backup", Contents)
        for database in databases:
            self._describe_policies(database, by_database[database.name])
            # The cluster that wrote the files has newer settings than they have.
            for source in source_databases([one for one in by_database[database.name] if not self._is_live(one)]):
                for message in omissions(source, database.name, prepared):
                    self._findings.note(message)
            policies = {policy.name: policy for policy in database.policies}
            for shard in by_database[database.name]:
                self._import(shard, database.name, policies[shard.policy], newest[shard.node.data])
        # The successors have been imported by now, so rows that are still missing may have been dropped with them.
        for shard, policy in self._beyond_end:
            if missing := self._compare(shard, shard.database, policy).missing:
                self._findings.problem(
                    f"{shard.label} was imported only up to the early end of its shard group. The cluster is missing "
                    f"{counted(missing, 'later row')}, which may have been dropped with a later shard. "
                    + _alternatives(shard)
                )

    def _is_own(self, shard: SourceShard) -> bool:
        """Return True if a shard is being imported into the same cluster and database that it came from."""
        return shard.node.cluster_id == self._before.cluster_id and not self._options.node.new_database

    def had_database(self, name: str) -> bool:
        """Return True if the cluster had a database before the import."""
        return any(one.name == name for one in self._before.databases)

    def _is_live(self, shard: SourceShard) -> bool:
        return self._is_own(shard) and self.had_database(shard.database)

    def _live_shard(self, shard: SourceShard) -> ShardEntry | None:
        """Return the cluster's shard of which the shard being imported may be a replica, or None.

        Matching the ID is not enough, because metadata that was restored from an older copy reuses shard IDs.
        """
        key = shard.reader.key
        live = self._live.get(key.shard_id)
        ends = self._before.original_ends
        if live is None or shard.min_ns < live.start_ns or shard.max_ns >= ends.get(live.id, live.end_ns):
            return None
        names = self._before.stored_names.get(live.id, (live.database, live.policy))
        return live if names == (key.database, key.policy) else None

    def knows(self, shard: SourceShard) -> bool:
        """Return True if the cluster's own metadata decides whether a shard is imported, and into which database."""
        return self.skips(shard) or (self._is_own(shard) and self._live_shard(shard) is not None)

    def skips(self, shard: SourceShard) -> bool:
        """Return True if the cluster has dropped a shard, and the import is not forced."""
        shard_id = shard.reader.key.shard_id
        is_gone = shard_id not in self._live and not self._before.never_knew(shard_id)
        return is_gone and self._is_own(shard) and not self._options.node.force

    def _skip_dropped(self, shard: SourceShard) -> None:
        """Skip a shard that the cluster no longer has, which is an error unless other shards have all of its rows.

        Balancing leaves such copies behind when it abandons the early end of a shard group.
        """
        if any(one.shard.id == shard.reader.key.shard_id and one.dropped_ns is None for one in self._before.retired):
            self._findings.note(f"Skipping {shard.label}: downsampling has replaced its points with summaries.")
            return
        compared = Compared(missing=shard.rows)
        if find_policy(self._before, shard.database, shard.policy) is not None:
            # Rows that cannot be compared, for example because their field types conflict, are treated as missing.
            with contextlib.suppress(ShellError):
                policies = plan_database(shard.database, [shard], self._before, 1).policies
                compared = self._compare(shard, shard.database, {one.name: one for one in policies}[shard.policy])
        if compared.missing:
            self._findings.problem(
                f"{shard.label} was not imported: this cluster has dropped it, or it has expired. "
                + _alternatives(shard)
            )
        else:
            self._record(shard, compared, 0)

    def _describe_policies(self, database: DatabaseEntry, shards: Sequence[SourceShard]) -> None:
        guessed = {shard.policy for shard in shards} - {shard.policy for shard in shards if shard.metadata is not None}
        for policy in database.policies:
            name = f"{database.name}.{policy.name}"
            duration = format_duration(policy.duration_ns) if policy.duration_ns else "INF"
            if find_policy(self._before, database.name, policy.name) is None:
                reason = " The original duration is unknown without the metadata." if policy.name in guessed else ""
                self._findings.note(f"Created retention policy {name} with duration {duration}.{reason}")
            elif policy.duration_ns and any(shard.policy == policy.name for shard in shards):
                self._findings.note(f"Points in the existing retention policy {name} expire after {duration}.")

    def _compare(self, shard: SourceShard, database: str, policy: Policy) -> Compared:
        """Return how many rows of a shard the cluster is missing, and how many it has deleted."""
        if not self._overlaps_existing_shards(shard, database):
            return Compared(missing=shard.rows)
        target = {"database": database, "retention": policy.name}
        results = [
            self._client.call("POST", "/cluster/restore/compare", Compared, target, body)
            for _, body in self._requests(shard, policy)
        ]
        return Compared(sum(one.missing for one in results), sum(one.deleted for one in results))

    def _import(self, shard: SourceShard, database: str, policy: Policy, newest_version: int) -> None:
        compared = self._compare(shard, database, policy)
        if compared.missing and self._may_be_deleted(shard, newest_version):
            self._findings.problem(
                (
                    f"{shard.label} was not imported: the cluster is missing {compared.missing:,} of the shard's "
                    f"{counted(shard.rows, 'row')}. The missing rows may have been deleted rather than lost, "
                    "because the directory is so old that their tombstones may have expired. "
                )
                + _alternatives(shard)
            )
            return
        live = self._live_shard(shard) if self._is_own(shard) and not self._options.node.force else None
        if compared.missing and live is not None and shard.max_ns >= live.end_ns:
            self._beyond_end.append((part_of(shard, live.end_ns, shard.max_ns), policy))
            shard = part_of(shard, shard.min_ns, live.end_ns - 1)
            compared = self._compare(shard, database, policy) if shard.rows else Compared(missing=0)
        if compared.missing + compared.deleted < shard.rows and not self._is_own(shard) and not shard.reader.replicas:
            self._warn_about_replicas(shard, compared)
        dropped = self._send(shard, {"database": database, "retention": policy.name}, policy) if compared.missing else 0
        self._record(shard, compared, max(0, compared.missing - dropped))

    def _record(self, shard: SourceShard, compared: Compared, added: int) -> None:
        present = shard.rows - compared.missing - compared.deleted
        counts = {"added": added, "present": present, "deleted": compared.deleted}
        self.counts.update(counts)
        self._findings.note(f"{shard.label}: {describe_counts(Counter(counts))}")

    def _overlaps_existing_shards(self, shard: SourceShard, database: str) -> bool:
        existing = find_policy(self._before, database, shard.policy)
        in_cluster = existing is not None and any(
            (one.database, one.policy) == (database, existing.name)
            and one.start_ns <= shard.max_ns
            and one.end_ns > shard.min_ns
            for one in self._before.shards
        )
        return in_cluster or bool(shard.reader.replicas)

    def _may_be_deleted(self, shard: SourceShard, newest_version: int) -> bool:
        """Return True if the cluster may have deleted rows from a shard and already purged the tombstones.

        Tombstones are kept for at least LATE_BATCH_NS. The imported directory was still in use when its newest row was
        written, so it can only be missing deletes issued after that time.
        """
        if self._live_shard(shard) is None or self._options.node.force or self._options.node.new_database:
            return False
        # Directories written by the first release do not record their cluster ID.
        is_same = shard.node.cluster_id in ("", self._before.cluster_id)
        return is_same and self._before.taken_ns - newest_version > limits.LATE_BATCH_NS

    def _warn_about_replicas(self, shard: SourceShard, compared: Compared) -> None:
        if compared.missing or (shard.reader.directory / TOMBSTONES_FILE).exists():
            self._findings.note(
                f"warning: the cluster already has rows of {shard.label}. If they came from another replica, points "
                "that only one replica had deleted are visible again. To apply all deletes, import all replicas with "
                "one command into a new database (-newdb)."
            )

    def _send(self, shard: SourceShard, target: dict[str, str], policy: Policy) -> int:
        """Write the rows of a shard, and return how many of them the cluster rejected."""
        copy, dropped = self._options.copy, Counter[str]()
        parameters = {**target, "consistency": copy.consistency}
        place = None if shard.metadata is None else lookups.find_shard(shard.metadata, shard.reader.key.shard_id)
        group = self._live_shard(shard) if place is None and self._is_own(shard) else place and place.group
        if group and group.downsampled_ns:
            parameters["downsampled"] = f"{group.start_ns},{group.end_ns},{group.downsampled_ns}"
        for rows, body in self._requests(shard, policy):
            started_s, self.has_written = time.monotonic(), True
            for drop in self._client.call("POST", "/cluster/restore/points", _WriteResult, parameters, body).dropped:
                dropped[merged_reason(drop.reason, dropped)] += drop.count
            if copy.points_per_second:
                time.sleep(max(0.0, started_s + rows / copy.points_per_second - time.monotonic()))
        for reason, count in dropped.items():
            advice = (
                ". Extend the retention policy with ALTER RETENTION POLICY and run the import again"
                if has_cause(reason, Cause.EXPIRED)
                else ""
            )
            self._findings.problem(
                f"{counted(count, 'row')} of {shard.label} {'was' if count == 1 else 'were'} not stored: "
                f"{reason}{advice}"
            )
        return dropped.total()

    def _requests(self, shard: SourceShard, policy: Policy) -> Iterator[tuple[int, bytes]]:
        """Yield the row count and the body of each HTTP request that imports a shard's rows."""
        max_rows = self._options.copy.points_per_second or shard.rows
        # A write may create only a limited number of shard groups.
        max_span_ns = policy.shard_group_duration_ns * (lookups.max_new_groups(policy.shard_count) // 2)
        is_long = shard.max_ns - shard.min_ns > max_span_ns
        small: list[Points] = []
        for exported in shard.reader.rows(shard.min_ns, shard.max_ns):
            keyed = with_keys(exported, policy.fields)
            for points in _split(keyed, max_rows, max_span_ns if is_long else 0):
                if is_long or len(points) >= _SMALL_TABLE_ROWS:
                    yield from _encode([points])
                    continue
                if len(small) == _MAX_TABLES_PER_REQUEST or sum(map(len, small)) + len(points) > max_rows:
                    yield from _encode(small)
                    small = []
                small.append(points)
        yield from _encode(small)


def _split(points: Points, max_rows: int, max_span_ns: int) -> Iterator[Points]:
    """Split points into batches of at most ``max_rows`` rows that span at most ``max_span_ns`` (0 means no limit)."""
    parts = [points]
    if max_span_ns:
        spans = points.time_ns // max_span_ns
        parts = [points.select(np.flatnonzero(spans == span)) for span in np.unique(spans)]
    for part in parts:
        for start in range(0, len(part), max_rows):
            yield part if len(part) <= max_rows else part.slice(start, min(start + max_rows, len(part)))


def _encode(tables: list[Points]) -> Iterator[tuple[int, bytes]]:
    """Encode points for import, and yield each request's row count and body.

    Long strings and series keys can make several requests necessary.
    """
    if not tables:
        return
    rows = sum(map(len, tables))
    body = encode_batch(Batch(max(points.newest_version(0) for points in tables), tuple(tables)))
    if len(body) <= _MAX_REQUEST_BYTES or rows == 1:
        yield rows, body
        return
    if len(tables) == 1:
        tables = [tables[0].slice(0, rows // 2), tables[0].slice(rows // 2, rows)]
    yield from _encode(tables[: len(tables) // 2])
    yield from _encode(tables[len(tables) // 2 :])


def _alternatives(shard: SourceShard) -> str:
    database = shlex.quote(shard.reader.key.database if shard.metadata is None else shard.database)
    return f"To import it anyway, add -force. To inspect it first, add -database {database} -newdb NAME"


def describe_counts(counts: Counter[str]) -> str:
    """Format the numbers of added, already present and deleted rows for a message."""
    parts = [f"{counted(counts['added'], 'row')} added"]
    if counts["present"]:
        parts.append(f"{counts['present']:,} already in the cluster with the same or newer values")
    if counts["deleted"]:
        parts.append(
            f"{counts['deleted']:,} not added because the cluster deleted them later (use -newdb to import them)"
        )
    return ", ".join(parts)
