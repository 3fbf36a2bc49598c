"""Point-in-time restore (`dsdb restore -at`) from the backups before and after the target time.

This module performs no I/O.

The versions of rows and tombstones are timestamps. Rows written after the target time are omitted from the later
backup, and that backup's tombstones from before the target time are applied to the earlier backup. Later schema
changes are undone, and shards that were dropped or downsampled later come from the later backup's retired shards.
Later deletes and overwrites are ignored, which reveals the older values that are still in the files. ``gaps`` reports
what neither backup has.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import msgspec
import numpy as np
from msgspec.structs import replace

from dsdb_tools.backup.concurrent_changes import is_drop
from dsdb_tools.backup.schema_history import Change, originals
from dsdb_tools.backup.undrops import advanced, rewound
from dsdbd.coordinator.backup.discard_entries import discard_of
from dsdbd.coordinator.backup.manifest import DatabaseEntry, Policy, Scope, chosen_shards
from dsdbd.model.database_options import NO_OPTIONS
from dsdbd.model.timestamps import MAX_TIME_NS
from dsdbd.storage.blocks.tombstone import (
    NO_TOMBSTONES,
    Tombstone,
    by_measurement,
    decode_tombstones,
    encode_tombstones,
)
from dsdbd.storage.digest.diff import deleted_points
from dsdbd.storage.shard.delete_log import Removal

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from dsdbd.coordinator.backup.manifest import Manifest, ShardRecord
    from dsdbd.model.columns import Points
    from dsdbd.storage.shard.discards import Discard

MAX_HANDOVER_NS = 3600 * 10**9
"""How long after its new end a shard group that ends early can still be the only one with the later rows."""


class ShardPart(NamedTuple):
    """A backed-up shard, and the limits that select which of its rows a point-in-time restore writes.

    A row is restored if its version (its write time) is at most ``newest`` and no tombstone in ``deleted`` covers it.
    ``applied`` holds the schema changes up to ``newest`` that the shard's rows predate, and ``undone`` holds the later
    changes that have rewritten them. ``may_end_later`` is true if the shard's group may have ended early after
    ``newest``, so that the rows beyond its end were visible then.
    """

    record: ShardRecord
    newest: int | None = None
    deleted: tuple[Tombstone, ...] = ()
    applied: tuple[Change, ...] = ()
    undone: tuple[Change, ...] = ()
    may_end_later: bool = False

    @property
    def max_ns(self) -> int:
        """The newest timestamp to restore."""
        return MAX_TIME_NS if self.may_end_later else self.record.end_ns - 1

    def restored(self, points: Points) -> list[Points]:
        """Return the rows to write for a batch of the shard's rows."""
        # Tombstones usually remove the originals of a schema change, but they expire.
        parts = [self.chosen(points)]
        for change in self.applied:
            rest = self._replace(deleted=tuple(one for one in self.deleted if one.version > change.entry.version))
            parts = [rest.chosen(edited) for part in parts if len(part) for edited in change.applied(part)]
        if self.newest is not None:
            parts += originals(points, self.undone, self.newest)
        return [part for part in parts if len(part)]

    def with_originals(self) -> ShardPart:
        """Return a part that repeats the ``applied`` schema changes, instead of relying on their stored copies."""
        changes = {one.entry.version for one in self.applied}
        return self._replace(deleted=tuple(one for one in self.deleted if one.version not in changes))

    def chosen(self, points: Points) -> Points:
        """Return the points that were written up to the restore's target time and had not been deleted by then."""
        versions = points.versions
        if versions is None or (self.newest is None and not self.deleted):
            return points
        kept = np.ones(len(points), dtype=np.bool_) if self.newest is None else versions <= self.newest
        mine = [one for one in self.deleted if one.measurement == points.measurement]
        if mine:
            kept &= ~deleted_points(points, versions, mine)
        return points.select(np.flatnonzero(kept))


class RestorePoint(NamedTuple):
    """The backups that a point-in-time restore reads.

    ``earlier`` is the newest backup that has no data written after the target time, and ``later`` is the first
    backup that started after that time, or else the last one that was running then.
    """

    number: int
    earlier: Manifest
    later: Manifest | None
    later_number: int | None = None

    @property
    def last(self) -> Manifest:
        """The newer of the two backups."""
        return self.later or self.earlier

    @property
    def numbers(self) -> list[int]:
        """The numbers of the backups that a restore reads."""
        return [self.number] if self.later_number is None else [self.number, self.later_number]


def find_restore_point(
    numbers: Sequence[int], read: Callable[[int], Manifest], scope: Scope, at_ns: int
) -> RestorePoint | None:
    """Return the complete backups just before and after ``at_ns``, for a point-in-time restore.

    Only backups that include ``scope``, the data to restore, are considered. Returns None if no backup precedes
    ``at_ns``. Shards that UNDROP has moved are listed where they were at ``at_ns``.
    """
    later, later_number = None, None
    for number in sorted(numbers, reverse=True):
        manifest = read(number)
        if not covers(manifest.scope, scope) or not all(shard.whole for shard in manifest.shards):
            continue
        if _newest_ns(manifest) <= at_ns:
            if later is not None and later.past.undrops:
                manifest, later = advanced(manifest, later, at_ns), rewound(later, at_ns)
            return RestorePoint(number, manifest, later, later_number)
        # A backup that was running at the target time may have copied a shard before its last write.
        if later is None or manifest.taken_ns >= at_ns:
            later, later_number = manifest, number
    return None


