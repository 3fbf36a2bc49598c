"""The interface that every backup destination implements."""

from __future__ import annotations

import contextlib
from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, ClassVar

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping
    from contextlib import AbstractContextManager
    from pathlib import Path
    from typing import BinaryIO


class BackupFiles(ABC):
    """The files in a backup destination, by relative path. Methods raise OSError, or ShellError for a bucket."""

    keeps_content: ClassVar[bool]
    """True if the storage guarantees the integrity of its files, so that old files need not be verified again."""

    def __init__(self, place: str) -> None:
        self.place = place
        """The name of the destination for messages, without options or credentials."""

    def shown(self, path: str) -> str:
        """Return the full name of a file, for use in messages."""
        return f"{self.place}/{path}"

    @abstractmethod
    def names(self) -> list[str]:
        """Return the names of the top-level files and directories, or an empty list if the destination is missing."""

    @abstractmethod
    def sizes(self) -> dict[str, int]:
        """Return the size of every file in the destination's subdirectories, by path."""

    @abstractmethod
    def read(self, path: str) -> bytes:
        """Return the contents of a small file. Raises FileNotFoundError if it does not exist."""

    @abstractmethod
    def write(self, path: str, content: bytes) -> None:
        """Atomically write a small file that only the destination's owner can read."""

    @abstractmethod
    def create(self, path: str) -> AbstractContextManager[BinaryIO]:
        """Create a file and open it for writing. The file is durable when the ``with`` block exits."""

    @abstractmethod
    def rename(self, path: str, new_path: str) -> None:
        """Rename a top-level file. After a crash, the file exists under at least one of the two names."""

    @abstractmethod
    def remove(self, paths: Iterable[str]) -> None:
        """Remove files, ignoring missing files, and remove any directories that become empty."""

    @abstractmethod
    def remove_tree(self, name: str) -> None:
        """Remove a top-level directory and its contents, if it exists."""

    @abstractmethod
    def near(self, paths: Iterable[str]) -> AbstractContextManager[Mapping[str, Path]]:
        """Make the given backup files available at local paths during the ``with`` block.

        The local path of a missing file does not exist.
        """

    @abstractmethod
    def locked(self) -> AbstractContextManager[None]:
        """Create the backup destination and lock it against other backups.

        Raises ShellError if a backup is in progress.
        """

    @abstractmethod
    def is_locked(self) -> bool:
        """Return True if this process still holds the destination's lock, so no other backup has written files."""

    @abstractmethod
    def protect(self, name: str) -> AbstractContextManager[str]:
        """Mark a backup's manifest or other top-level file as being read, so that ``-keep`` does not remove the backup.

        The mark lasts for the ``with`` block, even if the file is renamed in the meantime. Yields an empty string, or
        the reason why the file cannot be protected. The file need not exist.
        """

    @abstractmethod
    def protected(self, names: Mapping[str, str]) -> set[str]:
        """Return the names of the backup files that a reader has marked as in use with ``protect``.

        ``names`` maps the name that a reader would have passed to ``protect`` to the file's current name, and the
        result is a subset of its keys. Expired reader leases are removed. The caller must hold the destination's lock.
        """

    @abstractmethod
    def is_full(self, error: BaseException) -> bool:
        """Return whether an error means that this destination has no space left."""


@contextlib.contextmanager
def name_file_in_errors(path: Path) -> Iterator[None]:
    """Add the file name to any OSError raised in the ``with`` block that lacks one, such as a disk-full error."""
    try:
        yield
    except OSError as error:
        if error.errno is None or error.filename is not None:
            raise
        raise OSError(error.errno, error.strerror, str(path)) from error
