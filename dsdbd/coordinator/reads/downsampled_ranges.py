"""Finds the downsampled time ranges that a plan reads. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.meta.state import lookups
from dsdbd.model.summary_fields import interval_of, may_have_summaries
from dsdbd.query import read_range
from dsdbd.query.downsampling.resolution import DownsampledRange

if TYPE_CHECKING:
    from dsdbd.meta.state import MetaState, ShardGroup
    from dsdbd.query import SelectPlan
    from dsdbd.query.logical_plan import SourcePlan
    from dsdbd.query.schema import Schemas


def is_downsampling(state: MetaState, database: str, policy_name: str) -> bool:
    """Return True if a retention policy has a downsampling rule."""
    policy = lookups.find_policy(state, database, policy_name or None)
    return policy is not None and policy.downsampling is not None


def downsampled_ranges(before: MetaState, now: MetaState, schemas: Schemas, plan: SelectPlan) -> list[DownsampledRange]:
    """Return the ranges in which a plan may read summaries.

    ``schemas`` were read after the metadata state ``before``, so they may not reflect groups that were downsampled
    since then, or that only the extra buckets of a transformation reach. Summaries outside of downsampled shard groups
    were copied there, and their time range is unknown.
    """
    ranges: list[DownsampledRange] = []
    for source in plan.sources:
        known = schemas.get((source.database, source.policy), {})
        names = [
            one.name for one in source.measurements if one.name in known and may_have_summaries(known[one.name].fields)
        ]
        groups = _downsampled_groups(now, source, *read_range(plan))
        if not names:
            earlier = {group.id for group in _downsampled_groups(before, source, plan.min_ns, plan.max_ns)}
            groups = [group for group in groups if group.id not in earlier]
        for name in names[:1] or [one.name for one in source.measurements[:1]]:
            ranges += _joined(name, groups)
        for name in () if groups else names:
            extents, intervals = known[name].extents, filter(None, map(interval_of, known[name].fields))
            low, high = min(one.min_ns for one in extents), max(one.max_ns for one in extents)
            ranges += [DownsampledRange(name, low - low % interval, high, interval) for interval in intervals]
    return ranges


def _downsampled_groups(state: MetaState, source: SourcePlan, min_ns: int, max_ns: int) -> list[ShardGroup]:
    policy = lookups.find_policy(state, source.database, source.policy or None)
    groups = () if policy is None else lookups.groups_overlapping(policy, min_ns, max_ns)
    return [group for group in groups if group.downsampled_ns]


def _joined(name: str, groups: list[ShardGroup]) -> list[DownsampledRange]:
    """Return one range for each sequence of adjacent shard groups with equal intervals."""
    ranges: list[DownsampledRange] = []
    for group in groups:
        continues = ranges and (ranges[-1].max_ns + 1, ranges[-1].interval_ns) == (group.start_ns, group.downsampled_ns)
        start_ns = ranges.pop().min_ns if continues else group.start_ns
        ranges.append(DownsampledRange(name, start_ns, group.end_ns - 1, group.downsampled_ns))
    return ranges
