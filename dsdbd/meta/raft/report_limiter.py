"""Rate limiting for repeated reports of the same peer problem."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Final

REPEAT_AFTER_S: Final = 60.0
_MAX_REMEMBERED: Final = 256


class ReportLimiter:
    """Allows each distinct report once a minute, and limits the number of distinct reports."""

    def __init__(self) -> None:
        self._reported_s: dict[Hashable, float] = {}

    def allow(self, key: Hashable, now_s: float) -> bool:
        """Return True if ``key`` may be reported at ``now_s``, and record the report."""
        told_s = self._reported_s.get(key)
        if told_s is not None and now_s - told_s < REPEAT_AFTER_S:
            return False
        self._reported_s.pop(key, None)
        if len(self._reported_s) >= _MAX_REMEMBERED:
            oldest = next(iter(self._reported_s))
            if now_s - self._reported_s[oldest] < REPEAT_AFTER_S:
                return False
            del self._reported_s[oldest]
        self._reported_s[key] = now_s
        return True
