"""Opens the files of a backup as a shard of the storage engine, so that the engine's own code reads them."""

from __future__ import annotations

import contextlib
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from dsdb_cli.scratch import scratch_directory
from dsdb_tools.backup.files.backup_files import name_file_in_errors
from dsdbd.errors import CorruptData
from dsdbd.storage import ShardKey, StoreSettings
from dsdbd.storage.segment.column_cache import ColumnCache
from dsdbd.storage.shard.directory import ShardResources
from dsdbd.storage.shard.linked_files import link_shard_files
from dsdbd.storage.shard.replica import Replica
from dsdbd.storage.shard.shard import Shard

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from dsdb_tools.backup.files.backup_files import BackupFiles
    from dsdbd.coordinator.backup.manifest import ShardRecord

_SETTINGS = StoreSettings(read_cache_bytes=64 << 20)


def paths_of(record: ShardRecord) -> list[str]:
    """Return the paths of the shard's files that the backup contains."""
    return [file.path for file in record.files if file.path]


@contextlib.contextmanager
def open_stored(files: BackupFiles, record: ShardRecord) -> Iterator[Replica]:
    """Open a backed-up shard from any destination. Raises the errors of ``open_shard`` and of the destination."""
    with files.near(paths_of(record)) as near, open_shard(near, record) as replica:
        yield replica


@contextlib.contextmanager
def open_shard(near: Mapping[str, Path], record: ShardRecord) -> Iterator[Replica]:
    """Open a backed-up shard, with its tombstones, for reading. ``near`` maps backup paths to local paths.

    The engine works on symlinks in a temporary directory, so it cannot modify the backup.
    Raises CorruptData or OSError.
    """
    with tempfile.TemporaryDirectory(dir=scratch_directory(), prefix="dsdb-backup-") as scratch:
        root = Path(scratch)
        segments = [(file.measurement, near[file.path]) for file in record.files if file.path]
        with name_file_in_errors(root):
            link_shard_files(root, segments, bytes(record.tombstones))
        problems: list[str] = []
        key = ShardKey(record.database, record.policy, record.id)
        shard = Shard(key, root, ShardResources(_SETTINGS, ColumnCache(_SETTINGS.read_cache_bytes), problems.append))
        shard.load()
        if problems:
            raise CorruptData(f"a file of shard {record.id} cannot be read: {problems[0]}")
        yield Replica(shard, record.start_ns, record.end_ns)
        if problems:
            raise CorruptData(f"a file of shard {record.id} is corrupt: {problems[0]}")
