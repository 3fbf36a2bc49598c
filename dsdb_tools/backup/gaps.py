"""Finds the values that a point-in-time restore may lack, because neither of its two backups has them."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

import numpy as np

from dsdb_tools.backup.concurrent_changes import is_drop, spans_shard
from dsdb_tools.backup.directory import manifest_name
from dsdb_tools.backup.overwrites import later_writes, not_in_files
from dsdb_tools.backup.point_in_time import (
    MAX_HANDOVER_NS,
    ShardPart,
    changes_between,
    covers,
    discards_between,
    later_shards,
    removals_between,
    replaces,
    successors,
    with_tombstones,
)
from dsdb_tools.backup.shard import open_shard, open_stored, paths_of
from dsdb_tools.backup.undrops import next_moves
from dsdbd.coordinator.backup.discard_entries import UNKNOWN, dropped_place
from dsdbd.coordinator.backup.manifest import Scope, grid_digests
from dsdbd.influxql import ast
from dsdbd.limits import MAX_FINISHED_SCHEMA_CHANGES
from dsdbd.meta.refusals import named_shards
from dsdbd.model.summary_fields import may_have_summaries
from dsdbd.model.timestamps import format_rfc3339nano
from dsdbd.storage.blocks.tombstone import decode_tombstones
from dsdbd.storage.shard.delete_log import Removal, read_removal

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from dsdb_tools.backup.files.backup_files import BackupFiles
    from dsdb_tools.backup.point_in_time import RestorePoint
    from dsdbd.coordinator.backup.manifest import ShardRecord
    from dsdbd.storage.shard.discards import Discard

GAP_ADVICE = (
    "To get a state that a backup has recorded, choose it with -list and restore it with -number, under a new name "
    "with -newdb."
)
_UNRECORDED_RELEASES = ("0.1.", "0.2.", "0.3.", "0.4.")
"""The releases that did not record overwrites."""


def gap_warning(gap: str) -> str:
    """Return the line that reports a result of ``Gaps.find`` before anything is restored."""
    return f"warning: the backups may lack data of {gap}"


def salvaged(parts: Sequence[ShardPart], gaps: Sequence[str]) -> list[ShardPart]:
    """Fall back on the earlier backup's rows in retention policies with gaps, where their renamed copies may be gone.

    Elsewhere, only the copies are used, because they also reflect the deletes of which no record remains.
    """
    return [
        part.with_originals()
        if any(gap.startswith((f"{_place(part.record)}:", f"{part.record.database}:")) for gap in gaps)
        else part
        for part in parts
    ]


def replica_warnings(parts: Sequence[ShardPart]) -> Iterator[str]:
    """Yield a line for each retention policy with shards that were copied from a possibly incomplete replica."""
    shards: dict[str, set[int]] = {}
    for part in parts:
        if not part.record.clean:
            shards.setdefault(_place(part.record), set()).add(part.record.id)
    for place, ids in shards.items():
        yield (
            f"warning: the backup may lack points of {place}, because {named_shards(sorted(ids))} had a corrupt file, "
            "a lost disk or no reachable majority of owners when it was taken; another backup may have those points "
            "(see -list and -number)"
        )


class Gaps:
    """Compares the backups before and after ``at_ns``. Methods raise the errors of reading a backup."""

    def __init__(self, files: BackupFiles, moment: RestorePoint, scope: Scope, at_ns: int) -> None:
        self._files = files
        self._moment = moment
        self._scope = scope
        self._at_ns = at_ns
        self._changes = changes_between(moment)
        self._later = later_shards(moment, scope, at_ns)
        self._removals = removals_between(moment)
        self._discards = discards_between(moment)
        self._earlier = {one.id: one for one in moment.earlier.shards}
        self.doubts: list[str] = []
        """The warnings of ``find`` about values that may be missing, although nothing suggests so."""
        self._since = f"written after {manifest_name(moment.number)} ({format_rfc3339nano(moment.earlier.taken_ns)})"

    def has_later_rows(self, record: ShardRecord) -> bool:
        """Return True if a new downsampled shard may have been created after the target time.

        Downsampling gives all rows of a shard one version. If that lies between the earlier backup and the target time,
        later raw rows are ordinary writes, which the restore omits.
        """
        changes = self._changes.get(record.database, ())
        undone = {
            one.entry.version
            for one in changes
            if max(one.entry.newest_copied, one.entry.newest_summary) <= self._at_ns
        }
        rewritten = [one.entry.version for one in changes]
        has_later = has_earlier = False
        with open_stored(self._files, record) as replica:
            for points in (points for name in replica.digests() for points in replica.export(name)):
                assert points.versions is not None
                is_later = (points.versions > self._at_ns) & ~np.isin(points.versions, list(undone))
                later = points.select(np.flatnonzero(is_later))
                if np.isin(points.versions[is_later], rewritten).any() or (
                    len(later) and may_have_summaries(later.fields)
                ):
                    return True
                has_later |= bool(len(later))
                has_earlier |= bool((points.versions[~is_later] > self._moment.earlier.taken_ns).any())
        return has_later and not has_earlier

    def find(self, parts: Sequence[ShardPart], *, is_current: bool = False) -> list[str]:
        """Return what a restore of ``parts`` may lack. ``is_current`` means that nothing follows the last backup."""
        found = [] if is_current else list(self._after_last_backup())
        if self._at_ns:
            found += dict.fromkeys(
                f"{_place(one.record)}: points that only another replica of shard {one.record.id} had, because the "
                "copied one had a corrupt file or a lost disk, or most owners were unreachable"
                for one in parts
                if not one.record.clean
            )
        if self._moment.later is None:
            return found
        earlier = self._earlier
        restored = {part.record.id: part.record for part in parts}
        summarized = {one.database for one in restored.values() if one.downsampled_ns and one.id not in earlier}
        found += self._undropped()
        found += self._short_lived()
        for name in sorted({one.database for one in restored.values()}):
            found += self._altered(name, has_new_summaries=name in summarized)
        for number, record in restored.items():
            if number not in self._later:
                found += self._vanished(record)
                continue
            found += self._deleted(self._later[number], record)
            found += self._forgotten_deletes(self._later[number])
            found += self._overwritten(record)
            if number in earlier:
                found += self._removed_rows(earlier[number], self._later[number])
                found += self._dropped_successors(earlier[number], self._later[number])
        for record in self._later.values():
            if record.id not in restored and not any(replaces(record, one) for one in restored.values()):
                found.append(self._downsampled(record))
        return list(dict.fromkeys(found))

    def _after_last_backup(self) -> Iterator[str]:
        taken_ns = self._moment.last.taken_ns
        if taken_ns < self._at_ns:
            yield (
                f"{self._scope.database or 'any database'}: changes after {format_rfc3339nano(taken_ns)}, when the "
                "last backup started; if the source cluster still runs, take another backup and repeat the restore, "
                "and otherwise omit -at"
            )

    def _short_lived(self) -> Iterator[str]:
        """Report the shards that were created after the earlier backup and dropped after the target time."""
        for entry in self._moment.last.past.deletes:
            if entry.version > self._at_ns and (place := dropped_place(entry)):
                database, policy = place
                if covers(self._scope, Scope(database, policy, entry.shard)):
                    yield self._dropped(f"{database}.{policy}")

    def _dropped(self, place: str) -> str:
        return f"{place}: points {self._since} to shards that were dropped before the next backup"

    def _dropped_successors(self, earlier: ShardRecord, later: ShardRecord) -> Iterator[str]:
        """Report a group that ended early, if the earlier backup has rows whose new shard was dropped in time."""
        assert self._moment.later is not None
        if later.end_ns < earlier.end_ns:
            dropped = [one.shard for one in self._moment.later.past.retired if one.shard.id not in self._later]
            if not successors(later, earlier.end_ns, self._later.values()) or successors(
                later, earlier.end_ns, dropped
            ):
                yield (
                    f"{_place(later)}: changes to the points from {format_rfc3339nano(later.end_ns)} on, because they "
                    "moved to new shards that the next backup lacks"
                )

    def _overwritten(self, record: ShardRecord) -> Iterator[str]:
        """Report the values that later writes have replaced, unless the later backup's files still have them."""
        changes = self._changes.get(record.database, ())
        # The copies of a rename replace only rows that the same statement deletes.
        renames = {one.entry.version for one in changes if not one.entry.is_merge}
        discards = [one for one in self._discards.get(record.id, ()) if not one.is_delete]
        needed = [
            one
            for one in discards
            if one != UNKNOWN
            and one.until > self._at_ns
            and not (one.since == one.until and one.until in renames)
            and self._has_new_values(record, [(one.first, one.last)])
        ]
        lost = [one for one in needed if not one.count]
        if not lost and needed:
            with open_stored(self._files, record) as replica:
                lost = not_in_files(replica, needed)
        if lost:
            times = min(one.since for one in lost), max(one.until for one in lost)
            yield (
                f"{_place(record)}: values of {_names(lost)} {self._since} and overwritten between "
                f"{' and '.join(map(format_rfc3339nano, times))}"
            )
        versions = self._moment.earlier.version, self._moment.last.version
        if UNKNOWN in discards or any(one.startswith(_UNRECORDED_RELEASES) for one in versions):
            yield from self._maybe_overwritten(record, [one.entry.version for one in changes])

    def _maybe_overwritten(self, record: ShardRecord, changes: Sequence[int]) -> Iterator[str]:
        """Judge a shard without records of overwrites by the timestamps of its later writes."""
        earlier = self._earlier.get(record.id)
        if earlier is not None and earlier.files == record.files:
            return
        reason = "the shard's owners did not report overwrites, as versions before 0.5.0 do not"
        with contextlib.ExitStack() as stack:
            replicas = [stack.enter_context(open_stored(self._files, one)) for one in (earlier, record) if one]
            for name, goes_back in later_writes(replicas, self._at_ns, changes):
                if goes_back:
                    yield f'{_place(record)}: values of "{name}" {self._since} and overwritten afterwards; {reason}'
                elif (doubt := f"{_place(record)} if its newest points were overwritten; {reason}") not in self.doubts:
                    self.doubts.append(doubt)

    def _forgotten_deletes(self, record: ShardRecord) -> Iterator[str]:
        """Report the deletes of which neither a tombstone nor a detailed record remains."""
        changes = self._changes.get(record.database, ())
        removals = self._removals.get(record.id, ())
        known = {one.version for one in decode_tombstones(bytes(record.tombstones))}
        known -= {one.tombstone.version for one in removals}
        known |= {one.tombstone.version for one in removals if one.written}
        known |= {one.entry.version for one in changes}
        for one in self._discards.get(record.id, ()):
            if not one.is_delete or sum(one.since <= version <= one.until for version in known) >= one.count:
                continue
            if one.until > self._at_ns and self._has_new_values(record, [(one.first, one.last)]):
                yield f"{_place(record)}: points of {_names([one])} {self._since} and deleted before the next backup"
            # ``_removed_rows`` finds the points that reappear only under the same name in the same shard.
            elif one.since <= self._at_ns and (changes or self._may_be_successor(record)):
                yield (
                    f"{_place(record)}: a delete in {_names([one])} at {format_rfc3339nano(one.since)}, whose points "
                    "may reappear"
                )

    def _may_be_successor(self, record: ShardRecord) -> bool:
        is_recent = abs(record.start_ns - self._at_ns) < MAX_HANDOVER_NS
        return record.id not in self._earlier and (is_recent or self._has_earlier_rows(record))

    def _has_earlier_rows(self, record: ShardRecord) -> bool:
        """Return True if the earlier backup has the older rows of a shard, possibly in a group that has since ended."""
        return record.id in self._earlier or any(
            successors(self._later[number], one.end_ns, [record])
            for number, one in self._earlier.items()
            if number in self._later
        )

    def _undropped(self) -> Iterator[str]:
        """Report the shards that were live at the target time, and that UNDROP has moved out of the later backup."""
        later = self._moment.later
        assert later is not None
        if any(not one.shards and one.at_ns > self._moment.earlier.taken_ns for one in later.past.undrops):
            yield "any database: points that UNDROP moved, because there are too many UNDROP statements to trace"
        for number, move in next_moves(later, self._at_ns).items():
            was_live = move.live_from_ns <= self._at_ns < (move.live_until_ns or 0)
            if was_live and number not in self._later and covers(self._scope, Scope(*move.source, number)):
                yield (
                    f"{'.'.join(move.source)}: points {self._since} to shards that UNDROP moved to "
                    f"{'.'.join(move.target)} at {format_rfc3339nano(move.at_ns)}"
                )

    def _altered(self, database: str, *, has_new_summaries: bool) -> Iterator[str]:
        changes = self._changes.get(database, ())
        if len(changes) >= MAX_FINISHED_SCHEMA_CHANGES:
            yield (f"{database}: points {self._since}, because there are too many schema changes to undo")
        # An earlier change may have given the dropped field, or its series, another name than the earlier backup has.
        rewritten = {one.edit.target for one in changes if one.entry.version <= self._at_ns}
        for change in changes:
            entry, source = change.entry, change.edit.source
            if entry.version <= self._at_ns:
                continue
            if entry.newest_copied > self._at_ns:
                yield (
                    f'{database}: points of "{source}" {self._since}, because {entry.statement} rewrote them together '
                    "with later points; to get both, and all other changes up to then, restore with "
                    f"-at {format_rfc3339nano(self._next_separable_ns(database))}"
                )
            if change.is_irreversible(changes):
                yield (
                    f"{database}: points {self._since} under either name in {entry.statement}, because a "
                    "later schema change rewrote the merged points; to get them merged, and all other changes up to "
                    f"then, restore with -at {format_rfc3339nano(self._next_separable_ns(database))}"
                )
            if source in rewritten:
                rewritten.add(change.edit.target)
            if isinstance(change.statement, ast.DropField):
                values = f'{database}: values of the dropped field "{change.statement.field}" of "{source}"'
                if source in rewritten:
                    yield (f"{values}; they are only in backups up to {manifest_name(self._moment.number)}")
                elif (
                    max(entry.newest_dropped, entry.newest_summary if has_new_summaries else 0)
                    > self._moment.earlier.taken_ns
                ):
                    yield (f"{values} {self._since}")

    def _next_separable_ns(self, database: str) -> int:
        """Return the first time from the target time on at which all later schema changes can be undone."""
        at_ns = self._at_ns
        for change in self._changes[database]:
            if change.entry.version > at_ns:
                is_irreversible = change.is_irreversible(self._changes[database])
                at_ns = max(at_ns, change.entry.version if is_irreversible else change.entry.newest_copied)
        return at_ns

    def _vanished(self, record: ShardRecord) -> Iterator[str]:
        """Report a shard that only the earlier backup has, unless it has expired."""
        later = self._moment.later
        assert later is not None
        has_expired = any(
            policy.name == record.policy and 0 < policy.duration_ns <= later.taken_ns - record.end_ns
            for database in self._moment.earlier.databases
            if database.name == record.database
            for policy in database.policies
        )
        if any(replaces(one, record) for one in self._later.values()):
            yield self._downsampled(record)
        elif not has_expired:
            yield self._dropped(_place(record))

    def _downsampled(self, record: ShardRecord) -> str:
        return (
            f"{_place(record)}: points from {format_rfc3339nano(record.start_ns)} to "
            f"{format_rfc3339nano(record.end_ns)} {self._since}, because downsampling changed that range; to get it as "
            f"it is in the next backup, restore with -number {self._moment.later_number}"
        )

    def _deleted(self, record: ShardRecord, restored: ShardRecord) -> Iterator[str]:
        """Report the later deletes, unless their records prove that the backups have everything that they removed."""
        changes = {one.entry.version for one in self._changes.get(record.database, ())}
        removals = [one for one in self._removals.get(record.id, ()) if one.tombstone.version > self._at_ns]
        recorded = {one.tombstone for one in removals}
        lost = [
            one
            for one in decode_tombstones(bytes(record.tombstones))
            if one.version > self._at_ns and one.version not in changes and one not in recorded
        ]
        lost += [one.tombstone for one in self._discarded(restored, removals)]
        for one in lost:
            verb = "dropped or rewritten" if is_drop(one) or spans_shard(one, record) else "deleted"
            yield f'{_place(record)}: points of "{one.measurement}" {self._since} and {verb} before the next backup'

    def _discarded(self, restored: ShardRecord, removals: Sequence[Removal]) -> Iterator[Removal]:
        """Yield the removals with values that may be in neither the earlier backup nor the files of ``restored``."""
        needed = [one for one in removals if self._has_new_values(restored, one.written)]
        yield from (one for one in needed if one.values is None)
        if not (counted := [one for one in needed if one.values is not None]):
            return
        kept = decode_tombstones(bytes(restored.tombstones))
        with self._files.near(paths_of(restored)) as near:
            for removal in counted:
                before = [one.tombstone for one in removals if one.tombstone.version < removal.tombstone.version]
                with open_shard(near, with_tombstones(restored, [*kept, *before])) as replica:
                    if read_removal(replica.shard.state, removal.tombstone) != removal:
                        yield removal

    def _has_new_values(self, record: ShardRecord, written: Sequence[tuple[int, int]]) -> bool:
        """Return True if ranges of versions may include values that are needed and not in the earlier backup."""
        # UNDROP and restores bring older versions into new shards.
        taken_ns = self._moment.earlier.taken_ns if self._has_earlier_rows(record) else 0
        needed = [(taken_ns, self._at_ns)]
        is_needed = False
        for entry in (one.entry for one in self._changes.get(record.database, ())):
            # The copies of a schema change stand for their originals, which may be the copies of an earlier change.
            is_needed |= entry.version <= self._at_ns or max(entry.newest_copied, entry.newest_summary) > taken_ns
            if is_needed:
                needed.append((entry.version, entry.version))
        return any(low <= last and first <= high for low, high in written for first, last in needed)

    def _removed_rows(self, earlier: ShardRecord, later: ShardRecord) -> Iterator[str]:
        """Report the measurements that have lost rows without a record, because the tombstones have expired."""
        if earlier.files == later.files or (earlier.digests is not None and earlier.digests == later.digests):
            return
        altered = {one.edit.source for one in self._changes.get(later.database, ())}
        recorded = ShardPart(earlier, deleted=tuple(one.tombstone for one in self._removals.get(later.id, ())))
        with open_stored(self._files, earlier) as old, open_stored(self._files, later) as new:
            remaining = grid_digests(new.digests())
            for name, digest in grid_digests(old.digests()).items():
                is_changed = name not in altered and digest != remaining.get(name)
                if is_changed and any(new.missing(recorded.chosen(points)) is not None for points in old.export(name)):
                    yield (
                        f'{_place(later)}: points of "{name}" {self._since}, because values were removed or rewritten '
                        "at an unknown time before the next backup; older values are restored even if they were "
                        "removed before the requested time"
                    )


def _names(discards: Sequence[Discard]) -> str:
    names = sorted({name for one in discards for name in one.measurements if name})
    return ", ".join(f'"{name}"' for name in names[:3]) + (", …" if len(names) > 2 else "") or "any measurement"


def _place(record: ShardRecord) -> str:
    return f"{record.database}.{record.policy}"
