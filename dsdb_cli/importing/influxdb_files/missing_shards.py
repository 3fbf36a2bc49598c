"""Compares the shards that were found in a directory with the shards that the metadata lists."""

from __future__ import annotations

import itertools
import math
import os
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from dsdb_cli.importing.influxdb_files.metadata import Metadata
from dsdb_cli.importing.influxdb_files.shard_files import Remark, ShardFiles
from dsdb_cli.importing.schema import Policy, ShardGroup
from dsdb_cli.importing.source import InputProblem, Note
from dsdb_cli.output.table import listed

MOUNT_ADVICE = "If a disk is not mounted or the copy is incomplete, correct that and repeat the import"


def missing_shards(path: Path, metadata: Metadata, found: Collection[int], *, is_complete: bool) -> Iterator[Remark]:
    """Yield a note or a problem report for each retention policy that has shards with no files in a backup.

    InfluxDB creates the next shard group in advance, but does not create its files until the first write. The newest
    shards of a retention policy may therefore have no files without being missing.

    Args:
        path: The directory of the backups.
        metadata: The newest metadata in the directory.
        found: The IDs of the shards that have files.
        is_complete: True if manifests list the files, in which case unlisted shards were not backed up.
    """
    for database in metadata.databases:
        for policy in database.policies:
            absent = [number for group in policy.groups for number in group.shard_ids if number not in found]
            if not absent:
                continue
            text = f"the metadata lists {shard_list(absent)} of {database.name}.{policy.name}, but there are no files"
            has_others = any(number in found for group in policy.groups for number in group.shard_ids)
            message: Note | InputProblem = Note(
                f"Not copied: {text} for {'it' if len(absent) == 1 else 'them'} in {path}."
            )
            if has_others and not is_complete and not _are_precreated(policy, found):
                message = InputProblem(
                    str(path), f"{text}. Any points that were written to that time range are missing"
                )
            yield Remark(message, database.name, policy.name)


def missing_directories(
    path: Path, metadata: Metadata, shards: Sequence[ShardFiles], directory_of: Callable[[str, str], Path]
) -> Iterator[Remark]:
    """Yield a problem for the listed shards that a data directory lacks, or a note if they were never written to.

    ``directory_of`` returns the directory in ``data`` for a database and a retention policy.
    """
    found = {shard.number: shard for shard in shards}
    for database in metadata.databases:
        for policy in database.policies:
            absent = [group for group in policy.groups if not found.keys() >= set(group.shard_ids)]
            unwritten = _never_written(policy, found, directory_of(database.name, policy.name)) if absent else set()
            name = f"{database.name}.{policy.name}"
            if lost := [number for group in absent if group not in unwritten for number in group.shard_ids]:
                cause = (
                    f"the metadata lists {shard_list(lost)} of {name}, but there are no files. Any points that were "
                    f"written to that time range are missing. {MOUNT_ADVICE}"
                )
                yield Remark(InputProblem(str(path), cause), database.name, policy.name)
            if unwritten:
                numbers = shard_list(number for group in unwritten for number in group.shard_ids)
                text = f"{path} has no files for {numbers} of {name}, which InfluxDB probably created in advance."
                yield Remark(Note(text), database.name, policy.name)


def _never_written(policy: Policy, found: Mapping[int, ShardFiles], directory: Path) -> set[ShardGroup]:
    """Return the groups without files that InfluxDB appears to have created in advance.

    Such a group directly follows an older group. Either no later group has files, or the writes had paused before it
    began. If the groups that had points are gone, the directory of the retention policy remains.
    """
    groups = sorted(policy.groups, key=lambda group: group.start_ns)
    written = [group for group in groups if found.keys() >= set(group.shard_ids)]
    first, now_ns = groups[0], time.time_ns()
    may_follow_removed = first.start_ns > now_ns or 0 < policy.duration_ns < now_ns - first.start_ns
    is_idle = not written and may_follow_removed and _is_plain_directory(directory)
    unwritten = {first} if is_idle else set()
    for before, group in itertools.pairwise(groups):
        if group in written or before.end_ns != group.start_ns or before.id > group.id:
            continue
        if before in unwritten or (
            before in written and (before == written[-1] or _last_write_ns(before, found) < group.start_ns)
        ):
            unwritten.add(group)
    return unwritten


def _is_plain_directory(path: Path) -> bool:
    return os.access(path, os.R_OK) and not path.is_symlink()


def _last_write_ns(group: ShardGroup, found: Mapping[int, ShardFiles]) -> float:
    """Return the time at which a file with points of a group was last modified, or infinity if that is unknown."""
    paths = [path for number in group.shard_ids for path in found[number].paths if path.suffix in (".tsm", ".wal")]
    files = [path.stat() for path in paths if path.exists()]
    return max((file.st_mtime_ns for file in files if file.st_size), default=math.inf)


def shard_list(numbers: Iterable[int]) -> str:
    """Format shard IDs for a message, such as ``shards 3, 4``."""
    ordered = sorted(numbers)
    return f"shard{'' if len(ordered) == 1 else 's'} {listed(ordered)}"


def _are_precreated(policy: Policy, found: Collection[int]) -> bool:
    """Return True if the shard groups without files appear to have been created in advance and never written to.

    Each such group must directly follow an older group, and must come after all groups that have files.
    """
    ends_ns = {group.end_ns: group.id for group in reversed(policy.groups)}
    written = [group for group in policy.groups if all(number in found for number in group.shard_ids)]
    last_ns = max((group.start_ns for group in written), default=0)
    return all(
        group.start_ns > last_ns and ends_ns.get(group.start_ns, group.id) < group.id
        for group in set(policy.groups).difference(written)
    )
