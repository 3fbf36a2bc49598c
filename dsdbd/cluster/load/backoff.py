"""Exponential backoff between retries after consecutive failures. This module performs no I/O."""

from __future__ import annotations

from typing import NamedTuple


class Backoff(NamedTuple):
    """A retry delay that starts at ``first_s`` and doubles with each failure, up to ``longest_s``."""

    first_s: float
    longest_s: float

    def pause_s(self, failures: int) -> float:
        """Return the delay after ``failures`` consecutive failures; values below 1 are treated as 1."""
        # Without a bound the power overflows after a thousand failures.
        return min(self.longest_s, self.first_s * 2.0 ** min(max(failures, 1) - 1, 30))
