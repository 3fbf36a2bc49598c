"""Decides which old backups `-keep` removes, and which files the remaining backups still reference.

This module performs no I/O.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from dsdbd.coordinator.backup.manifest import Manifest, Scope


class BackupAge(NamedTuple):
    """The properties of a backup that determine whether ``-keep`` removes it.

    ``is_whole`` is False if ``-since`` omitted any files.
    """

    scope: Scope
    taken_ns: int
    is_whole: bool


def age_of(manifest: Manifest) -> BackupAge:
    """Extract from a backup's manifest the properties that determine whether ``-keep`` removes the backup.

    The manifest is about a thousand times larger than this summary.
    """
    return BackupAge(manifest.scope, manifest.taken_ns, all(shard.whole for shard in manifest.shards))


def outdated(backups: Mapping[int, BackupAge], keep: int, every_ns: int = 0) -> list[int]:
    """Return the numbers of the backups to remove, keeping the newest ``keep`` backups.

    Only backups that cover the same databases, retention policy or shard as the newest backup are considered. At most
    one backup per ``every_ns`` interval counts towards ``keep``; the others are removed once they are older than twice
    ``every_ns``. A backup from which ``-since`` omitted files does not count, because it cannot replace an older
    backup.
    """
    if not backups:
        return []
    scope = backups[max(backups)].scope
    same_scope = sorted(number for number, backup in backups.items() if backup.scope == scope)
    whole = [number for number in same_scope if backups[number].is_whole]
    counted: list[int] = []
    for number in whole:
        if not counted or backups[number].taken_ns >= backups[counted[-1]].taken_ns + every_ns:
            counted.append(number)
    first = counted[-keep] if len(counted) > keep else min(same_scope)
    fine_ns = backups[whole[-1]].taken_ns - 2 * every_ns if whole else 0
    between = {number for number in set(whole) - set(counted) if backups[number].taken_ns < fine_ns}
    return [number for number in same_scope if number < first or number in between]


def expendable(backups: Mapping[int, BackupAge], planned: BackupAge, keep: int, every_ns: int = 0) -> list[int]:
    """Return the old backups that can be removed early from a full destination, because ``planned`` supersedes them.

    The newest complete backup of the same data is never included, because the planned backup may still fail.
    """
    last = newest_whole(backups, planned.scope)
    if last is None:
        return []
    return [number for number in outdated({**backups, max(backups) + 1: planned}, keep, every_ns) if number < last]


def newest_whole(backups: Mapping[int, BackupAge], scope: Scope) -> int | None:
    """Return the number of the newest backup of ``scope`` that omits no files.

    The scope is the whole cluster, a database, a retention policy or a shard.
    """
    return max((number for number, age in backups.items() if age.scope == scope and age.is_whole), default=None)


def referenced_paths(manifests: Iterable[Manifest]) -> set[str]:
    """Return the paths of the files that the backup manifests reference, relative to the backup destination."""
    return {
        file.path for manifest in manifests for shard in manifest.stored_shards for file in shard.files if file.path
    }
