"""Resolves the names that InfluxDB 2.x clients use for a retention policy: bucket names, IDs and DBRP mappings."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, NamedTuple

from dsdbd.meta.state.layout import same_layout

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.meta.state.meta_state import Bucket, MetaState

ID = re.compile("[0-9a-f]{16}")
"""The form of the ID of a bucket or an organization in InfluxDB 2.x."""
Place = tuple[str, str]
"""The names of a database and one of its retention policies."""


class _Index(NamedTuple):
    """``mappings`` is keyed by the mapped database and retention policy names, where "" stands for the default."""

    state: MetaState
    names: dict[str, Place]
    mappings: dict[str, dict[str, Place]]
    organizations: dict[str, str]


_cached: _Index | None = None


def _index(state: MetaState) -> _Index:
    global _cached
    index = _cached
    if index is not None and index.state is state:
        return index
    if index is not None and same_layout(index.state, state):
        index = index._replace(state=state)
    else:
        index = _Index(state, {}, {}, {})
        for place, bucket in all_buckets(state):
            index.names.update(dict.fromkeys(filter(None, (bucket.name, bucket.id)), place))
            if bucket.organization:
                keys = bucket.organization, bucket.organization_id
                index.organizations.update(dict.fromkeys(keys, bucket.organization_id))
            for one in bucket.mappings:
                names = (one.policy, "") if one.is_default else (one.policy,)
                index.mappings.setdefault(one.database, {}).update(dict.fromkeys(names, place))
    _cached = index
    return index


def all_buckets(state: MetaState) -> Iterator[tuple[Place, Bucket]]:
    """Yield the retention policies that have a bucket name."""
    for database in state.databases.values():
        for policy in database.policies.values():
            if policy.bucket is not None:
                yield (database.name, policy.name), policy.bucket


def find_bucket(state: MetaState, name: str) -> Place | None:
    """Return the retention policy that has this bucket name or ID."""
    return _index(state).names.get(name)


def organization_id(state: MetaState, name_or_id: str) -> str:
    """Return the ID of an organization whose name is known from an import, or else ""."""
    return _index(state).organizations.get(name_or_id, "")


def mappings(state: MetaState) -> dict[str, dict[str, Place]]:
    """Return the targets of all DBRP mappings, by database and retention policy name. Do not modify the result."""
    return _index(state).mappings


def mapped(state: MetaState, database: str, policy: str) -> Place:
    """Return the target of a DBRP mapping, or the given names if they are not mapped.

    An empty ``policy`` selects the default mapping. No mapping hides a retention policy that is named explicitly.
    """
    targets = _index(state).mappings.get(database)
    if targets is None or (database in state.databases and policy in state.databases[database].policies):
        return database, policy
    return targets.get(policy, (database, policy))


def places_in(state: MetaState, database: str) -> dict[str, Place]:
    """Return the retention policies that InfluxQL can name in a database: its own, and then the mapped ones."""
    owner = state.databases.get(database)
    own = {} if owner is None else {name: (database, name) for name in owner.policies}
    return own | {name: place for name, place in mappings(state).get(database, {}).items() if name and name not in own}
