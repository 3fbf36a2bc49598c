"""A backup destination in a local or mounted directory."""

from __future__ import annotations

import contextlib
import fcntl
import os
from pathlib import Path
from typing import TYPE_CHECKING

from dsdb_cli.errors import ShellError
from dsdb_tools.backup.files import leases
from dsdb_tools.backup.files.backup_files import BackupFiles, name_file_in_errors
from dsdbd.system.disk import durable_files
from dsdbd.system.disk.free_space import FULL_ERRNOS

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping
    from typing import BinaryIO


class LocalFiles(BackupFiles):
    """The backup files under the directory ``path``."""

    keeps_content = False

    def __init__(self, path: Path) -> None:
        super().__init__(str(path))
        self._path = path

    def names(self) -> list[str]:
        """Return the names of the top-level files and directories."""
        return [entry.name for entry in self._path.iterdir()] if self._path.is_dir() else []

    def sizes(self) -> dict[str, int]:
        """Return the size of every file in a subdirectory, by path."""
        return {
            str(path.relative_to(self._path)): path.stat().st_size
            for path in self._path.glob("*/**/*")
            if path.is_file()
        }

    def read(self, path: str) -> bytes:
        """Return the contents of a small file."""
        return (self._path / path).read_bytes()

    def write(self, path: str, content: bytes) -> None:
        """Atomically write a small file with mode 0600."""
        with name_file_in_errors(self._path / path):
            durable_files.write_atomic(self._path / path, content, mode=0o600)

    @contextlib.contextmanager
    def create(self, path: str) -> Iterator[BinaryIO]:
        """Create a file for writing, and sync it to disk when the ``with`` block exits."""
        target = self._path / path
        durable_files.make_dirs(target.parent, mode=0o700)
        with name_file_in_errors(target), target.open("wb") as file:
            yield file
            file.flush()
            os.fsync(file.fileno())
        durable_files.fsync_dir(target.parent)

    def rename(self, path: str, new_path: str) -> None:
        """Durably rename a top-level file."""
        (self._path / path).rename(self._path / new_path)
        durable_files.fsync_dir(self._path)

    def remove(self, paths: Iterable[str]) -> None:
        """Remove files, and any directories that become empty."""
        for name in paths:
            path = self._path / name
            path.unlink(missing_ok=True)
            for directory in path.parents[: name.count("/")]:
                # The directory may not be empty, or may already have been removed.
                with contextlib.suppress(OSError):
                    directory.rmdir()
        durable_files.fsync_dir(self._path)

    def remove_tree(self, name: str) -> None:
        """Remove a top-level directory and its contents, if it exists."""
        if (self._path / name).is_dir():
            durable_files.remove_tree(self._path / name)

    @contextlib.contextmanager
    def near(self, paths: Iterable[str]) -> Iterator[Mapping[str, Path]]:
        """Yield the paths of the backup files themselves, which are already local and need no download."""
        yield {path: self._path / path for path in paths}

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Create the directory and lock it with flock. The kernel releases the lock if the process dies."""
        durable_files.make_dirs(self._path, mode=0o700)
        fd = os.open(self._path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(fd)
            raise ShellError(f"another backup is being written to {self.place}; wait for it to finish") from None
        try:
            yield
        finally:
            os.close(fd)

    def is_locked(self) -> bool:
        """Return True, because a running process cannot lose its flock."""
        return True

    @contextlib.contextmanager
    def protect(self, name: str) -> Iterator[str]:
        """Mark a backup file as being read, by taking a shared lock on it and writing a lease file.

        The lock needs neither write access nor disk space, and is released when the process exits. The lease covers
        network file systems on which locks are not visible to other hosts. Either one is sufficient.
        """
        with contextlib.ExitStack() as stack:
            try:
                fcntl.flock(stack.enter_context((self._path / name).open("rb")), fcntl.LOCK_SH)
                host, problem = _boot_id(), ""
            except OSError as error:
                host, problem = "", f"cannot lock {self.shown(name)}: {error.strerror}"
            lease = self._path / leases.reader_lease(name, host)
            with contextlib.suppress(OSError):
                stack.enter_context(leases.held(lease.touch, lease.unlink))
                problem = ""
            yield problem

    def protected(self, names: Mapping[str, str]) -> set[str]:
        """Return the backup files that are being read, as shown by a file lock or another host's valid lease file."""
        found = {name for name, current in names.items() if _has_reader(self._path / current)}
        for entry in self.names():
            if (lease := leases.parse_reader_lease(entry)) is None:
                continue
            name, host = lease
            with contextlib.suppress(FileNotFoundError):
                # Local readers also hold the file lock, so a crashed local reader's lease can be ignored.
                is_local = bool(host) and host == _boot_id()
                if not is_local and self._now_s() - (self._path / entry).stat().st_mtime < leases.EXPIRY_S:
                    found.add(name)
                elif not _has_reader(self._path / names.get(name, name)):
                    (self._path / entry).unlink()
        return found & names.keys()

    def _now_s(self) -> float:
        """Return the current time of the file server, whose clock also sets the modification times of lease files."""
        os.utime(self._path)
        return self._path.stat().st_mtime

    def is_full(self, error: BaseException) -> bool:
        """Return whether a file in this directory could not be written for lack of space."""
        if not isinstance(error, OSError) or error.errno not in FULL_ERRNOS:
            return False
        return Path(error.filename or "").is_relative_to(self._path)


def _has_reader(path: Path) -> bool:
    """Return whether a process holds a lock on the file."""
    try:
        # NFS grants an exclusive lock only on a file that is open for writing.
        with path.open("r+b" if os.access(path, os.W_OK) else "rb") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def _boot_id() -> str:
    """Return the kernel's boot ID, which is the same for all processes that can see each other's file locks."""
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip().replace("-", "")
    except OSError:
        return ""
