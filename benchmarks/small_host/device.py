"""A loop device with ext4, which counts the bytes that reach it."""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

_SECTOR_BYTES = 512


@dataclass(frozen=True)
class Device:
    """A file system with the default options, mounted at ``path``."""

    path: Path

    def written_bytes(self) -> int:
        """Return the bytes written to the device, including the file system's journal and metadata."""
        number = self.path.stat().st_dev
        counters = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}/stat").read_text().split()
        return int(counters[6]) * _SECTOR_BYTES

    def used_bytes(self) -> int:
        """Return the used space, as df reports it."""
        found = os.statvfs(self.path)
        return (found.f_blocks - found.f_bfree) * found.f_frsize


@contextlib.contextmanager
def loop_device(directory: Path, size_bytes: int = 4 << 30) -> Iterator[Device]:
    """Create and mount a file system in ``directory``. Requires root."""
    image, place = directory / "image", directory / "disk"
    place.mkdir(parents=True)
    with image.open("wb") as file:
        file.truncate(size_bytes)
    # Lazy initialization would write in the background during the measurement.
    subprocess.run(["mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", image], check=True)
    subprocess.run(["mount", "-o", "loop", image, place], check=True)
    try:
        yield Device(place)
    finally:
        subprocess.run(["umount", "--lazy", place], check=True)
