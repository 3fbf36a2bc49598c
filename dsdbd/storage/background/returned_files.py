"""Adds a segment to its shard when the operator puts it back in the place of a missing or corrupt file."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from pathlib import Path

from dsdbd.errors import CorruptData, DSDBError
from dsdbd.storage.problems import MISSING_SUFFIX, Quarantined
from dsdbd.storage.segment.file_name import parse_segment_name
from dsdbd.storage.shard.shard import Shard


class ReturnedFiles:
    """Watches the original paths of quarantined segments, even after the operator has cleared their reports."""

    def __init__(self, find: Callable[[int], Shard | None], on_new_file: Callable[[Shard], None]) -> None:
        self._find = find
        self._on_new_file = on_new_file
        self._watched: dict[Path, int] = {}
        self._examined: dict[Path, tuple[int, int]] = {}
        """The size and the change time of each file when it was last examined."""

    def watch(self, problem: Quarantined) -> None:
        """Start watching the original path of a file in ``corrupt/``. Thread-safe."""
        name = problem.path.name.removesuffix(MISSING_SUFFIX)
        if problem.shard_id is not None and parse_segment_name(name) is not None:
            self._watched[problem.path.parent.with_name(name)] = problem.shard_id

    def adopt(self) -> None:
        """Add the watched files that exist and are intact. A file that fails is tried again by a later call."""
        for path, shard_id in self._watched.copy().items():
            if (shard := self._find(shard_id)) is None:
                del self._watched[path]
                continue
            with contextlib.suppress(OSError, DSDBError):
                stat = path.stat()
                if self._examined.get(path) != (version := (stat.st_size, stat.st_ctime_ns)):
                    with contextlib.suppress(CorruptData):  # The copy may be incomplete.
                        shard.files.adopt_returned(path)
                        self._on_new_file(shard)
                    self._examined[path] = version
