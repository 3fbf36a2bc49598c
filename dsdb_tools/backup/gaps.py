"""Finds the values that a point-in-time restore may lack, because they were removed before the later backup."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from dsdb_tools.backup.concurrent_changes import is_drop, spans_shard
from dsdb_tools.backup.directory import manifest_name
from dsdb_tools.backup.point_in_time import changes_between, later_shards, replaces
from dsdb_tools.backup.shard import open_stored
from dsdbd.coordinator.backup.manifest import grid_digests
from dsdbd.influxql import ast
from dsdbd.limits import MAX_FINISHED_SCHEMA_CHANGES
from dsdbd.model.timestamps import format_rfc3339nano
from dsdbd.storage.blocks.tombstone import decode_tombstones

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from dsdb_tools.backup.files.backup_files import BackupFiles
    from dsdb_tools.backup.point_in_time import RestorePoint, ShardPart
    from dsdbd.coordinator.backup.manifest import Scope, ShardRecord


class Gap(NamedTuple):
    """A description of missing values. A rewrite or a drop fails the restore, and a partial delete only warns."""

    message: str
    is_error: bool = True

    @property
    def warning(self) -> str:
        """The line to print before anything is restored."""
        return f"warning: the backups may lack data of {self.message}"


class Gaps:
    """Compares the backups before and after ``at_ns``. Methods raise the errors of reading a backup."""

    def __init__(self, files: BackupFiles, moment: RestorePoint, scope: Scope, at_ns: int) -> None:
        self._files = files
        self._moment = moment
        self._at_ns = at_ns
        self._changes = changes_between(moment)
        self._later = later_shards(moment, scope, at_ns)
        self._since = f"written after {manifest_name(moment.number)} ({format_rfc3339nano(moment.earlier.taken_ns)})"

    def has_later_rows(self, record: ShardRecord) -> bool:
        """Return True if a shard has rows that were written after the target time, apart from schema changes."""
        changes = self._changes.get(record.database, ())
        undone = {one.entry.version for one in changes if one.entry.newest_copied <= self._at_ns}
        with open_stored(self._files, record) as replica:
            return any(
                not undone.issuperset(points.versions[points.versions > self._at_ns].tolist())
                for name in replica.digests()
                for points in replica.export(name)
                if points.versions is not None
            )

    def find(self, parts: Sequence[ShardPart]) -> list[Gap]:
        """Return what a restore of ``parts`` may lack."""
        if self._moment.later is None:
            return []
        earlier = {one.id: one for one in self._moment.earlier.shards}
        restored = {part.record.id: part.record for part in parts}
        found = [gap for name in sorted({one.database for one in restored.values()}) for gap in self._altered(name)]
        for number, record in restored.items():
            if number not in self._later:
                found += self._vanished(record)
                continue
            found += self._deleted(self._later[number])
            if number in earlier:
                found += self._removed_rows(earlier[number], self._later[number])
        for record in self._later.values():
            if record.id not in restored and not any(replaces(record, one) for one in restored.values()):
                found.append(self._downsampled(record))
        return list(dict.fromkeys(found))

    def _altered(self, database: str) -> Iterator[Gap]:
        changes = self._changes.get(database, ())
        if len(changes) >= MAX_FINISHED_SCHEMA_CHANGES:
            yield Gap(f"{database}: points {self._since}, because there are too many schema changes to undo")
        # An earlier change may have given the dropped field, or its series, another name than the earlier backup has.
        rewritten = {one.edit.target for one in changes if one.entry.version <= self._at_ns}
        for change in changes:
            entry, source = change.entry, change.edit.source
            if entry.version <= self._at_ns:
                continue
            if entry.newest_copied > self._at_ns:
                yield Gap(
                    f'{database}: points of "{source}" {self._since}, because {entry.statement} rewrote them together '
                    f"with later points; to get both, restore with -at {format_rfc3339nano(entry.version - 1)}"
                )
            if source in rewritten:
                rewritten.add(change.edit.target)
            if isinstance(change.statement, ast.DropField):
                values = f'{database}: values of the dropped field "{change.statement.field}" of "{source}"'
                if source in rewritten:
                    yield Gap(f"{values}; they are only in backups up to {manifest_name(self._moment.number)}")
                elif entry.newest_dropped > self._moment.earlier.taken_ns:
                    yield Gap(f"{values} {self._since}")

    def _vanished(self, record: ShardRecord) -> Iterator[Gap]:
        """Report a shard that only the earlier backup has, unless it has expired or could not receive writes."""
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
        elif not has_expired and not record.downsampled_ns:
            yield Gap(f"{_place(record)}: points {self._since} to shards that were dropped before the next backup")

    def _downsampled(self, record: ShardRecord) -> Gap:
        return Gap(
            f"{_place(record)}: points from {format_rfc3339nano(record.start_ns)} to "
            f"{format_rfc3339nano(record.end_ns)} {self._since}, because downsampling changed that range; to get it as "
            f"it is in the next backup, restore with -number {self._moment.later_number}"
        )

    def _deleted(self, record: ShardRecord) -> Iterator[Gap]:
        recorded = {one.entry.version for one in self._changes.get(record.database, ())}
        for one in decode_tombstones(bytes(record.tombstones)):
            if one.version > self._at_ns and one.version not in recorded:
                is_error = is_drop(one) or spans_shard(one, record)
                yield Gap(
                    f'{_place(record)}: points of "{one.measurement}" {self._since} and '
                    f"{'dropped or rewritten' if is_error else 'deleted'} before the next backup",
                    is_error,
                )

    def _removed_rows(self, earlier: ShardRecord, later: ShardRecord) -> Iterator[Gap]:
        """Report the measurements that have lost rows without a record, because the tombstones have expired."""
        if earlier.files == later.files or (earlier.digests is not None and earlier.digests == later.digests):
            return
        altered = {one.edit.source for one in self._changes.get(later.database, ())}
        with open_stored(self._files, earlier) as old, open_stored(self._files, later) as new:
            remaining = grid_digests(new.digests())
            for name, digest in grid_digests(old.digests()).items():
                is_changed = name not in altered and digest != remaining.get(name)
                if is_changed and any(new.missing(points) is not None for points in old.export(name)):
                    yield Gap(
                        f'{_place(later)}: points of "{name}" {self._since}, because values were removed or rewritten '
                        "at an unknown time before the next backup; older values are restored even if they were "
                        "removed before the requested time",
                        name not in remaining,
                    )


def _place(record: ShardRecord) -> str:
    return f"{record.database}.{record.policy}"