def parts_at(
    moment: RestorePoint,
    scope: Scope,
    at_ns: int | None,
    has_later_rows: Callable[[ShardRecord], bool] = lambda _: True,
) -> list[ShardPart]:
    """Return the shards to restore from the backups before and after ``at_ns``, each with a filter for its rows.

    If ``at_ns`` is None, the whole earlier backup is restored. Raises NotFound if the earlier backup does not contain
    ``scope``, the database, retention policy or shard to restore. ``has_later_rows`` tells whether a downsampled shard
    was written after ``at_ns``.
    """
    earlier = chosen_shards(moment.earlier, scope)
    if at_ns is None:
        return [ShardPart(record) for record in earlier]
    dropped = _dropped_until(moment, at_ns)
    known = {record.id: record for record in earlier if record.id not in dropped}
    later, changes = later_shards(moment, scope, at_ns), changes_between(moment)
    omitted = _other_resolution(known, later, has_later_rows)
    unchanged = {number for number in later.keys() & known.keys() if known[number].files == later[number].files}
    removals = removals_between(moment)

    def deletes_in(records: Iterable[ShardRecord]) -> tuple[Tombstone, ...]:
        found: list[Tombstone] = []
        for one in records:
            found += _tombstones_until(later.get(one.id), at_ns)
            found += [removal.tombstone for removal in removals.get(one.id, ()) if removal.tombstone.version <= at_ns]
        return tuple(found)

    parts = []
    for record in known.values():
        applied = tuple(one for one in changes.get(record.database, ()) if one.entry.version <= at_ns)
        deleted = deletes_in([record, *successors(later.get(record.id, record), record.end_ns, later.values())])
        is_rewritten = record.id not in unchanged or any(
            one.version == change.entry.version for change in applied for one in deleted
        )
        parts.append(ShardPart(record, at_ns, deleted, applied if is_rewritten else ()))
    for record in later.values():
        if record.id not in unchanged:
            may_end_later = (
                not record.downsampled_ns
                and record.end_ns > at_ns - MAX_HANDOVER_NS
                and record.end_ns < (known[record.id].end_ns if record.id in known else MAX_TIME_NS)
            )
            deleted = deletes_in(successors(record, MAX_TIME_NS, later.values())) if may_end_later else ()
            undone = tuple(one for one in changes.get(record.database, ()) if one.entry.version > at_ns)
            older = [
                *_tombstones_until(known.get(record.id), at_ns),
                *(one.tombstone for one in removals.get(record.id, ())),
            ]
            parts.append(ShardPart(_undeleted(record, at_ns, undone, older), at_ns, deleted, (), undone, may_end_later))
    return [part for part in parts if part.record.id not in omitted]


def successors(record: ShardRecord, end_ns: int, shards: Iterable[ShardRecord]) -> list[ShardRecord]:
    """Return the shards of the same retention policy that start between a shard's end and ``end_ns``."""
    if record.end_ns >= end_ns:
        return []
    place = record.database, record.policy
    return [one for one in shards if (one.database, one.policy) == place and record.end_ns <= one.start_ns < end_ns]


def _undeleted(record: ShardRecord, at_ns: int, undone: Sequence[Change], known: Sequence[Tombstone]) -> ShardRecord:
    """Return a shard without the deletes after ``at_ns``, and with the ``known`` tombstones that they superseded."""
    changes = {one.entry.version for one in undone}
    tombstones = decode_tombstones(bytes(record.tombstones))
    # The rows of a dropped measurement stay hidden, because its fields may have other types by now.
    kept = [one for one in tombstones if one.version <= at_ns or one.version in changes or is_drop(one)]
    ignored = by_measurement(set(tombstones).difference(kept))
    if not ignored:
        return record
    kept += [one for one in known if one.version <= at_ns and ignored.get(one.measurement, NO_TOMBSTONES).hides(one)]
    return with_tombstones(record, kept)


def with_tombstones(record: ShardRecord, tombstones: Sequence[Tombstone]) -> ShardRecord:
    """Return a shard with other tombstones, to which its recorded digests do not apply."""
    return replace(record, tombstones=msgspec.Raw(encode_tombstones(tombstones)), digests=None)


def removals_between(moment: RestorePoint) -> dict[int, list[Removal]]:
    """Return the recorded deletes between the two backups, by shard ID."""
    found: dict[int, list[Removal]] = {}
    for entry in [] if moment.later is None else moment.later.past.deletes:
        if entry.version > moment.earlier.taken_ns and discard_of(entry) is None:
            for tombstone in decode_tombstones(entry.tombstone.encode()):
                found.setdefault(entry.shard, []).append(Removal(tombstone, entry.written, entry.values))
    return found


