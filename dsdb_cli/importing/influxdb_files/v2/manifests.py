"""Parses the manifests of `influx backup`.

The manifest of InfluxDB 2.0 lists shard archives in ``files``. Since 2.1, it lists ``buckets``, with their durations
and shard groups.
"""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, NamedTuple

import msgspec

from dsdb_cli.importing.buckets import AUTOGEN, Bucket, Organization
from dsdb_cli.importing.schema import Policy, ShardGroup
from dsdbd.model.timestamps import parse_time

_NEWEST_VERSION = 2


class _File(msgspec.Struct, rename="camel"):
    file_name: str


class _Shard(_File):
    id: int


class _Group(msgspec.Struct, rename="camel"):
    id: int
    start_time: str
    end_time: str
    deleted_at: str | None = None
    shards: list[_Shard] | None = None


class _Policy(msgspec.Struct, rename="camel"):
    duration: int
    shard_group_duration: int
    shard_groups: list[_Group] | None = None


class _Named(msgspec.Struct, rename="camel"):
    organization_name: str
    bucket_name: str
    organization_id: str = msgspec.field(name="organizationID")
    bucket_id: str = msgspec.field(name="bucketID")

    def bucket(self, policy: Policy) -> Bucket:
        organization = Organization(self.organization_id, self.organization_name)
        return Bucket(self.bucket_id, self.bucket_name, organization, policy)


class _Bucket(_Named):
    retention_policies: Annotated[list[_Policy], msgspec.Meta(min_length=1, max_length=1)]


class _OldShard(_Named):
    file_name: str
    shard_id: int = msgspec.field(name="shardID")
    size: int | None = None


class _Document(msgspec.Struct, rename="camel"):
    kv: _File
    manifest_version: Annotated[int, msgspec.Meta(le=_NEWEST_VERSION)] = 0
    buckets: list[_Bucket] | None = None
    files: list[_OldShard] | None = None


class SavedBucket(NamedTuple):
    """A bucket in one backup, with the file name of each shard's archive by shard ID."""

    bucket: Bucket
    archives: dict[int, str]


class Manifest(NamedTuple):
    """The contents of a backup. Without ``has_policies``, durations and empty buckets are only in the bolt file."""

    bolt: Path
    buckets: list[SavedBucket]
    has_policies: bool


def read_manifest(file: Path) -> Manifest:
    """Read a manifest of either format. Raises ValueError or OSError."""
    document = msgspec.json.decode(file.read_bytes(), type=_Document)
    buckets = [*map(_saved_bucket, document.buckets or ()), *_old_buckets(document.files or [])]
    return Manifest(file.parent / Path(document.kv.file_name).name, buckets, document.buckets is not None)


def _saved_bucket(entry: _Bucket) -> SavedBucket:
    (policy,) = entry.retention_policies
    groups, archives = [], {}
    for group in policy.shard_groups or ():
        if group.deleted_at is None or group.deleted_at.startswith("0001-"):  # Go's zero time
            files = {shard.id: shard.file_name for shard in group.shards or ()}
            groups.append(ShardGroup(group.id, parse_time(group.start_time), parse_time(group.end_time), tuple(files)))
            archives.update(files)
    converted = Policy(AUTOGEN, policy.duration, policy.shard_group_duration, groups=tuple(sorted(groups)))
    return SavedBucket(entry.bucket(converted), archives)


def _old_buckets(files: list[_OldShard]) -> list[SavedBucket]:
    found: dict[str, SavedBucket] = {}
    for entry in files:
        saved = found.setdefault(entry.bucket_id, SavedBucket(entry.bucket(Policy(AUTOGEN)), {}))
        if entry.size != 0:  # A shard that was created in advance, or removed during the backup, has the size 0.
            saved.archives[entry.shard_id] = entry.file_name
    return list(found.values())
