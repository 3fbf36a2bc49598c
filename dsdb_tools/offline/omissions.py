"""Describes the settings of an imported database that the cluster does not have. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdb_tools.offline.target import find_policy
from dsdbd.influxql import ast
from dsdbd.influxql.format.expressions import to_text
from dsdbd.model.database_options import NO_OPTIONS, DatabaseOptions

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.coordinator.backup.manifest import Contents, Policy
    from dsdbd.meta.state import Database, RetentionPolicy


def omissions(source: Database, name: str, cluster: Contents) -> Iterator[str]:
    """Yield a message for each setting of ``source`` that the cluster's database ``name`` lacks."""
    target = next((one for one in cluster.databases if one.name == name), None)
    if target is None:
        return
    if source.options != (target.options or NO_OPTIONS):
        options = DatabaseOptions(source.options.replica_label or "", bool(source.options.translates_otlp))
        alter = to_text(ast.AlterDatabase(name, options))
        yield f"Not copied: the options of the database {name}. To set them, run: {alter}"
    for policy in source.policies.values():
        if (existing := find_policy(cluster, name, policy.name)) is not None:
            yield from _policy_omissions(policy, name, existing)
    known = {query.name for query in target.continuous_queries}
    if queries := [query for query in source.continuous_queries if query not in known]:
        yield f"Not copied: the continuous queries of {name}: {', '.join(queries)}."


def _policy_omissions(source: RetentionPolicy, database: str, target: Policy) -> Iterator[str]:
    name = f"{database}.{target.name}"
    clauses = {
        "DURATION": source.duration_ns != target.duration_ns,
        "SHARD DURATION": source.shard_group_duration_ns != target.shard_group_duration_ns,
        "CONSISTENCY": source.consistency != target.consistency,
        "READ CONSISTENCY": source.read_consistency != target.read_consistency,
        "PARTITION": source.partition_by != target.partition_by,
        "SHARDS": source.shard_count != target.shard_count,
        "MAX SIZE": (source.size_limit.max_bytes if source.size_limit else 0) != target.max_bytes,
    }
    if different := [clause for clause, differs in clauses.items() if differs]:
        yield f"Not copied: these options of {name}, which keeps its own: {', '.join(different)}."
    rule = source.downsampling
    if rule and ((rule.interval_ns, rule.after_ns), rule.exempt or None) != (
        target.downsample,
        target.downsample_except,
    ):
        clause = ast.Downsample(rule.interval_ns, rule.after_ns, rule.exempt or None)
        alter = to_text(ast.AlterRetentionPolicy(target.name, database, downsample=clause))
        yield f"Not copied: the downsampling rule of {name}. To replace old points with summaries, run: {alter}"
    known = {one.name for one in target.subscriptions}
    if subscriptions := [one.name for one in source.subscriptions if one.name not in known]:
        yield f"Not copied: the subscriptions of {name}: {', '.join(subscriptions)}."
