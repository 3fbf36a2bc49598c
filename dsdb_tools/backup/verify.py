"""`dsdb restore -list` and `-verify`: list the backups of a directory and check their files, without a cluster."""

from __future__ import annotations

import contextlib
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from dsdb_cli.errors import ShellError
from dsdb_cli.importing.influxdb_files.directories import find_files
from dsdb_cli.importing.node_directories import is_node_directory
from dsdb_tools.backup.directory import BackupDirectory, manifest_name
from dsdb_tools.backup.files.destination import open_destination
from dsdb_tools.backup.gaps import GAP_ADVICE, Gaps, gap_warning, replica_warnings
from dsdb_tools.backup.point_in_time import RestorePoint, find_restore_point, parts_at
from dsdb_tools.backup.shard import open_shard, paths_of
from dsdbd.coordinator.backup.manifest import Scope, differing, grid_digests
from dsdbd.errors import CorruptData, NotFound
from dsdbd.meta.refusals import named_shards
from dsdbd.text.bucket_address import is_bucket
from dsdbd.text.counts import quantity
from dsdbd.text.import_command import import_command

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from dsdb_tools.backup.flags import RestoreOptions
    from dsdbd.coordinator.backup.manifest import Digests, Manifest, ShardRecord
    from dsdbd.storage.shard.replica import Replica


@contextlib.contextmanager
def open_backup(
    directory: BackupDirectory, options: RestoreOptions, report: Callable[[str], None]
) -> Iterator[RestorePoint]:
    """Select a backup, and protect it from removal for the duration of the ``with`` block.

    Raises NotFound, CorruptData or ShellError if the backup cannot be opened.
    """
    moment = choose_backup(directory, options, report)
    with directory.protect(moment.numbers) as problem:
        if problem:
            report(
                f"warning: cannot protect this backup from being removed by retention: {problem}. Pause backups "
                f"to {directory.files.place} until this command has finished"
            )
        _require_backups(directory, moment)
        try:
            yield moment
        except (OSError, CorruptData):
            _require_backups(directory, moment)
            raise


def _require_backups(directory: BackupDirectory, moment: RestorePoint) -> None:
    """Raise NotFound if a backup that was selected for the restore has since been removed."""
    if removed := set(moment.numbers) - set(directory.numbers()):
        raise NotFound(
            f"{directory.shown(min(removed))} was removed while it was being read, probably by the retention of a "
            "concurrent backup; pause backups to this destination, and choose a remaining backup with -list and "
            "-number"
        )


def choose_backup(directory: BackupDirectory, options: RestoreOptions, report: Callable[[str], None]) -> RestorePoint:
    """Select the backup given by ``-number``, the two backups around ``-at``, or the newest backup.

    The selection is passed to ``report``. Raises NotFound, CorruptData or ShellError.
    """
    if options.at_ns is not None:
        return _choose_moment(directory, options.scope, options.at_ns, report)
    number = directory.newest() if options.number is None else options.number
    manifest = directory.read(number)
    report(f"Using metastore snapshot: {directory.shown(number)}")
    if options.number is None and manifest.scope != Scope():
        older = next((number for number in reversed(directory.numbers()) if _holds_everything(directory, number)), None)
        hint = (
            ""
            if older is None
            else f"; the newest backup of the whole cluster is {manifest_name(older)} (-number {older})"
        )
        report(f"{manifest_name(number)} is a backup of {scope_text(manifest.scope)} only{hint}")
    return RestorePoint(number, manifest, None)


def _choose_moment(directory: BackupDirectory, scope: Scope, at_ns: int, report: Callable[[str], None]) -> RestorePoint:
    directory.newest()
    found = find_restore_point(directory.numbers(), directory.read, scope, at_ns)
    if found is None:
        raise NotFound(
            f"{directory.files.place} contains no complete backup of {scope_text(scope)} from before "
            f"{_time_text(at_ns)}; -list shows when each backup was taken"
        )
    report(f"Using metastore snapshot: {directory.shown(found.number)}")
    if found.later is None:
        report(f"there is no later backup: data written after {_time_text(found.earlier.taken_ns)} is not restored")
    return found


def open_directory(options: RestoreOptions) -> BackupDirectory:
    """Open the destination to restore from. Raises ShellError if it holds InfluxDB files or a node's data."""
    path = Path(options.destination)
    if not is_bucket(options.destination) and is_node_directory(path):
        raise ShellError(f"{path} is a node's directory, not a backup. To copy its points, run: {import_command(path)}")
    if not is_bucket(options.destination) and path.is_dir() and find_files(path) is not None:
        raise ShellError(
            f"{path} contains InfluxDB 1.x files: 'dsdb import {path}' copies their points into the cluster"
        )
    return BackupDirectory(open_destination(options.destination))


