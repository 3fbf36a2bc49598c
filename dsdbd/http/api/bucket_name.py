"""Resolves bucket names, and the parameters of the InfluxDB 2.x write API. Performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.errors import NotFound, RequestError
from dsdbd.meta.state import buckets, lookups

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.meta.state import MetaState

_PRECISIONS = ("", "ns", "us", "ms", "s")


def split_bucket(bucket: str) -> tuple[str, str]:
    """Split ``database/policy`` into its parts. Without a slash, the retention policy is empty (the default).

    Raises NotFound, with InfluxDB 1.8's message, if the name does not include a database.
    """
    database, slash, policy = bucket.partition("/")
    if not database and slash:
        raise NotFound(f'bucket name "{bucket}" is in db/rp form but has an empty database')
    if not database:
        raise NotFound('bucket name "" is missing a slash; not in "database/retention-policy" format')
    return database, policy


def resolve_bucket(state: MetaState, bucket: str) -> buckets.Place:
    """Return the database and retention policy for a bucket's own name, its ID, or ``database/policy``."""
    return buckets.find_bucket(state, bucket) or buckets.mapped(state, *split_bucket(bucket))


def is_in_other_organization(state: MetaState, place: buckets.Place, params: Mapping[str, str]) -> bool:
    """Return True if a request names one imported organization, and the bucket is from another one."""
    named = buckets.organization_id(state, params.get("orgID") or params.get("org", ""))
    policy = lookups.find_policy(state, place[0], place[1] or None) if named else None
    return bool(policy and policy.bucket and policy.bucket.organization and policy.bucket.organization_id != named)


def selected_bucket(state: MetaState, params: Mapping[str, str]) -> buckets.Place:
    """Return the bucket that the parameters of a write or delete select. Raises NotFound."""
    name = params.get("bucketID") or params.get("bucket", "")
    place = resolve_bucket(state, name)
    if is_in_other_organization(state, place, params):
        raise NotFound(
            f'bucket "{name}" not found in this organization; if the import added a prefix to its name, use that '
            "name or the ID of the bucket (see SHOW BUCKETS)"
        )
    return place


def write_params(params: Mapping[str, str], state: MetaState) -> dict[str, str]:
    """Translate ``/api/v2/write`` parameters into ``/write`` parameters.

    Raises RequestError if the precision is not ns, us, ms or s, and NotFound if the bucket name has no database.
    """
    precision = params.get("precision", "")
    if precision not in _PRECISIONS:
        raise RequestError(f'invalid precision "{precision}" (use ns, us, ms or s)')
    database, policy = selected_bucket(state, params)
    return {
        "db": database,
        "rp": policy,
        "precision": precision,
        "consistency": params.get("consistency", ""),
    }
