"""Finds the shards in a directory with any number of backups that `influx backup` wrote.

::

    20260101T000000Z.manifest, .bolt, .s7.tar.gz                  InfluxDB 2.0
    20260101T000000Z.manifest, .bolt.gz, .sqlite.gz, .7.tar.gz    since 2.1; without .gz if it is not compressed

A backup may omit buckets, but is never incremental. Each bucket is therefore read from the newest backup that has it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from dsdb_cli.importing.access.statements import ClientAccess
from dsdb_cli.importing.buckets import Bucket, databases_of, place_buckets
from dsdb_cli.importing.influxdb_files.metadata import Metadata
from dsdb_cli.importing.influxdb_files.shard_files import Archive, InfluxdbFiles, Remark, ShardFiles
from dsdb_cli.importing.influxdb_files.v2.catalog import (
    UNREADABLE_CREDENTIALS,
    Catalog,
    load_catalog,
    placement_remarks,
)
from dsdb_cli.importing.influxdb_files.v2.manifests import Manifest, SavedBucket, read_manifest
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import InputProblem, Note, SourceError

_ANY_FILE = re.compile(r"(\d{8}T\d{6}Z)\.(?:bolt|s?\d+\.tar)(?:\.gz)?|([^.].*)\.manifest")
_ONLY_IN_2 = re.compile(r"\d{8}T\d{6}Z\.(?:bolt|\d+\.tar)(?:\.gz)?")
_KV_KEY = re.compile(rb'"kv"\s*:')


class _Backup(NamedTuple):
    manifest: Manifest
    catalog: Catalog | None

    def buckets(self) -> Iterator[SavedBucket]:
        """Yield the buckets in the backup, completed from the bolt file."""
        known = dict(self.catalog.buckets) if self.catalog else {}
        for saved in self.manifest.buckets:
            yield saved._replace(bucket=known.pop(saved.bucket.id, saved.bucket))
        if not self.manifest.has_policies:
            yield from (SavedBucket(bucket, {}) for bucket in known.values() if not bucket.policy.groups)


def has_backups(path: Path) -> bool:
    """Return True if a directory contains a backup of InfluxDB 2.x. Raises OSError."""
    return any(
        _ONLY_IN_2.fullmatch(file.name) or (file.suffix == ".manifest" and _KV_KEY.search(file.read_bytes()))
        for file in path.iterdir()
        if file.is_file()
    )


def read_backups(path: Path, options: SourceOptions) -> InfluxdbFiles:
    """Return the newest shards of each bucket under the bucket's name. Raises SourceError or OSError."""
    remarks: list[Remark] = []
    backups = _load(path, remarks)
    saved = _newest(backups, remarks)
    placements = place_buckets(str(path), _with_siblings(saved, backups[-1].catalog), options.buckets, options.database)
    copied = [one for one in placements if one.bucket.id in saved]
    if not copied:
        raise SourceError(f"{path} has no bucket to copy. Check --bucket and --org, and run 'influx backup' again.")
    remarks += placement_remarks(copied, options.buckets.prefix)
    shards = []
    for bucket, database, policy, _ in copied:
        for number, name in saved[bucket.id].archives.items():
            file = path / Path(name).name
            if file.is_file():
                shards.append(ShardFiles(database, policy, number, archives=(Archive(file, 0, is_full=True),)))
            else:
                remarks.append(Remark(InputProblem(str(file), "this backup file is missing"), database, policy))
    shards.sort(key=lambda shard: shard.target)
    catalog = backups[-1].catalog  # An older backup may have tokens that have been revoked.
    access = catalog.access(placements) if catalog else ClientAccess(placements, UNREADABLE_CREDENTIALS, ())
    return InfluxdbFiles(Metadata(databases_of(placements), []), tuple(shards), tuple(remarks), access)


def _load(path: Path, remarks: list[Remark]) -> list[_Backup]:
    """Return the readable backups, oldest first."""
    stamps = {found[1] or found[2] for file in path.iterdir() if (found := _ANY_FILE.fullmatch(file.name))}
    backups, failure = [], f"{path} has no manifest"
    for stamp in sorted(stamps):
        file = path / f"{stamp}.manifest"
        try:
            manifest = read_manifest(file)
        except (FileNotFoundError, ValueError) as error:
            reason = f"is not valid for InfluxDB 2 ({error})" if isinstance(error, ValueError) else "is missing"
            cause = f"the manifest {reason}, so this backup cannot be read"
            remarks.append(Remark(InputProblem(str(file), cause)))
            failure = f"{file}: {cause}"
            continue
        backups.append(_Backup(manifest, _catalog(manifest, remarks)))
    if not backups:
        raise SourceError(f"{failure}. Run 'influx backup' again.")
    if len({backup.catalog.cluster_id for backup in backups if backup.catalog}) > 1:
        raise SourceError(
            f"{path} has backups of different InfluxDB servers. Move the backups of each server into a separate "
            "directory, and import these directories."
        )
    if len(backups) > 1:
        text = f"{path} has {len(backups)} backups. Each bucket is read only from the newest backup that contains it."
        remarks.append(Remark(Note(text)))
    return backups


def _catalog(manifest: Manifest, remarks: list[Remark]) -> Catalog | None:
    catalog = load_catalog(manifest.bolt)
    if isinstance(catalog, Catalog):
        return catalog
    if manifest.has_policies:
        remarks.append(Remark(Note(f"DBRP mappings are unknown, because {manifest.bolt} cannot be read: {catalog}.")))
    else:
        cause = f"the metadata cannot be read, so retention periods and DBRP mappings are unknown: {catalog}"
        remarks.append(Remark(InputProblem(str(manifest.bolt), cause)))
    return None


def _newest(backups: Sequence[_Backup], remarks: list[Remark]) -> dict[str, SavedBucket]:
    """Return the newest copy of each bucket that still exists, by ID and under its latest name."""
    saved: dict[str, SavedBucket] = {}
    for backup in backups:
        newer = {one.bucket.id: one for one in backup.buckets()}
        names = {(one.bucket.organization.id, one.bucket.name) for one in newer.values()}
        for bucket, archives in (one for key, one in saved.items() if key not in newer):
            if backup.catalog:
                current = backup.catalog.buckets.get(bucket.id)
            else:
                current = None if (bucket.organization.id, bucket.name) in names else bucket
            if current is not None:
                policy = replace(current.policy, groups=bucket.policy.groups)
                newer[bucket.id] = SavedBucket(replace(current, policy=policy), archives)
            elif not bucket.is_system:
                text = (
                    f'Not copied: the bucket "{bucket.name}" with the ID {bucket.id}, deleted before the newest '
                    "backup. To copy it as well, import a directory that has only the older backups."
                )
                remarks.append(Remark(Note(text)))
        saved = newer
    return saved


def _with_siblings(saved: dict[str, SavedBucket], catalog: Catalog | None) -> list[Bucket]:
    """Add the other buckets of the same databases, so that a bucket has the same target in every partial backup."""
    buckets = [one.bucket for one in saved.values()]
    databases = {(bucket.organization.id, bucket.database) for bucket in buckets}
    others = [bucket for key, bucket in catalog.buckets.items() if key not in saved] if catalog else []
    return buckets + [bucket for bucket in others if (bucket.organization.id, bucket.database) in databases]
