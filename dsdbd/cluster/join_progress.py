"""Progress reporting for a node that is joining or bootstrapping a cluster."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec
import structlog

if TYPE_CHECKING:
    from collections.abc import Callable

log = structlog.get_logger("formation")
_LOG_INTERVAL_S = 30.0
_MAX_REMEMBERED = 64
"""The maximum number of messages tracked to suppress repeated log lines."""


class JoinProgress(msgspec.Struct):
    """The reason why a starting node has not joined a cluster yet, for ``/health``, ``/cluster/hello`` and the log."""

    waiting: str = "starting"
    heard: frozenset[str] = frozenset()
    on_change: Callable[[str], None] | None = None
    _said_s: dict[str, float] = msgspec.field(default_factory=dict)

    def say(self, message: str) -> None:
        """Report why the node cannot join a cluster yet, logging each message at most once every 30 s.

        A new message is logged immediately. The limit applies per message, because a node that contacts three peers
        gets three reasons in every round.
        """
        now_s = asyncio.get_running_loop().time()
        if message != self.waiting:
            self.waiting = message
            if self.on_change is not None:
                self.on_change(message)
        if now_s - self._said_s.get(message, -_LOG_INTERVAL_S) < _LOG_INTERVAL_S:
            return
        self._said_s.pop(message, None)
        if len(self._said_s) >= _MAX_REMEMBERED:
            del self._said_s[next(iter(self._said_s))]
        self._said_s[message] = now_s
        log.info("waiting", reason=message)
