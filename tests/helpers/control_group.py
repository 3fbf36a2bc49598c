"""Runs processes under a memory limit that the kernel enforces, in a cgroup below the cgroup of the test."""

from __future__ import annotations

import contextlib
import os
import signal
import time
import uuid
from pathlib import Path

_MOUNT = Path("/sys/fs/cgroup")


class ControlGroup:
    """A cgroup with a memory limit and without swap. Raises OSError if this host or user cannot create one."""

    def __init__(self, limit_bytes: int) -> None:
        groups = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
        self._is_v1 = "memory" in groups
        parent = _MOUNT / "memory" / groups["memory"].lstrip("/") if self._is_v1 else _MOUNT / groups[""].lstrip("/")
        self.path = parent / f"dsdb-test-{uuid.uuid4().hex[:12]}"
        self.path.mkdir()
        try:
            self._set("memory.limit_in_bytes" if self._is_v1 else "memory.max", limit_bytes)
        except OSError:
            self.path.rmdir()
            raise
        with contextlib.suppress(OSError):  # the kernel may have no swap accounting
            self._set(*(("memory.memsw.limit_in_bytes", limit_bytes) if self._is_v1 else ("memory.swap.max", 0)))

    def _set(self, name: str, value: int) -> None:
        with (self.path / name).open("r+") as file:
            file.write(str(value))

    def _counters(self, name: str) -> dict[str, int]:
        return {key: int(value) for key, value in map(str.split, (self.path / name).read_text().splitlines())}

    @property
    def prefix(self) -> list[str]:
        """The command prefix that runs a command in this cgroup."""
        return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(self.path / "cgroup.procs")]

    def anonymous_bytes(self) -> int:
        """Return the memory of the processes that the kernel cannot reclaim."""
        return self._counters("memory.stat")["rss" if self._is_v1 else "anon"]

    def oom_kills(self) -> int:
        """Return how many processes the kernel has killed because of the limit."""
        return self._counters("memory.oom_control" if self._is_v1 else "memory.events")["oom_kill"]

    def close(self) -> None:
        """Kill the remaining processes and remove the cgroup."""
        deadline_s = time.monotonic() + 30
        while (pids := (self.path / "cgroup.procs").read_text().split()) and time.monotonic() < deadline_s:
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(pid), signal.SIGKILL)
            time.sleep(0.02)
        self.path.rmdir()

    def __enter__(self) -> ControlGroup:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
