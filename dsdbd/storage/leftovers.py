"""Removes shard directories, and repeats the removals that fail.

NFS and SMB cannot remove a directory while a query, a backup or another host has one of its files open.
"""

from __future__ import annotations

import shutil
import threading
import time
from pathlib import Path

from dsdbd.system.disk import durable_files

_RETRY_S = 5.0
_REPORT_AFTER_S = 120.0


class Leftovers:
    """The directories of removed shards that still exist under their temporary names. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._failures: dict[Path, tuple[float, str]] = {}
        """The time of each directory's first failed deletion, and the reason of its last."""
        self._retry_s = 0.0

    def remove(self, directory: Path) -> None:
        """Durably take a directory out of use, and delete it now or later. Raises OSError."""
        if directory.exists():
            doomed = directory.with_name(directory.name + durable_files.TEMPORARY_SUFFIX)
            self.delete(doomed)
            directory.rename(doomed)
            durable_files.fsync_dir(directory.parent)
            self.delete(doomed)

    def delete(self, doomed: Path) -> bool:
        """Delete as much as possible of a directory that is out of use. Return True if it is gone."""
        errors: list[BaseException] = []
        shutil.rmtree(doomed, onerror=lambda _call, _path, error: errors.append(error[1]))
        reason = next((str(one) for one in errors if not isinstance(one, FileNotFoundError)), "")
        with self._lock:
            if reason:
                since_s, _ = self._failures.get(doomed, (time.monotonic(), ""))
                self._failures[doomed] = since_s, reason
            else:
                self._failures.pop(doomed, None)
        return not reason

    def retry(self) -> list[Path]:
        """Repeat the failed deletions every few seconds, and return the directories that are now gone."""
        if not self._failures or time.monotonic() < self._retry_s:
            return []
        self._retry_s = time.monotonic() + _RETRY_S
        return [doomed for doomed in list(self._failures) if self.delete(doomed)]

    def problems(self) -> list[str]:
        """Return a message about the directories that have resisted deletion for minutes."""
        with self._lock:
            for doomed, (since_s, reason) in self._failures.items():
                if time.monotonic() - since_s > _REPORT_AFTER_S:
                    message = (
                        f"the files of a removed shard in {doomed} still use disk space: {reason}; close the "
                        "programs that read them, or correct their permissions"
                    )
                    return [message]
        return []
