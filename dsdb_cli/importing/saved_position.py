"""Remembers on disk how far an import is, so that the same command goes on where it broke off.

One small file for each pair of source and cluster, in ``~/.dsdb_imports``: beside the history of the shell, because a
source may be a server, or lie where nothing can be written. It is deleted when the import is complete.
"""

from __future__ import annotations

import hashlib
import json
import time
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from pathlib import Path

SAVE_INTERVAL_S = 1.0


@dataclass(slots=True)
class Progress:
    """How far an import is.

    Attributes:
        position: Where the source continues.
        started_ns: When the first run started, which is the timestamp of points that have none.
        accepted: The number of rows that the cluster acknowledged.
        rejected: The number of rows that the source or the cluster rejected.
        rejected_points: How many of the rejected rows were well-formed points.
        errors: The number of errors that are not about rows, such as failed statements.
        skipped: The number of skipped rows for each reason.

    """

    position: str = ""
    started_ns: int = field(default_factory=time.time_ns)
    accepted: int = 0
    rejected: int = 0
    rejected_points: int = 0
    errors: int = 0
    skipped: Mapping[str, int] = field(default_factory=dict)

    def reject(self, rows: int) -> None:
        """Count rejected rows, or one other error if ``rows`` is 0."""
        self.rejected += rows
        self.errors += not rows

    def skip(self, reason: str, rows: int) -> None:
        """Count skipped rows. Copies of this object are not affected."""
        self.skipped = {**self.skipped, reason: self.skipped.get(reason, 0) + rows}


class SavedPosition:
    """The file of one import. ``key`` has everything that decides what is read and where it goes."""

    def __init__(self, directory: Path, key: tuple[str, ...]) -> None:
        self.path = directory / f"{hashlib.sha256(json.dumps(key).encode()).hexdigest()[:16]}.json"
        self._key = list(key)
        self._saved_s = 0.0

    def load(self) -> Progress:
        """Return the progress of an interrupted run, or no progress if there is no readable file."""
        try:
            document = json.loads(self.path.read_text(encoding="utf-8"))
            return Progress(**document["progress"])
        except (OSError, ValueError, KeyError, TypeError):
            return Progress()

    def save(self, progress: Progress, *, at_once: bool = False) -> bool:
        """Write the progress, at most once a second unless ``at_once``; whether it is on disk."""
        now_s = time.monotonic()
        if not at_once and now_s - self._saved_s < SAVE_INTERVAL_S:
            return True
        self._saved_s = now_s
        fresh = self.path.with_suffix(".new")
        try:
            self.path.parent.mkdir(mode=0o700, exist_ok=True)
            # Replaced whole: a crash leaves the old file or the new one.
            fresh.write_text(json.dumps({"import": self._key, "progress": asdict(progress)}) + "\n", encoding="utf-8")
            fresh.replace(self.path)
        except OSError:
            return False
        return True

    def clear(self) -> None:
        """Forget the import, which is complete."""
        self.path.unlink(missing_ok=True)
