"""The history: requests and their outcomes, faults and samples, as JSON lines for the checkers."""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

OK, REFUSED, UNKNOWN = "ok", "refused", "unknown"
"""Request outcomes: it took effect, it did not take effect, or it may take effect now or later."""


class History:
    """A thread-safe history writer. Times are in seconds on the host's monotonic clock."""

    def __init__(self, path: Path) -> None:
        self._file = path.open("w", buffering=1 << 20)
        self._lock = threading.Lock()

    def add(self, kind: str, **fields: Any) -> None:
        """Add a record; ``t`` is the current time."""
        line = json.dumps({"kind": kind, "t": round(time.monotonic(), 4), **fields}, separators=(",", ":"))
        with self._lock:
            self._file.write(line + "\n")

    def flush(self) -> None:
        """Write buffered records to the file."""
        with self._lock:
            self._file.flush()

    def close(self) -> None:
        """Close the file."""
        with self._lock:
            self._file.close()


def read(path: Path, start: int = 0) -> Iterator[dict[str, Any]]:
    """Read the records from byte ``start`` on."""
    with path.open("rb") as file:
        file.seek(start)
        for line in file:
            yield json.loads(line)