def _holds_everything(directory: BackupDirectory, number: int) -> bool:
    try:
        return directory.read(number).scope == Scope()
    except (CorruptData, NotFound):
        return False


def list_backups(options: RestoreOptions, show: Callable[[str], None]) -> None:
    """Print one line per backup. Raises NotFound if there are no backups, and CorruptData or ShellError."""
    directory = open_directory(options)
    directory.newest()
    for number in directory.numbers():
        # A concurrent `dsdb backup -keep` may remove a backup while the list is printed.
        with contextlib.suppress(NotFound):
            show(f"{manifest_name(number)}  {summary(directory.read(number))}")


def verify_backup(options: RestoreOptions, report: Callable[[str], None]) -> None:
    """Verify a backup's files with the same checks that a restore runs first.

    Raises NotFound, CorruptData or OSError if the backup is missing, corrupt or unreadable, and ShellError if a
    point-in-time restore would be incomplete.
    """
    directory = open_directory(options)
    with open_backup(directory, options, report) as moment:
        gaps = Gaps(directory.files, moment, options.scope, options.at_ns or 0)
        parts = parts_at(moment, options.scope, options.at_ns, gaps.has_later_rows)
        summary = _verify_shards(directory, [part.record for part in parts])
        missing = gaps.find(parts)
    if not missing:
        report(summary)
    for warning in (*replica_warnings(parts), *map(gap_warning, (*missing, *gaps.doubts))):
        report(warning)
    if missing:
        raise ShellError(
            f"the files are intact, but a restore to this time may lack the data that is listed above. {GAP_ADVICE}"
        )


def _verify_shards(directory: BackupDirectory, shards: list[ShardRecord]) -> str:
    """Check the files of the shards, and return a summary. Raises CorruptData."""
    problems: list[str] = []
    for shard in shards:
        with directory.files.near(paths_of(shard)) as near:
            damages = directory.damages(shard, near)
            problems += damages
            if not damages:
                with open_shard(near, shard) as replica:
                    checked_digests(replica, shard)
    if problems:
        raise CorruptData("\n".join(problems))
    files = [file for shard in shards for file in shard.files if file.path]
    left_out = sum(1 for shard in shards for file in shard.files if not file.path)
    rows = sum(file.rows for file in files)
    return (
        f"verified {quantity(len(shards), 'shard')}: {quantity(len(files), 'file')}, "
        f"{quantity(rows, 'row')}, all intact"
        + (f"; this backup omits {quantity(left_out, 'file')} because of -since" if left_out else "")
    )


def checked_digests(replica: Replica, shard: ShardRecord) -> Digests:
    """Return the digests of a shard's points. Raises CorruptData if they differ from the manifest's digests."""
    digests = grid_digests(replica.digests())
    if shard.whole and shard.digests is not None and (differences := differing(shard.digests, digests)):
        raise CorruptData(
            f"the files of shard {shard.id} do not match the digests recorded in the backup: measurement "
            f"{differences[0]} differs"
        )
    return digests


def summary(manifest: Manifest) -> str:
    """Return a one-line summary of a backup: when it was taken, which data it covers, and its size."""
    files = [file for shard in manifest.shards for file in shard.files]
    left_out = sum(1 for file in files if not file.path)
    incomplete = sorted(shard.id for shard in manifest.shards if not shard.clean)
    return (
        f"{_time_text(manifest.taken_ns)}  {scope_text(manifest.scope)}: {quantity(len(manifest.shards), 'shard')}, "
        f"{quantity(len(files), 'file')}, {quantity(sum(file.rows for file in files), 'row')}, "
        f"{sum(file.size_bytes for file in files)} bytes"
        + (f"; {quantity(left_out, 'file')} skipped by -since" if left_out else "")
        + ("; metadata may be stale" if manifest.stale else "")
        + (f"; may lack points of {named_shards(incomplete)}" if incomplete else "")
    )


def scope_text(scope: Scope) -> str:
    """Describe which data a backup covers, such as ``shard 3 of metrics.autogen``."""
    if not scope.database:
        return f"shard {scope.shard}" if scope.shard else "everything"
    name = scope.database + (f".{scope.retention}" if scope.retention else "")
    return f"shard {scope.shard} of {name}" if scope.shard else name


def _time_text(time_ns: int) -> str:
    return f"{datetime.fromtimestamp(time_ns // 10**9, UTC):%Y-%m-%dT%H:%M:%SZ}"
