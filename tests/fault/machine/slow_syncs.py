"""A slow disk: a preloaded C library delays every sync call of a process while a file exists."""

from __future__ import annotations

from pathlib import Path

SOURCE = r"""
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int delayed(long call, int file) {
    const char *name = getenv("FAULT_SLOW_SYNCS_FILE");
    if (name && access(name, F_OK) == 0) usleep(800000);
    return syscall(call, file);
}

int fsync(int file) { return delayed(SYS_fsync, file); }
int fdatasync(int file) { return delayed(SYS_fdatasync, file); }
"""


class SlowSyncs:
    """The switch for one node, whose preloaded library must include ``SOURCE``."""

    def __init__(self, root: Path) -> None:
        self._file = root / "slow-syncs"
        self.environ = {"FAULT_SLOW_SYNCS_FILE": str(self._file)}

    def start(self) -> None:
        """Add 0.8 s to every sync."""
        self._file.touch()

    def stop(self) -> None:
        """Restore the normal speed."""
        self._file.unlink(missing_ok=True)
