"""Finds the shards in a directory with any number of backups that `influxd backup` wrote.

::

    20260101T000000Z.manifest, .meta, .s7.tar.gz    with -portable
    meta.00, home.autogen.00007.00                  without it; each further backup has the next suffix
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from datetime import datetime
from pathlib import Path

from dsdb_cli.importing.influxdb_files.archives import ARCHIVE_ERRORS, database_and_policy
from dsdb_cli.importing.influxdb_files.metadata import Metadata, is_backup_of_metadata, load_metadata
from dsdb_cli.importing.influxdb_files.missing_shards import missing_shards, shard_list
from dsdb_cli.importing.influxdb_files.shard_files import Archive, InfluxdbFiles, Remark, ShardFiles
from dsdb_cli.importing.schema import is_copied
from dsdb_cli.importing.source import InputProblem, Note, SourceError
from dsdb_cli.output.table import listed

_PORTABLE = re.compile(r"(\d{8}T\d{6}Z)\.s(\d+)\.tar\.gz")
_LEGACY = re.compile(r".+\.(\d{5,20})\.(\d{2,})")
_METADATA = re.compile(r"\d{8}T\d{6}Z\.meta|meta\.\d{2,}")
_MANIFEST = ".manifest"


def find_backups(path: Path) -> InfluxdbFiles | None:
    """Return the contents of an InfluxDB backup directory, or None if the directory contains no backup.

    Raises SourceError or OSError if the backup cannot be read.
    """
    names = sorted((entry.name for entry in path.iterdir() if not entry.is_dir()), key=lambda name: (len(name), name))
    metadata_names = [name for name in names if _METADATA.fullmatch(name)]
    archives = _archives(path, names, metadata_names)
    is_portable = any(name.endswith(_MANIFEST) for name in names)
    if not archives and not is_portable and not (metadata_names and is_backup_of_metadata(path / metadata_names[-1])):
        return None
    remarks = [*map(Remark, _check_manifests(path, names)), *map(Remark, _ignored(path))]
    metadata = _newest_metadata(path, metadata_names, remarks)
    shards = _shards(path, archives, metadata, remarks)
    if not archives and not is_portable:
        remarks.append(
            Remark(Note(f"{path} has no points: influxd backup copies points only with -portable or -database."))
        )
    elif metadata is not None:
        has_legacy = any(map(_LEGACY.fullmatch, names))
        remarks += missing_shards(path, metadata, archives, is_complete=is_portable and not has_legacy)
    return InfluxdbFiles(metadata, tuple(sorted(shards, key=lambda shard: shard.target)), tuple(remarks))


def _archives(path: Path, names: Sequence[str], metadata_names: Sequence[str]) -> dict[int, list[Archive]]:
    """Return the backup archives of each InfluxDB shard, oldest first."""
    # A legacy (not -portable) backup does not record its start time. It writes its metadata file first, so that file's
    # modification time is used instead.
    starts_s = [_modified_s(path / name) for name in metadata_names if name.startswith("meta.")]
    found: dict[int, list[Archive]] = {}
    for name in names:
        if portable := _PORTABLE.fullmatch(name):
            started_s = int(datetime.fromisoformat(portable[1]).timestamp())
            found.setdefault(int(portable[2]), []).append(Archive(path / name, started_s))
        elif legacy := _LEGACY.fullmatch(name):
            written_s = _modified_s(path / name)
            started_s = max((start_s for start_s in starts_s if start_s <= written_s), default=written_s)
            found.setdefault(int(legacy[1]), []).append(Archive(path / name, started_s))
    for archives in found.values():
        if any(_PORTABLE.fullmatch(archive.path.name) for archive in archives):
            archives.sort(key=lambda archive: archive.started_s)
    return found


def _modified_s(path: Path) -> int:
    return int(path.stat().st_mtime) if path.exists() else 0


def _newest_metadata(path: Path, names: Sequence[str], remarks: list[Remark]) -> Metadata | None:
    loaded = [load_metadata(path / name) for name in names] or [load_metadata(None, path)]
    remarks += [Remark(one) for one in loaded if isinstance(one, InputProblem)]
    readable = [one for one in loaded if isinstance(one, Metadata)]
    if len({metadata.cluster_id for metadata in readable}) > 1:
        raise SourceError(
            f"{path} has backups of different InfluxDB servers, whose shard IDs cannot be distinguished. "
            "Move the backups of each server into a separate directory, and import these directories."
        )
    return max(reversed(readable), key=lambda metadata: metadata.index, default=None)


def _shards(
    path: Path, archives: dict[int, list[Archive]], metadata: Metadata | None, remarks: list[Remark]
) -> list[ShardFiles]:
    """Return the shards that have files in a backup and that still existed at the time of the newest backup."""
    places = metadata.shard_places if metadata else {}
    shards: list[ShardFiles] = []
    empty: dict[tuple[str, str], list[int]] = {}
    dropped: dict[tuple[str, str], list[int]] = {}
    for number, found in archives.items():
        place, errors = _place(found)
        if place is None:
            remarks += [Remark(error, *places.get(number, ())) for error in errors]
            if number in places and not errors:
                empty.setdefault(places[number], []).append(number)
        elif metadata is not None and number not in places and number <= metadata.max_shard_id:
            dropped.setdefault(place, []).append(number)
        else:
            shards.append(ShardFiles(*place, number, archives=tuple(found)))
    for place, numbers in dropped.items():
        text = (
            f"Not copied: {shard_list(numbers)} of {'.'.join(place)}, dropped or expired before the newest backup. "
            "To copy these points as well, import a directory that has only the older backups."
        )
        remarks.append(Remark(Note(text), *place))
    remarks += _empty_shards(path, empty, shards)
    return shards


def _place(archives: Sequence[Archive]) -> tuple[tuple[str, str] | None, list[InputProblem]]:
    errors = []
    for archive in archives:
        try:
            if (place := database_and_policy(archive.path)) is not None:
                return place, []
        except (*ARCHIVE_ERRORS, OSError) as error:
            errors.append(InputProblem(str(archive.path), f"the archive cannot be read: {error}"))
    return None, errors


def _empty_shards(
    path: Path, empty: dict[tuple[str, str], list[int]], others: Sequence[ShardFiles]
) -> Iterator[Remark]:
    """Yield a warning about shards whose archives are all empty.

    Incremental backups are not marked as such, and a shard is also empty if all of its points were deleted. If the
    oldest shard or at least half of the shards are empty, the backup is assumed to be incremental, with its full backup
    missing.
    """
    numbers = [number for (database, _), found in empty.items() if is_copied(database) for number in found]
    filled = [shard.number for shard in others if is_copied(shard.database)]
    is_incremental = bool(numbers) and (len(numbers) >= len(filled) or min(numbers) < min(filled))
    for place, found in empty.items():
        text = (
            f"no backup contains files for {shard_list(found)} of {'.'.join(place)}. Unless all points in that "
            "time range were deleted, the backup was made with -since or -start: add the full backup to this "
            "directory"
        )
        yield Remark(InputProblem(str(path), text) if is_incremental else Note(f"{path}: {text}."), *place)


def _check_manifests(path: Path, names: Sequence[str]) -> Iterator[InputProblem]:
    """Yield an error for each backup without a valid manifest, and for each listed file that is missing."""
    present = set(names)
    for stamp in sorted({found[1] for name in names if (found := _PORTABLE.fullmatch(name))}):
        if stamp + _MANIFEST not in present:
            cause = "the manifest is missing, so this backup may have been interrupted before all shards were copied"
            yield InputProblem(str(path / (stamp + _MANIFEST)), cause)
    for manifest in (name for name in names if name.endswith(_MANIFEST)):
        try:
            document = json.loads((path / manifest).read_bytes())
            files = [document["meta"]["fileName"], *(entry["fileName"] for entry in document["files"] or ())]
        except (ValueError, KeyError, TypeError):
            yield InputProblem(str(path / manifest), "the manifest is corrupt, so files of the backup may be missing")
            continue
        for name in map(str, files):
            if name not in present:
                yield InputProblem(str(path / name), "this backup file is missing")


def _ignored(path: Path) -> Iterator[Note]:
    names = [
        entry.name
        for entry in sorted(path.iterdir())
        if entry.is_dir()
        or not (
            entry.suffix == _MANIFEST or any(kind.fullmatch(entry.name) for kind in (_PORTABLE, _LEGACY, _METADATA))
        )
    ]
    if names:
        yield Note(f"Skipped in {path} because they are not part of a backup: {listed(names)}")
