"""Keeps recent daemon log lines in memory, for users who cannot read the log file, as in a container."""

from __future__ import annotations

import threading
from collections import deque


class RecentLog:
    """A thread-safe buffer of the most recent log lines, limited to ``max_chars`` in total."""

    def __init__(self, max_chars: int) -> None:
        self._max_chars = max_chars
        self._chars = 0
        self._lines: deque[str] = deque()
        self._lock = threading.Lock()

    def add(self, line: str) -> None:
        """Add a line, evicting the oldest lines if the buffer is full."""
        with self._lock:
            self._lines.append(line)
            self._chars += len(line)
            while self._chars > self._max_chars:
                self._chars -= len(self._lines.popleft())

    def lines(self) -> list[str]:
        """Return the buffered lines, oldest first."""
        with self._lock:
            return list(self._lines)
