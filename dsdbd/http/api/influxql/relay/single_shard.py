"""Estimates, without any schema, whether a read-only statement needs only one shard of each shard group."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.coordinator.reads.parsed_select import by_shape
from dsdbd.coordinator.reads.pruning import predicates
from dsdbd.coordinator.reads.queried_shards import time_range
from dsdbd.influxql import ast, ast_show
from dsdbd.meta.state import lookups
from dsdbd.meta.state.partitions import matching_positions

if TYPE_CHECKING:
    from dsdbd.meta.state import MetaState


def newest_shard(
    statement: ast.Statement, state: MetaState, now_ns: int, database: str, policy_name: str
) -> lookups.ShardPlace | None:
    """Return the shard with the newest points of all series that a short statement selects, if there is one.

    The result may be wrong, so use it only to decide where the statement runs.
    """
    if type(statement) is ast.Select and (shaped := by_shape(statement, now_ns)):
        _, source, part = shaped
        database, policy_name = source.database or database, source.retention_policy or policy_name
        series, times = predicates.of_condition(part.condition), time_range((part,))
    elif type(statement) is ast_show.ShowTagValues:
        database, series, times = statement.database or database, predicates.of_show(statement), (0, now_ns)
    else:
        return None
    policy = lookups.find_policy(state, database, policy_name or None)
    if policy is None or not (groups := lookups.groups_overlapping(policy, *times)):
        return None
    group = groups[-1]
    if len(positions := matching_positions(group.partition, len(group.shards), series)) != 1:
        return None
    return lookups.ShardPlace(state.databases[database], policy, group, group.shards[positions[0]])
