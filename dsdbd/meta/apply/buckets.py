"""Handlers that name retention policies as buckets, and the rule that every name has one target."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.limits import MAX_BUCKET_MAPPINGS, MAX_BUCKET_NAME_BYTES
from dsdbd.meta.apply.handler import require_policy
from dsdbd.meta.refusals import Refusal
from dsdbd.meta.state import Bucket, buckets
from dsdbd.meta.state.changes import with_database, with_policy

if TYPE_CHECKING:
    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.commands import SetBucket
    from dsdbd.meta.state import DbrpMapping, MetaState


def set_bucket(state: MetaState, command: SetBucket, _context: Context) -> Applied:
    """Set or remove the names of a bucket. An omitted ID, organization or list of mappings stays as it is."""
    database, policy = require_policy(state, command.database, command.policy)
    place, bucket = (database.name, policy.name), command.bucket
    if bucket is not None:
        _check(bucket)
        if (old := policy.bucket) is not None:
            owner = bucket if bucket.organization_id else old
            mappings = bucket.mappings or old.mappings
            bucket = Bucket(bucket.name, bucket.id or old.id, owner.organization_id, owner.organization, mappings)
        if conflict := _name_conflict(state, place, bucket):
            raise Refusal("bucket_exists", conflict)
        for mapping in bucket.mappings:
            if conflict := _mapping_conflict(state, place, mapping):
                raise Refusal("bucket_exists", conflict)
    return _with_bucket(state, place, bucket), None


def require_unmapped(state: MetaState, database: str, policy: str) -> None:
    """Raise Refusal if a new retention policy would take over the clients of a DBRP mapping."""
    if (place := buckets.mapped(state, database, policy)) != (database, policy):
        raise Refusal(
            "name_taken",
            f"{database}.{policy} is a DBRP mapping of {'.'.join(place)}; choose another name, or see SHOW BUCKETS",
        )


def without_taken_names(before: MetaState, after: MetaState) -> MetaState:
    """Remove the names that UNDROP has restored, if other retention policies have received them in the meantime."""
    known = dict(buckets.all_buckets(before))
    for place, bucket in list(buckets.all_buckets(after)):
        if known.get(place) != bucket:
            free = tuple(one for one in bucket.mappings if not _mapping_conflict(before, place, one))
            is_taken = _name_conflict(before, place, bucket)
            after = _with_bucket(after, place, None if is_taken else replace(bucket, mappings=free))
    return after


def _with_bucket(state: MetaState, place: buckets.Place, bucket: Bucket | None) -> MetaState:
    database = state.databases[place[0]]
    policy = database.policies[place[1]]
    if policy.bucket == bucket:
        return state
    return with_database(state, with_policy(database, replace(policy, bucket=bucket)))


def _check(bucket: Bucket) -> None:
    names = [bucket.name, *(name for one in bucket.mappings for name in (one.database, one.policy))]
    if not all(names) or max(len(name.encode()) for name in (*names, bucket.organization)) > MAX_BUCKET_NAME_BYTES:
        raise Refusal("bucket_invalid", f"the names of a bucket must have 1 to {MAX_BUCKET_NAME_BYTES} bytes")
    if not all(map(buckets.ID.fullmatch, filter(None, (bucket.id, bucket.organization_id)))):
        raise Refusal("bucket_invalid", "the ID of a bucket or an organization must have 16 lowercase hex digits")
    if len(bucket.mappings) > MAX_BUCKET_MAPPINGS:
        raise Refusal("bucket_invalid", f"a bucket can have {MAX_BUCKET_MAPPINGS} DBRP mappings (MAX_BUCKET_MAPPINGS)")


def _name_conflict(state: MetaState, place: buckets.Place, bucket: Bucket) -> str:
    for name in filter(None, (bucket.name, bucket.id)):
        database, _, policy = name.partition("/")
        owner = state.databases.get(database)
        # A name without a slash may select any retention policy of its database, whichever is the default.
        is_foreign = owner is not None and (policy in owner.policies if policy else database != place[0])
        other = buckets.find_bucket(state, name) or ((database, policy) if is_foreign else place)
        if other != place:
            return f'the bucket "{name}" already refers to {".".join(filter(None, other))}; see SHOW BUCKETS'
    return ""


def _mapping_conflict(state: MetaState, place: buckets.Place, mapping: DbrpMapping) -> str:
    other = buckets.places_in(state, mapping.database).get(mapping.policy, place)
    if other == place and mapping.is_default:
        other = buckets.mappings(state).get(mapping.database, {}).get("", place)
    if other == place:
        return ""
    return f"the DBRP mapping {mapping.database}.{mapping.policy} conflicts with {'.'.join(other)}; see SHOW BUCKETS"