def discards_between(moment: RestorePoint) -> dict[int, list[Discard]]:
    """Return the summaries of the values that were overwritten or deleted between the two backups, by shard ID."""
    found: dict[int, list[Discard]] = {}
    for entry in [] if moment.later is None else moment.later.past.deletes:
        if entry.version > moment.earlier.taken_ns and (discard := discard_of(entry)) is not None:
            found.setdefault(entry.shard, []).append(discard)
    return found


def _other_resolution(
    known: dict[int, ShardRecord], later: dict[int, ShardRecord], has_later_rows: Callable[[ShardRecord], bool]
) -> set[int]:
    """Return the IDs of the shards to omit, because summaries cannot be combined with other data in their range."""
    shards = {**known, **later}
    groups: dict[tuple[str, str, int, bool], list[ShardRecord]] = {}
    for one in shards.values():
        if one.downsampled_ns:
            groups.setdefault((one.database, one.policy, one.start_ns, one.id in known), []).append(one)
    omitted: set[int] = set()
    for (*_, is_known), group in groups.items():
        own = {one.id for one in group}
        others = {one.id for one in shards.values() if replaces(one, group[0])} - own - omitted
        # Summaries have higher shard IDs than their raw points, and as many shards.
        has_raw = sum(number < min(own) for number in others & later.keys()) >= len(own)
        if is_known:
            is_used = not has_raw or own <= later.keys()
        else:
            is_used = own.isdisjoint(omitted) and not has_raw and not any(map(has_later_rows, group))
        omitted |= others if is_used else own
    return omitted


def changes_between(moment: RestorePoint) -> dict[str, list[Change]]:
    """Return the schema changes between the two backups by database, oldest first."""
    entries = set() if moment.later is None else set(moment.later.past.schema_changes)
    found: dict[str, list[Change]] = {}
    for entry in sorted(entries - set(moment.earlier.past.schema_changes), key=lambda one: one.version):
        found.setdefault(entry.database, []).append(Change(entry))
    return found


def later_shards(moment: RestorePoint, scope: Scope, at_ns: int) -> dict[int, ShardRecord]:
    """Return the later backup's shards by ID, including the retired shards that may have been live at ``at_ns``."""
    if moment.later is None:
        return {}
    policies = {(database.name, policy.name) for database in databases_at(moment) for policy in database.policies}
    retired = [one for one in moment.later.past.retired if (one.shard.database, one.shard.policy) in policies]
    shards = [*moment.later.shards, *(one.shard for one in retired if (one.dropped_ns or 0) > at_ns)]
    shards += [
        one.shard for one in retired if one.dropped_ns is None and any(replaces(live, one.shard) for live in shards)
    ]
    return {one.id: one for one in shards if covers(scope, _scope_of(one))}


def _dropped_until(moment: RestorePoint, at_ns: int) -> set[int]:
    retired = [] if moment.later is None else moment.later.past.retired
    return {one.shard.id for one in retired if one.dropped_ns is not None and one.dropped_ns <= at_ns}


def replaces(later: ShardRecord, earlier: ShardRecord) -> bool:
    """Return True if two different shards overlap in time and at least one of them is downsampled."""
    overlap = later.start_ns < earlier.end_ns and earlier.start_ns < later.end_ns
    is_same_policy = (later.database, later.policy) == (earlier.database, earlier.policy)
    return overlap and is_same_policy and bool(later.downsampled_ns or earlier.downsampled_ns)


def databases_at(moment: RestorePoint) -> list[DatabaseEntry]:
    """Return the database definitions for a point-in-time restore.

    They are the databases in the backup before the target time, plus the databases, options, retention policies and
    fields that only the following backup has.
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
    policies += [replace(other, default=False) for other in others.values()]
    options = (later.options or NO_OPTIONS).updated(database.options or NO_OPTIONS)
    return replace(database, policies=policies, options=options or msgspec.UNSET)


def changed_options(moment: RestorePoint) -> set[str]:
    """Return the databases whose options differ between the two backups, which do not record the time of a change."""
    later = {} if moment.later is None else {one.name: one.options for one in moment.later.databases}
    return {one.name for one in moment.earlier.databases if later.get(one.name, one.options) != one.options}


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
        *(one.version for one in manifest.past.schema_changes),
        *(one.at_ns for one in manifest.past.undrops),
        *(one.dropped_ns or 0 for one in manifest.past.retired),
        *(file.modified_ns for shard in manifest.shards for file in shard.files),
        *(one.version for shard in manifest.shards for one in decode_tombstones(bytes(shard.tombstones))),
        0,
    )


def _scope_of(record: ShardRecord) -> Scope:
    return Scope(record.database, record.policy, record.id)


def covers(whole: Scope, part: Scope) -> bool:
    """Return True if ``whole`` includes all of ``part``."""
    return (
        whole.database in ("", part.database)
        and whole.retention in ("", part.retention)
        and whole.shard in (0, part.shard)
    )
