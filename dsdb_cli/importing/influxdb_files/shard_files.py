"""Describes what a directory of InfluxDB holds: its metadata and the files of each shard."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import IO, NamedTuple

from dsdb_cli.importing.influxdb_files.metadata import Metadata
from dsdb_cli.importing.source import Mistake, Note


class OpenFile(NamedTuple):
    """A file of a shard: its location for messages, and its content."""

    name: str
    file: IO[bytes]


class Archive(NamedTuple):
    """The archive of a shard in one backup, and the time at which that backup started, in seconds since 1970."""

    path: Path
    started_s: int


@dataclass(frozen=True, slots=True)
class ShardFiles:
    """The files of a shard in a data directory, or its archives from the oldest to the newest backup."""

    database: str
    policy: str
    number: int
    paths: tuple[Path, ...] = ()
    archives: tuple[Archive, ...] = ()

    @property
    def target(self) -> tuple[str, str, int]:
        """The key by which shards are sorted."""
        return self.database, self.policy, self.number

    @property
    def size_bytes(self) -> int:
        """The size of the files on disk."""
        paths = (*self.paths, *(archive.path for archive in self.archives))
        return sum(path.stat().st_size for path in paths if path.exists())


class Remark(NamedTuple):
    """A message about the files. It concerns a database and a retention policy, unless these are empty."""

    message: Note | Mistake
    database: str = ""
    policy: str = ""


@dataclass(frozen=True, slots=True)
class InfluxdbFiles:
    """The content of a directory. ``metadata`` is None if it is missing or unreadable."""

    metadata: Metadata | None
    shards: tuple[ShardFiles, ...]
    remarks: tuple[Remark, ...] = ()
