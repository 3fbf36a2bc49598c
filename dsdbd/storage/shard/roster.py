"""Lists the shards of a data directory outside their own directories, so that startup notices a missing shard.

Each entry is a hard link to a shard's ``shard.json``, so neither adding nor removing it needs a free disk block.
It is a copy if the shard is on another file system, or on one without hard links.
An entry may be absent, but it never outlives the intended removal of its shard.
"""

from __future__ import annotations

import contextlib
from pathlib import Path

from dsdbd.system.disk import durable_files

ROSTER_DIR = ".shards"


class Roster:
    """The list of the shards in one data directory."""

    def __init__(self, data_dir: Path) -> None:
        self._path = data_dir / ROSTER_DIR
        self.stored: set[int] = set()
        """The shards that are known to have a directory, even if they could not be listed."""

    def entries(self) -> dict[int, Path]:
        """Return the path of each entry, by shard ID."""
        return {int(path.name): path for path in self._path.glob("*") if path.name.isdecimal()}

    def add(self, shard_id: int, info_file: Path) -> None:
        """List a shard whose ``shard.json`` is durable. After a failure, the next startup tries again."""
        self.stored.add(shard_id)
        entry = self._path / str(shard_id)
        with contextlib.suppress(OSError):
            self._path.mkdir(0o750, exist_ok=True)
            with contextlib.suppress(OSError):
                entry.hardlink_to(info_file)
            if not entry.exists():
                durable_files.write_atomic(entry, info_file.read_bytes())

    def remove(self, shard_id: int) -> None:
        """Durably remove the entry of a shard. Raises OSError."""
        self.stored.discard(shard_id)
        with contextlib.suppress(FileNotFoundError):
            (self._path / str(shard_id)).unlink(missing_ok=True)
            durable_files.fsync_dir(self._path)
