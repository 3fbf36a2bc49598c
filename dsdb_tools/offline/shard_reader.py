"""Reads one shard of a stopped node, including its segments, WAL records and tombstones.

The storage engine removes, moves and writes files when it opens a shard. It is therefore run in a temporary directory
that contains links to the segments and copies of the small files.
"""

from __future__ import annotations

import contextlib
import shutil
import tempfile
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from dsdb_cli.importing.node_directories import is_directory
from dsdb_cli.scratch import scratch_directory
from dsdb_tools.offline.losses import has_lost_tombstones, lost_segments
from dsdbd.errors import CorruptData, DSDBError, ShardUnavailable
from dsdbd.model.encoding.batch_codec import decode_batch
from dsdbd.storage import RecordKind, Replica, Shard, StoreSettings
from dsdbd.storage.blocks.tombstone import decode_tombstone_file, decode_tombstones
from dsdbd.storage.problems import CORRUPT_DIR, STATE_SUFFIX
from dsdbd.storage.segment.column_cache import ColumnCache
from dsdbd.storage.segment.file_name import parse_segment_name
from dsdbd.storage.shard.directory import TOMBSTONES_FILE, ShardResources
from dsdbd.storage.wal.checkpoint import load_checkpoint
from dsdbd.system.disk.durable_files import TEMPORARY_SUFFIX

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdb_tools.offline.findings import Findings
    from dsdb_tools.offline.wal_index import WalIndex
    from dsdbd.model.columns import Points
    from dsdbd.storage import Record, ShardKey
    from dsdbd.storage.blocks.tombstone import Tombstone

_SETTINGS = StoreSettings(head_max_bytes=32 << 20, read_cache_bytes=32 << 20)


class CorruptSegments(CorruptData):
    """A shard has corrupt segments. They have been reported, and the next read of the shard skips them."""


