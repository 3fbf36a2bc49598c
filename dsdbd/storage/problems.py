"""Storage problems to report to the operator. A problem with a file is reported while the file exists."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING, Self

from dsdbd.system.disk.durable_files import TEMPORARY_SUFFIX

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

CORRUPT_DIR = "corrupt"
STATE_SUFFIX = ".state"
MISSING_SUFFIX = ".missing"
"""The suffix of an empty file in ``corrupt/`` that represents a segment which has disappeared."""


class FileProblem(str):
    """A problem message that is associated with the file or directory ``path``."""

    path: Path

    def __new__(cls, message: str, path: Path) -> Self:
        """Create a problem message with an associated path."""
        problem = super().__new__(cls, message)
        problem.path = path
        return problem


class Quarantined(FileProblem):
    """A problem message about a quarantined file. ``shard_id`` is None for a WAL file, which shards share."""

    shard_id: int | None

    def __new__(cls, message: str, path: Path, shard_id: int | None = None) -> Self:
        """Create a problem message with an associated path and shard ID."""
        problem = super().__new__(cls, message, path)
        problem.shard_id = shard_id
        return problem


def quarantined_in(directory: Path, shard_id: int | None = None) -> Iterator[Quarantined]:
    """Yield a problem for each file in the directory's ``corrupt/`` subdirectory."""
    for path in sorted((directory / CORRUPT_DIR).glob("*")):
        if path.suffix == MISSING_SUFFIX:
            yield Quarantined(f"the file {path} marks a data file that has disappeared", path, shard_id)
        elif not path.name.endswith((STATE_SUFFIX, TEMPORARY_SUFFIX)):
            yield Quarantined(f"the corrupt file {path} was quarantined, and its rows are not served", path, shard_id)


def state_path(path: Path) -> Path:
    """Return the file that records whether the rows of a quarantined file were repaired."""
    return path.with_name(path.name + STATE_SUFFIX)


def quarantine_path_for(path: Path) -> Path:
    """Return a path in ``corrupt/`` for a file, avoiding earlier files of the same name. Raises OSError."""
    found, number = path.parent / CORRUPT_DIR / path.name, 0
    while state_path(found).exists() or (found.exists() and not found.samefile(path)):
        number += 1
        found = found.with_name(f"{path.stem}.{number}{path.suffix}")
    return found


class Problems:
    """A thread-safe, bounded collection of the most recent problems of a store."""

    def __init__(self, max_count: int) -> None:
        self._max_count = max_count
        self._lock = threading.Lock()
        self._by_subject: dict[Path | str, str] = {}

    def add(self, problem: str) -> bool:
        """Record a problem, and return whether it is new."""
        subject = problem.path if isinstance(problem, FileProblem) else problem
        with self._lock:
            if subject in self._by_subject:
                return False
            self._by_subject[subject] = problem
            if len(self._by_subject) > self._max_count:
                del self._by_subject[next(iter(self._by_subject))]
            return True

    def current(self) -> list[str]:
        """Return the current problems, discarding those whose file no longer exists."""
        with self._lock:
            problems = list(self._by_subject.values())
        gone = [one for one in problems if isinstance(one, FileProblem) and not may_exist(one.path)]
        with self._lock:
            for one in gone:
                self._by_subject.pop(one.path, None)
            return list(self._by_subject.values())


def may_exist(path: Path) -> bool:
    """Return False only if the file is known not to exist."""
    try:
        path.stat()
    except OSError as error:
        return not isinstance(error, FileNotFoundError | NotADirectoryError)
    return True
