"""Saves the progress of an import, so that running the same command again resumes it.

Each pair of source and cluster has one small checkpoint file in ``~/.dsdb_imports``. It is deleted when the import
completes.
"""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, fields

from dsdb_cli.importing.state_file import save_state, state_file
from dsdb_cli.importing.table_options import TableOptions

SAVE_INTERVAL_S = 1.0
_OPTIONS_OF_0_3 = (
    "time", "zone", "dates", "decimal", "types", "encoding", "keeps_last", "header", "names", "delimiter",
    "time_format", "missing",
)  # fmt: skip


def table_key(options: TableOptions) -> str:
    """Return the table flags as a part of an import's key.

    A flag that is newer than version 0.3.0 appears only if it was given, so that an upgrade does not change the key.
    """
    flags = sorted(one.name for one in fields(options) if one.repr and one.name not in _OPTIONS_OF_0_3)
    given = [name for name in flags if getattr(options, name) != getattr(TableOptions(), name)]
    return f"TableOptions({', '.join(f'{name}={getattr(options, name)!r}' for name in (*_OPTIONS_OF_0_3, *given))})"


@dataclass(slots=True)
class Progress:
    """The progress of an import.

    Attributes:
        position: The position at which the source resumes.
        started_ns: The start time of the first run, which is used for points without a timestamp.
        accepted: The number of rows that the cluster acknowledged.
        rejected: The number of rows that the source or the cluster rejected.
        rejected_points: The number of rejected rows that were well-formed points.
        errors: The number of errors that are not about rows, such as failed statements.
        skipped: The number of skipped rows for each reason.
        duplicates: The number of verified rows that repeat another row.
        missing: The number of verified rows that the cluster did not return.
        unverified: The reason why a window could not be verified, if any.
    """

    position: str = ""
    started_ns: int = field(default_factory=time.time_ns)
    accepted: int = 0
    rejected: int = 0
    rejected_points: int = 0
    errors: int = 0
    skipped: Mapping[str, int] = field(default_factory=dict)
    duplicates: int = 0
    missing: int = 0
    unverified: str = ""

    def reject(self, rows: int) -> None:
        """Add ``rows`` to the rejected row count. If ``rows`` is 0, increment the general error count instead."""
        self.rejected += rows
        self.errors += not rows

    def skip(self, reason: str, rows: int) -> None:
        """Add ``rows`` to the number of rows skipped for ``reason``, without affecting copies of this object."""
        self.skipped = {**self.skipped, reason: self.skipped.get(reason, 0) + rows}


class SavedPosition:
    """The checkpoint file of one import. ``key`` identifies the source, the destination and the options."""

    def __init__(self, key: tuple[str, ...]) -> None:
        self.path = state_file(key, ".json")
        self._key = list(key)
        self._saved_s = 0.0

    def load(self) -> Progress:
        """Return the progress of an interrupted run, or empty progress if there is no readable checkpoint file."""
        try:
            document = json.loads(self.path.read_text(encoding="utf-8"))
            return Progress(**document["progress"])
        except (OSError, ValueError, KeyError, TypeError):
            return Progress()

    def save(self, progress: Progress, *, at_once: bool = False) -> None:
        """Save the progress, at most once a second unless ``at_once`` is true. A failed write is ignored."""
        now_s = time.monotonic()
        if at_once or now_s - self._saved_s >= SAVE_INTERVAL_S:
            self._saved_s = now_s
            save_state(self.path, {"import": self._key, "progress": asdict(progress)})

    def clear(self) -> None:
        """Delete the checkpoint file, unless its directory is read-only or inaccessible."""
        with contextlib.suppress(OSError):
            self.path.unlink()
