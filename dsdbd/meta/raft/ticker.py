"""Runs the Raft core's periodic work (its tick) on events and timers, and measures how late the timer fires."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from math import inf
from typing import Any, Final

import structlog

from dsdbd.meta.raft.faults import RaftStopped
from dsdbd.meta.raft.library import monotonic_s

log = structlog.get_logger("raft")

LAG_WINDOW_S: Final = 10.0
_REST_S: Final = 60.0
"""The period of a node without peers and without work. Only time-based log compaction depends on it."""


class Ticker:
    """Schedules the iterations (ticks) of the Raft core on the Raft thread.

    ``after_tick`` is called after each tick, and ``on_fatal`` after a fatal error.
    """

    def __init__(self, core: Any, after_tick: Callable[[], None], on_fatal: Callable[[], None]) -> None:
        self._core = core
        self._after_tick = after_tick
        self._on_fatal = on_fatal
        self._kicked = False
        self._stopped = self._is_resting = False
        self._timer: asyncio.TimerHandle | None = None
        self._announcement: asyncio.TimerHandle | None = None
        self._due_s = 0.0
        self._lag_s = self._previous_lag_s = 0.0
        self._window_end_s = 0.0
        self._last_error: str | None = None

    @property
    def lag_max_s(self) -> float:
        """The longest recent delay of the Raft thread's timer, over the current and previous measurement windows."""
        return max(self._lag_s, self._previous_lag_s)

    def start(self) -> None:
        """Start the periodic tick."""
        self._due_s = self._window_end_s = monotonic_s()
        self._periodic()

    def stop(self) -> None:
        """Stop ticking; idempotent."""
        self._stopped = True
        for timer in (self._timer, self._announcement):
            if timer is not None:
                timer.cancel()

    def kick(self) -> None:
        """Run the Raft core's tick as soon as the event loop is free; repeated calls are coalesced."""
        if not self._kicked and not self._stopped:
            self._kicked = True
            asyncio.get_running_loop().call_soon(self._tick)
        if self._is_resting and not self._stopped:
            assert self._timer is not None
            self._timer.cancel()
            self._schedule(is_resting=False)

    def _periodic(self) -> None:
        now_s, self._is_resting = monotonic_s(), False
        if now_s >= self._window_end_s:
            self._previous_lag_s, self._lag_s = self._lag_s, 0.0
            self._window_end_s = now_s + LAG_WINDOW_S
        self._lag_s = max(self._lag_s, now_s - self._due_s)
        self._tick()
        if not self._stopped:
            self._schedule(is_resting=self._core.is_at_rest())

    def _schedule(self, *, is_resting: bool) -> None:
        delay_s = _REST_S if is_resting else self._core.tick_delay_s()
        self._is_resting, self._due_s = is_resting, monotonic_s() + delay_s
        self._timer = asyncio.get_running_loop().call_later(delay_s, self._periodic)

    def _tick(self) -> None:
        self._kicked = False
        if self._stopped:
            return
        core = self._core
        try:
            core.doTick(0)
            self._last_error = None
        except OSError as error:
            core.storage_failed(error)
        except RaftStopped:
            pass
        except Exception as error:
            # A bug in one tick must not stop the heartbeats. Log it once, not on every tick.
            if str(error) != self._last_error:
                self._last_error = str(error)
                log.exception("Raft tick failed")
        if core.fatal is not None:
            self.stop()
            self._on_fatal()
            return
        if core.has_work():
            self.kick()
        self._schedule_announcement()
        self._after_tick()

    def _schedule_announcement(self) -> None:
        """Schedule a tick to send a new commit index to the followers, unless an earlier tick sends it first."""
        due_s = self._core.announce_commit_at_s
        if self._announcement is None and due_s < inf:
            delay_s = max(0.0, due_s - monotonic_s())
            self._announcement = asyncio.get_running_loop().call_later(delay_s, self._announce_commit)

    def _announce_commit(self) -> None:
        self._announcement = None
        if self._core.announce_commit_at_s < inf:
            self.kick()
