"""The lock that prevents a second process from using a Raft directory."""

from __future__ import annotations

import fcntl
import os
from pathlib import Path

from dsdbd.errors import IdentityError
from dsdbd.system.disk import durable_files


class DirectoryLock:
    """An exclusive lock on a directory, which the kernel releases if the process dies."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._descriptor = -1

    def acquire(self) -> None:
        """Create the directory if necessary and lock it. Raises IdentityError if another process holds the lock."""
        durable_files.make_dirs(self._path.parent)
        descriptor = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o640)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            os.close(descriptor)
            if not isinstance(error, BlockingIOError | PermissionError):  # SMB reports a held lock as EACCES.
                raise IdentityError(
                    f"cannot lock {self._path}: {error.strerror}; enable file locks on its file system"
                ) from error
            raise IdentityError(
                f"another process is using the metadata directory {self._path.parent}; stop it or choose another "
                "directory"
            ) from None
        self._descriptor = descriptor

    def release(self) -> None:
        """Release the lock; idempotent."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1
