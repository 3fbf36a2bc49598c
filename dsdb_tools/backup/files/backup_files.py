"""What a place for backups must be able to do, whatever it is."""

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
    """The files below one place, by paths relative to it. Methods raise OSError, those of a bucket ShellError too."""

    keeps_content: ClassVar[bool]
    """Whether the place itself notices and mends files that change, so that old ones need not be read again."""

    def __init__(self, place: str) -> None:
        self.place = place
        """The place in messages, without options and credentials."""

    def shown(self, path: str) -> str:
        """A file in messages."""
        return f"{self.place}/{path}"

    @abstractmethod
    def names(self) -> list[str]:
        """Names of the files and directories at the top; none where the place does not exist yet."""

    @abstractmethod
    def sizes(self) -> dict[str, int]:
        """Size of every file in a directory, by path."""

    @abstractmethod
    def read(self, path: str) -> bytes:
        """The content of a small file. Raises FileNotFoundError."""

    @abstractmethod
    def write(self, path: str, content: bytes) -> None:
        """Write a small file that only the owner of the place may read; after a crash it is whole or not there."""

    @abstractmethod
    def create(self, path: str) -> AbstractContextManager[BinaryIO]:
        """A new file to write to, durable at the end of the block."""

    @abstractmethod
    def rename(self, path: str, new_path: str) -> None:
        """Rename a file at the top; after a crash both names may be there, never none."""

    @abstractmethod
    def remove(self, paths: Iterable[str]) -> None:
        """Remove files, missing ones too, and the directories that become empty."""

    @abstractmethod
    def remove_tree(self, name: str) -> None:
        """Remove a directory at the top with all its files; nothing happens where it is missing."""

    @abstractmethod
    def near(self, paths: Iterable[str]) -> AbstractContextManager[Mapping[str, Path]]:
        """The files on a disk of this machine, by path, during the block. The paths of missing files lead nowhere."""

    @abstractmethod
    def locked(self) -> AbstractContextManager[None]:
        """Make the place, and exclude other backups from writing to it. Raises ShellError where one is under way."""

    @abstractmethod
    def is_locked(self) -> bool:
        """Whether the lock of this process still holds: then nobody else has written files since."""

    @abstractmethod
    def protect(self, name: str) -> AbstractContextManager[str]:
        """Announce during the block that a top-level file is being read, even if it is renamed in the meantime.

        Yields an empty string, or the reason why other programs cannot be told. The file need not exist.
        """

    @abstractmethod
    def protected(self, names: Mapping[str, str]) -> set[str]:
        """Return the keys of ``names`` that a reader protects, and remove expired leases. Requires the lock.

        ``names`` maps the name that a reader would have given to ``protect`` to the current name of the file.
        """

    @abstractmethod
    def is_full(self, error: BaseException) -> bool:
        """Return whether an error means that this destination has no space left."""


@contextlib.contextmanager
def name_file_in_errors(path: Path) -> Iterator[None]:
    """Add the file name to an OSError of the block that has none, such as the error of a full disk."""
    try:
        yield
    except OSError as error:
        if error.errno is None or error.filename is not None:
            raise
        raise OSError(error.errno, error.strerror, str(path)) from error
