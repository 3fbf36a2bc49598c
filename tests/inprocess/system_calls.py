"""Replaces sync calls, and confines descriptors, child processes and exits to the simulated process of the caller."""

from __future__ import annotations

import os
import subprocess
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

from dsdbd.storage.shard.directory import SHARD_INFO_FILE
from tests.inprocess.scheduler import Process, current
from tests.inprocess.threads import replace_in_fibers

if TYPE_CHECKING:
    import pytest


class Descriptors:
    """The file descriptors that each simulated process has opened with ``os.open``."""

    def __init__(self) -> None:
        self._open, self._close = os.open, os.close
        self._revoked: dict[int, Process] = {}

    def open(self, *args: Any, **kwargs: Any) -> int:
        fd, process = self._open(*args, **kwargs), current().process
        opened = os.fstat(fd)
        process.on_exit[fd] = lambda: self._revoke(process, fd, opened)
        return fd

    def close(self, fd: int) -> None:
        current().process.on_exit.pop(fd, None)
        self._revoked.pop(fd, None)
        self._close(fd)

    def _revoke(self, process: Process, fd: int, opened: os.stat_result) -> None:
        """Release a file and its lock. The number stays reserved, because unwinding the process may still close it."""
        try:
            if not os.path.samestat(opened, os.fstat(fd)):
                return
        except OSError:  # a file object has closed the descriptor
            return
        null = self._open(os.devnull, os.O_RDWR)
        os.dup2(null, fd, inheritable=False)
        self._close(null)
        self._revoked[fd] = process
        process.on_unwind.insert(0, lambda: self._revoked.get(fd) is process and self.close(fd))


def _sync(fd: int) -> None:
    """Let other fibers run, as a real sync does, and report the sync to the node instead of waiting for the disk."""
    fiber, now_ns = current(), time.time_ns()
    # The time of shard.json is compared with the time of the manifest, which is not synced and so keeps the real time.
    if Path(f"/proc/self/fd/{fd}").readlink().name != SHARD_INFO_FILE:
        os.utime(fd, ns=(now_ns, now_ns))  # the daemon computes the age of a file from this time
    fiber.sleep(0)
    if fiber.process.host is not None:
        fiber.process.host.on_sync(fd)


def _exit(code: int) -> None:
    current().process.exit(code)
    current().wait()


def install(patch: pytest.MonkeyPatch) -> None:
    descriptors, start_child = Descriptors(), subprocess.Popen.__init__

    def start_own_child(child: subprocess.Popen, *args: Any, **kwargs: Any) -> None:
        start_child(child, *args, **kwargs)
        current().process.on_exit[child] = lambda: (child.kill(), child.wait())

    replace_in_fibers(patch, os, "open", descriptors.open)
    replace_in_fibers(patch, os, "close", descriptors.close)
    replace_in_fibers(patch, os, "fsync", _sync)
    replace_in_fibers(patch, os, "fdatasync", _sync)
    replace_in_fibers(patch, os, "_exit", _exit)
    replace_in_fibers(patch, os, "setpriority", lambda *_: None)  # all fibers share one thread
    replace_in_fibers(patch, os, "nice", lambda _: 0)
    replace_in_fibers(patch, subprocess.Popen, "__init__", start_own_child)
