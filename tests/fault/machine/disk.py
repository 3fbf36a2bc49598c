"""A node's disk: ext4 in an image file, which can be full, stall, and lose writes that were not synced."""

from __future__ import annotations

import os
from pathlib import Path

from tests.fault.machine.sandbox import command

_OPTIONS = "loop,commit=600,discard,noatime"
"""Mount options that effectively disable periodic journal commits, so only synced writes survive a power cut."""


class Disk:
    """A file system mounted at ``mount_point`` and backed by a sparse file in ``images``."""

    def __init__(self, mount_point: Path, images: Path, size_bytes: int) -> None:
        self.mount_point = mount_point
        self._images = images
        self._size_bytes = size_bytes
        self._generation = 0
        self._frozen = False

    @property
    def _image(self) -> Path:
        return self._images / f"{self.mount_point.parent.name}.{self._generation}"

    def make(self) -> None:
        """Create the empty file system and mount it."""
        self.mount_point.mkdir(parents=True, exist_ok=True)
        with self._image.open("wb") as file:
            file.truncate(self._size_bytes)
        options = "lazy_itable_init=1,lazy_journal_init=1"
        command("mkfs.ext4", "-q", "-m", "0", "-E", options, "-J", "size=16", str(self._image))
        self._mount()

    def _mount(self) -> None:
        command("mount", "-o", _OPTIONS, str(self._image), str(self.mount_point))

    def fill(self) -> None:
        """Fill the disk."""
        with (self.mount_point / "ballast").open("wb") as file:
            state = os.fstatvfs(file.fileno())
            step = state.f_bavail * state.f_frsize
            while step >= 4096:
                try:
                    os.posix_fallocate(file.fileno(), file.seek(0, os.SEEK_END), step)
                except OSError:
                    step //= 2

    def free(self) -> None:
        """Free the space that ``fill`` took. Raises RuntimeError if the disk remains full."""
        ballast = self.mount_point / "ballast"
        if not ballast.exists():
            return
        size_bytes = ballast.stat().st_size
        # Unlinking frees nothing while any process has the file open.
        os.truncate(ballast, 0)
        ballast.unlink()
        state = os.statvfs(self.mount_point)
        if state.f_bavail * state.f_frsize < size_bytes // 2:
            raise RuntimeError(f"{self.mount_point} is still full after {size_bytes} bytes of ballast were removed")

    def freeze(self) -> None:
        """Stall every write and sync."""
        command("fsfreeze", "-f", str(self.mount_point))
        self._frozen = True

    def thaw(self) -> None:
        """Unfreeze the file system if it is frozen."""
        if self._frozen:
            command("fsfreeze", "-u", str(self.mount_point))
            self._frozen = False

    def copy_as_after_power_cut(self) -> None:
        """Copy the disk without the page cache. The node must be paused, and must be killed afterwards."""
        after = self._images / f"{self.mount_point.parent.name}.{self._generation + 1}"
        command("cp", "--sparse=always", str(self._image), str(after))

    def become_copy(self) -> None:
        """Replace the disk with the copy. The node must have exited."""
        command("umount", str(self.mount_point))
        self._image.unlink()
        self._generation += 1
        self._mount()

    def drop(self) -> None:
        """Delete the disk to free its memory. The node must have exited."""
        command("umount", str(self.mount_point))
        self._image.unlink()
