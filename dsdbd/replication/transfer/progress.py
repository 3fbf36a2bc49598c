"""The progress of incoming shard transfers, for SHOW REPAIRS, the CLI and /health. Performs no I/O."""

from __future__ import annotations

from typing import Any

import msgspec

WAITING, COPYING, COMPARING, DONE, FAILED = "waiting", "copying", "comparing", "done", "failed"
CANCELLED = "cancelled"


class MoveProgress(msgspec.Struct):
    """The progress of one shard transfer. ``replaces`` is the owner being replaced, or 0 for an added replica."""

    shard_id: int
    database: str
    policy: str
    to_node: int
    replaces: int
    from_node: int = 0
    state: str = WAITING
    done_bytes: int = 0
    total_bytes: int = 0
    started_ns: int = 0
    ended_ns: int = 0
    error: str = ""
    phases_s: dict[str, float] = msgspec.field(default_factory=dict)
    """The seconds spent in each phase: ``waiting``, ``listing``, ``files``, ``comparing`` and ``completing``."""
    is_automatic: bool = False
    _phase: str = WAITING
    _phase_s: float = 0.0

    def enter(self, phase: str, now_s: float) -> None:
        """Start the given phase of the shard transfer, and record the duration of the phase that ends."""
        if self._phase_s:
            self.phases_s[self._phase] = self.phases_s.get(self._phase, 0.0) + now_s - self._phase_s
        self._phase, self._phase_s = phase, now_s

    def as_row(self) -> dict[str, Any]:
        """Return the progress as a dictionary, for JSON output and tables."""
        return {
            "shard": self.shard_id,
            "database": self.database,
            "retention_policy": self.policy,
            "from": self.from_node or None,
            "to": self.to_node,
            "replaces": self.replaces or None,
            "state": self.state,
            "bytes": self.done_bytes,
            "total_bytes": self.total_bytes,
            "started_ns": self.started_ns or None,
            "ended_ns": self.ended_ns or None,
            "error": self.error,
        }
