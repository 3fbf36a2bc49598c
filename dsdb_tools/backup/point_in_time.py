"""Point-in-time restore (`dsdb restore -at`) from the backups before and after the target time.

This module performs no I/O.

The versions of rows and tombstones are timestamps. Rows written after the target time are omitted from the later
backup, and that backup's tombstones from before the target time are applied to the earlier backup. A value that was
written after the earlier backup, and overwritten or deleted before the later backup, cannot be restored.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import numpy as np
from msgspec.structs import replace

from dsdbd.coordinator.backup.manifest import DatabaseEntry, Policy, Scope, chosen_shards
from dsdbd.storage.blocks.tombstone import Tombstone, decode_tombstones
from dsdbd.storage.digest.diff import deleted_points

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from dsdbd.coordinator.backup.manifest import Manifest, ShardRecord
    from dsdbd.model.columns import Points


class ShardPart(NamedTuple):
    """A backed-up shard, and the limits that select which of its rows a point-in-time restore writes.

    A row is restored if its version (its write time) is at most ``newest`` and no tombstone in ``deleted`` covers it.
    """

    record: ShardRecord
    newest: int | None = None
    deleted: tuple[Tombstone, ...] = ()

    def chosen(self, points: Points) -> Points:
        """Return the points that were written up to the restore's target time and had not been deleted by then."""
        versions = points.versions
        if versions is None or (self.newest is None and not self.deleted):
            return points
        kept = np.ones(len(points), dtype=np.bool_) if self.newest is None else versions <= self.newest
        mine = [one for one in self.deleted if one.measurement == points.measurement]
        if mine:
            kept &= ~deleted_points(points, versions, np.full(len(points), -1, dtype=np.int64), (), mine)
        return points.select(np.flatnonzero(kept))


class RestorePoint(NamedTuple):
    """The backups that a point-in-time restore reads.

    ``earlier`` is the newest backup that has no data written after the target time, and ``later`` is the following
    backup, if any.
    """

    number: int
    earlier: Manifest
    later: Manifest | None
    later_number: int | None = None

    @property
    def numbers(self) -> list[int]:
        """The numbers of the backups that a restore reads."""
        return [self.number] if self.later_number is None else [self.number, self.later_number]


def find_restore_point(
    numbers: Sequence[int], read: Callable[[int], Manifest], scope: Scope, at_ns: int
) -> RestorePoint | None:
    """Return the complete backups just before and after ``at_ns``, for a point-in-time restore.

    Only backups that include ``scope``, the data to restore, are considered. Returns None if no backup precedes
    ``at_ns``.
    """
    later, later_number = None, None
    for number in sorted(numbers, reverse=True):
        manifest = read(number)
        if not _covers(manifest.scope, scope) or not all(shard.whole for shard in manifest.shards):
            continue
        if _newest_ns(manifest) <= at_ns:
            return RestorePoint(number, manifest, later, later_number)
        later, later_number = manifest, number
    return None


def parts_at(moment: RestorePoint, scope: Scope, at_ns: int | None) -> list[ShardPart]:
    """Return the shards to restore from the backups before and after ``at_ns``, each with a filter for its rows.

    If ``at_ns`` is None, the whole earlier backup is restored. Raises NotFound if the earlier backup does not contain
    ``scope``, the database, retention policy or shard to restore.
    """
    earlier = chosen_shards(moment.earlier, scope)
    if at_ns is None:
        return [ShardPart(record) for record in earlier]
    known = {record.id: record for record in earlier}
    later = {record.id: record for record in _later_shards(moment, scope)}
    new = [record for record in later.values() if record.id not in known]
    parts = [ShardPart(record, at_ns, _tombstones_until(later.get(record.id), at_ns)) for record in earlier]
    omitted = {record.id for record in new if any(_replaces(record, one) for one in earlier)}
    omitted |= {number for number in later.keys() & known.keys() if known[number].files == later[number].files}
    return [*parts, *(ShardPart(record, at_ns) for record in later.values() if record.id not in omitted)]


def resolution_changes(moment: RestorePoint, scope: Scope, at_ns: int | None) -> list[ShardRecord]:
    """Return the shards of the later backup that a restore may omit, because of downsampling or its reversal.

    Summaries cannot be combined with raw points, and do not record when their points were written.
    """
    if at_ns is None:
        return []
    known = {record.id for record in moment.earlier.shards}
    return [
        record
        for record in _later_shards(moment, scope)
        if record.id not in known
        and (
            any(_replaces(record, one) for one in moment.earlier.shards)
            or (record.downsampled_ns and any(file.modified_ns > at_ns for file in record.files))
        )
    ]


def _later_shards(moment: RestorePoint, scope: Scope) -> list[ShardRecord]:
    return [] if moment.later is None else [one for one in moment.later.shards if _covers(scope, _scope_of(one))]


def _replaces(later: ShardRecord, earlier: ShardRecord) -> bool:
    """Return True if two different shards overlap in time and at least one of them is downsampled."""
    overlap = later.start_ns < earlier.end_ns and earlier.start_ns < later.end_ns
    is_same_policy = (later.database, later.policy) == (earlier.database, earlier.policy)
    return overlap and is_same_policy and bool(later.downsampled_ns or earlier.downsampled_ns)


def databases_at(moment: RestorePoint) -> list[DatabaseEntry]:
    """Return the database definitions for a point-in-time restore.

    They are the databases in the backup before the target time, plus the databases, retention policies and fields that
    only the following backup has.
    """
    if moment.later is None:
        return moment.earlier.databases
    later = {database.name: database for database in moment.later.databases}
    known = [_joined(database, later.pop(database.name, None)) for database in moment.earlier.databases]
    return [*known, *later.values()]


def _joined(database: DatabaseEntry, later: DatabaseEntry | None) -> DatabaseEntry:
    if later is None:
        return database
    others = {policy.name: policy for policy in later.policies}
    policies = [_with_fields(policy, others.pop(policy.name, policy)) for policy in database.policies]
    return replace(database, policies=[*policies, *(replace(other, default=False) for other in others.values())])


def _with_fields(policy: Policy, later: Policy) -> Policy:
    fields = dict(policy.fields)
    for measurement, types in later.fields.items():
        fields[measurement] = {**types, **fields.get(measurement, {})}
    return replace(policy, fields=fields)


def _tombstones_until(later: ShardRecord | None, at_ns: int) -> tuple[Tombstone, ...]:
    if later is None:
        return ()
    return tuple(one for one in decode_tombstones(bytes(later.tombstones)) if one.version <= at_ns)


def _newest_ns(manifest: Manifest) -> int:
    """Return an upper bound on the write times (versions) of the rows and tombstones in a backup.

    File modification times bound the rows, because a file is always written after its rows arrive.
    """
    return max(
        manifest.taken_ns,
        *(file.modified_ns for shard in manifest.shards for file in shard.files),
        *(one.version for shard in manifest.shards for one in decode_tombstones(bytes(shard.tombstones))),
        0,
    )


def _scope_of(record: ShardRecord) -> Scope:
    return Scope(record.database, record.policy, record.id)


def _covers(whole: Scope, part: Scope) -> bool:
    return (
        whole.database in ("", part.database)
        and whole.retention in ("", part.retention)
        and whole.shard in (0, part.shard)
    )
