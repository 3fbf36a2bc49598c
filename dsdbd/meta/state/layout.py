"""Recognizes metadata changes that affect no shard, so that work over all shards need not be repeated.

The *layout* consists of the data nodes, the dropped objects, and the retention policies without their field types. The
frequent changes, such as a new field or the progress of a continuous query, leave it unchanged.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, Concatenate, ParamSpec, TypeVar

from msgspec.structs import replace

if TYPE_CHECKING:
    from dsdbd.meta.state.meta_state import Database, MetaState, RetentionPolicy

_P = ParamSpec("_P")
_T = TypeVar("_T")
_MAX_RESULTS = 64


def same_layout(before: MetaState, after: MetaState) -> bool:
    """Return True if two states have the same layout, and share their shard groups. No shard is examined."""
    return before is after or (
        before.dropped is after.dropped
        and before.data_nodes == after.data_nodes
        and len(before.databases) == len(after.databases)
        and all(map(_same_database, before.databases.values(), after.databases.values()))
    )


def _same_database(before: Database, after: Database) -> bool:
    return before is after or (
        (before.name, before.default_rp) == (after.name, after.default_rp)
        and len(before.policies) == len(after.policies)
        and all(map(_same_policy, before.policies.values(), after.policies.values()))
    )


def _same_policy(before: RetentionPolicy, after: RetentionPolicy) -> bool:
    return before.shard_groups is after.shard_groups and replace(before, schema=after.schema) == after


def cached_per_layout(function: Callable[Concatenate[MetaState, _P], _T]) -> Callable[Concatenate[MetaState, _P], _T]:
    """Cache a function that reads only the layout of the metadata, until the layout changes. Thread-safe.

    Arguments that are collections are compared as sets. Callers must not modify a result.
    """
    cached: tuple[MetaState | None, dict[object, _T]] = None, {}

    @functools.wraps(function)
    def call(state: MetaState, /, *args: _P.args, **kwargs: _P.kwargs) -> _T:
        nonlocal cached
        known, results = cached
        if known is None or not same_layout(known, state) or len(results) > _MAX_RESULTS:
            results = {}
        cached = state, results
        key = tuple(kwargs), tuple(map(_hashable, (*args, *kwargs.values())))
        if key not in results:
            results[key] = function(state, *args, **kwargs)
        return results[key]

    return call


def _hashable(argument: object) -> object:
    return frozenset(argument) if isinstance(argument, Collection) and not isinstance(argument, str) else argument
