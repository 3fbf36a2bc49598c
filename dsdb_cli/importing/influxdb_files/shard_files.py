"""Describes the contents of an InfluxDB directory: its metadata and the files of each shard."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import IO, NamedTuple

from dsdb_cli.importing.access.statements import ClientAccess
from dsdb_cli.importing.influxdb_files.metadata import Metadata
from dsdb_cli.importing.source import InputProblem, Note


class OpenFile(NamedTuple):
    """An open file of a shard. ``name`` is the location that is shown in messages."""

    name: str
    file: IO[bytes]


class Archive(NamedTuple):
    """The archive of a shard in one backup, and the time at which that backup started, in seconds since 1970.

    ``is_full`` is true if the archive is known to have all files of the shard.
    """

    path: Path
    started_s: int
    is_full: bool = False


@dataclass(frozen=True, slots=True)
class ShardFiles:
    """The files of an InfluxDB shard in a data directory, or its archives from the oldest to the newest backup."""

    database: str
    policy: str
    number: int
    paths: tuple[Path, ...] = ()
    archives: tuple[Archive, ...] = ()

    @property
    def target(self) -> tuple[str, str, int]:
        """The sort key of the shard: its database, retention policy and ID."""
        return self.database, self.policy, self.number

    @property
    def size_bytes(self) -> int:
        """The total size of the shard's files and archives on disk."""
        paths = (*self.paths, *(archive.path for archive in self.archives))
        return sum(path.stat().st_size for path in paths if path.exists())


class Remark(NamedTuple):
    """A note or error about InfluxDB files, with the database and retention policy that it applies to, if any."""

    message: Note | InputProblem
    database: str = ""
    policy: str = ""


@dataclass(frozen=True, slots=True)
class InfluxdbFiles:
    """The contents of an InfluxDB directory. ``metadata`` is None if the metadata file is missing or unreadable.

    ``access`` is set for InfluxDB 2.x.
    """

    metadata: Metadata | None
    shards: tuple[ShardFiles, ...]
    remarks: tuple[Remark, ...] = ()
    access: ClientAccess | None = None
