"""Compares the shards that were found in a directory with the shards that the metadata lists."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from pathlib import Path

from dsdb_cli.importing.influxdb_files.metadata import Metadata
from dsdb_cli.importing.influxdb_files.shard_files import Remark
from dsdb_cli.importing.schema import Policy
from dsdb_cli.importing.source import InputProblem, Note

_MAX_NAMED = 10


def missing_shards(path: Path, metadata: Metadata, found: Collection[int], *, is_complete: bool) -> Iterator[Remark]:
    """Yield a note or a problem report for each retention policy that has shards with no files.

    InfluxDB creates the next shard group in advance, but does not create its files until the first write. The newest
    shards of a retention policy may therefore have no files without being missing.

    Args:
        path: The InfluxDB directory.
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


def shard_list(numbers: Iterable[int]) -> str:
    """Format shard IDs for a message, such as ``shards 3, 4``."""
    ordered = sorted(numbers)
    more = f" and {len(ordered) - _MAX_NAMED:,} more" if len(ordered) > _MAX_NAMED else ""
    return f"shard{'' if len(ordered) == 1 else 's'} {', '.join(map(str, ordered[:_MAX_NAMED]))}{more}"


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