@dataclass
class ShardReader:
    """Reads one replica of a shard from the files of a stopped node.

    Attributes:
        directory: The shard's directory. It does not exist if all rows are still in the WAL.
        replicas: The other replicas of the shard in this import. Their tombstones also apply to this replica.
        newest_version: The highest version of a row or tombstone that was read so far.
    """

    key: ShardKey
    directory: Path
    wal: WalIndex
    findings: Findings
    replicas: list[ShardReader] = field(default_factory=list)
    newest_version: int = 0
    _skipped: set[Path] = field(default_factory=set)

    def stored_tombstones(self) -> tuple[Tombstone, ...]:
        """Return the tombstones in the shard's tombstone file. Raises CorruptData or OSError if it cannot be read."""
        try:
            return decode_tombstone_file((self.directory / TOMBSTONES_FILE).read_bytes())
        except (FileNotFoundError, NotADirectoryError):
            if has_lost_tombstones(self.directory):
                raise
            return ()

    def rows(self, min_ns: int, max_ns: int) -> Iterator[Points]:
        """Yield the live rows from ``min_ns`` to ``max_ns`` inclusive, with their versions.

        Deleted and overwritten values are omitted. If CorruptSegments is raised, discard the rows yielded so far and
        repeat the call.
        """
        with tempfile.TemporaryDirectory(dir=scratch_directory(), prefix="dsdb-import-") as scratch:
            root, problems = Path(scratch), list[str]()
            links = self._link_segments(root)
            # Unreadable files are reported by the initial scan of the shards.
            with contextlib.suppress(CorruptData, OSError):
                if self.stored_tombstones():
                    shutil.copyfile(self.directory / TOMBSTONES_FILE, root / TOMBSTONES_FILE)
            resources = ShardResources(_SETTINGS, ColumnCache(_SETTINGS.read_cache_bytes), problems.append)
            shard = Shard(self.key, root, resources)
            try:
                shard.load()
                if not problems:
                    yield from self._export(shard, min_ns, max_ns)
            except (ShardUnavailable, CorruptData):
                if not problems:
                    raise
            finally:
                for segment in shard.state.files():
                    segment.close()
            if problems:
                self._skip_corrupt(links, problems)

    def _export(self, shard: Shard, min_ns: int, max_ns: int) -> Iterator[Points]:
        self._replay(shard)
        for other in self.replicas:
            _delete(shard, other._all_tombstones())
        self.newest_version = max([self.newest_version, *(one.version for one in shard.tombstones())])
        # Pass a dummy time range, because ``Replica`` uses its range only to compute digests.
        replica = Replica(shard, 0, 1)
        for name in sorted(replica.measurements()):
            for points in replica.export(name, min_ns=min_ns, max_ns=max_ns):
                self.newest_version = max(self.newest_version, points.newest_version(0))
                yield points

    def _link_segments(self, root: Path) -> dict[Path, Path]:
        """Create symlinks to the readable segments in ``root``, and return a mapping from each link to its segment."""
        links: dict[Path, Path] = {}
        for directory in self._list(self.directory):
            if directory.name == CORRUPT_DIR:
                self._report_quarantined(directory)
            elif self.findings.dangling(directory):
                self._skipped.add(directory)
            elif is_directory(directory) and not directory.name.endswith(TEMPORARY_SUFFIX):
                (root / directory.name).mkdir()
                for path in self._list(directory):
                    if path.name == CORRUPT_DIR:
                        self._report_quarantined(path)
                    elif parse_segment_name(path.name) and path not in self._skipped and self._can_open(path):
                        links[root / directory.name / path.name] = path
                        (root / directory.name / path.name).symlink_to(path)
        for path in lost_segments(self.directory):
            self.findings.problem(f"{path} was not read: the shard's manifest lists it, but it does not exist")
            self._skipped.add(path)
        return links

    def _list(self, directory: Path) -> list[Path]:
        try:
            return sorted(directory.iterdir())
        except FileNotFoundError:
            return []
        except OSError as error:
            self.findings.unreadable(directory, error)
            self._skipped.add(directory)
            return []

    def _can_open(self, path: Path) -> bool:
        try:
            path.open("rb").close()
        except OSError as error:
            self.findings.unreadable(path, error)
            self._skipped.add(path)
        return path not in self._skipped

    def _report_quarantined(self, directory: Path) -> None:
        for path in self._list(directory):
            if path.suffix == STATE_SUFFIX:
                continue
            self.findings.problem(f"{path} was not read: the daemon quarantined it as corrupt")
            self._skipped.add(path)

    def _skip_corrupt(self, links: dict[Path, Path], problems: list[str]) -> None:
        """Report the segments whose links the engine has quarantined, and raise CorruptSegments."""
        corrupt = {link: path for link, path in links.items() if (link.parent / CORRUPT_DIR / link.name).is_symlink()}
        if not corrupt:
            raise CorruptData(problems[0])
        for link, path in corrupt.items():
            problem = next((one for one in problems if str(link) in one), problems[0])
            reason = problem.partition("; the file is kept")[0].replace(str(link), path.name)
            self.findings.problem(f"{path} was not read: {reason}")
            self._skipped.add(path)
        raise CorruptSegments(f"{self.directory} has corrupt segments")

    def _replay(self, shard: Shard) -> None:
        """Replay the shard's WAL records as the daemon does at startup, flushing when the memory limit is exceeded."""
        checkpoint = load_checkpoint(self.directory, self.wal.log_id)
        if checkpoint is not None and checkpoint[0] > self.wal.last_file:
            self.findings.problem(f"the newest files of the WAL in {self.wal.directory} are missing")
        # Ignore the checkpoint if a segment cannot be read, because the WAL may still hold the segment's rows.
        start = (0, 0) if checkpoint is None or self._skipped else checkpoint
        for (number, offset), record in self.wal.records(self.key, start):
            try:
                _apply(shard, record)
            except DSDBError as error:
                self.findings.problem(
                    f"the record at byte {offset} of WAL file {number} in {self.wal.directory} was not read: "
                    f"{error.message}"
                )
            if shard.head_bytes > _SETTINGS.head_max_bytes:
                shard.flush()

    def _all_tombstones(self) -> list[Tombstone]:
        """Return the tombstones in the shard's tombstone file and in the WAL.

        Corrupt tombstones are not reported here, because the scan that precedes the import reports them.
        """
        found: list[Tombstone] = []
        with contextlib.suppress(CorruptData, OSError):
            found += self.stored_tombstones()
        for _, record in self.wal.records(self.key):
            if record.kind is RecordKind.DELETE:
                with contextlib.suppress(CorruptData):
                    found += decode_tombstones(bytes(record.payload))
        return found


def _apply(shard: Shard, record: Record) -> None:
    if record.kind is RecordKind.DELETE:
        _delete(shard, list(decode_tombstones(bytes(record.payload))))
        return
    batch = decode_batch(bytes(record.payload))
    shard.check_types(batch)
    shard.insert(batch, 0, 0.0)


def _delete(shard: Shard, tombstones: list[Tombstone]) -> None:
    new = [one for one in tombstones if not shard.state.tombstones.of(one.measurement).hides(one)]
    if new:
        shard.delete(*new)
    shard.forget_deleted_series({one.measurement for one in tombstones})
