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
        self._failed_s: dict[Path, float] = {}
        self._reasons: dict[Path, str] = {}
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
                self._failed_s.setdefault(doomed, time.monotonic())
                self._reasons[doomed] = reason
            else:
                self._failed_s.pop(doomed, None)
        return not reason

    def retry(self) -> list[Path]:
        """Repeat the failed deletions every few seconds, and return the directories that are now gone."""
        if not self._failed_s or time.monotonic() < self._retry_s:
            return []
        self._retry_s = time.monotonic() + _RETRY_S
        return [doomed for doomed in list(self._failed_s) if self.delete(doomed)]

    def problems(self) -> list[str]:
        """Return a message about the directories that have resisted deletion for minutes."""
        with self._lock:
            stuck = [one for one, since_s in self._failed_s.items() if time.monotonic() - since_s > _REPORT_AFTER_S]
            self._reasons = {doomed: self._reasons[doomed] for doomed in self._failed_s}
            return [
                f"the files of a removed shard in {doomed} still use disk space: {self._reasons[doomed]}; close the "
                "programs that read them, or correct their permissions"
                for doomed in stuck[:1]
            ]
