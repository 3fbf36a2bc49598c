"""Rate limiting in bytes per second. This module performs no I/O."""

from __future__ import annotations

_BURST_S = 0.1


class RateLimiter:
    """Limits throughput, allowing bursts of a tenth of a second. The caller supplies the current time."""

    def __init__(self, bytes_per_s: int) -> None:
        """Set the limit in bytes per second; 0 means unlimited."""
        self._bytes_per_s = bytes_per_s
        self._free_s = 0.0

    def wait_s(self, size_bytes: int, now_s: float) -> float:
        """Account for ``size_bytes`` transferred at ``now_s`` and return the seconds to wait."""
        if not self._bytes_per_s:
            return 0.0
        self._free_s = max(self._free_s, now_s - _BURST_S) + size_bytes / self._bytes_per_s
        return max(0.0, self._free_s - now_s)
