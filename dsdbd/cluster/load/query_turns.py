"""Gives writes priority over queries on the event loop.

A small query runs within one iteration of the event loop. A write needs many iterations on each replica, and its WAL
thread needs the GIL several times. If every iteration also ran queries, a write would wait for dozens of them.

Queries therefore start in turns. While a write is in progress, each turn is followed by a pause, in which the write can
take all the steps that are ready. The pause is short, so a write that waits for a disk or a peer cannot starve queries.
"""

from __future__ import annotations

import asyncio
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from dsdbd.cluster.load.fair_slots import FairQueue
from dsdbd.system.process.query_job import current_job

if TYPE_CHECKING:
    from collections.abc import Callable


class _Pace(NamedTuple):
    """The queries per turn while a write is in progress, and the longest pause after each turn."""

    queries: int
    pause_s: float


_QUERIES_PER_TURN = 4
_SINGLE_NODE = _Pace(2, 0.001)
_CLUSTER = _Pace(1, 0.002)
"""A replicated write takes more steps, and each query also occupies the nodes that the write waits for."""


class QueryTurns:
    """Decides when the queries of a node start, in turn by user and database. Must be used on the event loop."""

    def __init__(self, is_cluster: Callable[[], bool]) -> None:
        self._is_cluster = is_cluster
        self.is_contended = False
        """Whether a short query is overtaking others. Each of its steps then waits for only one other query."""
        self._writes = 0
        self._started = 0
        """The number of queries in the current turn, which includes its pause."""
        self._pause: asyncio.TimerHandle | None = None
        self._for_clients = FairQueue()
        self._for_peers = FairQueue()
        self._queues = [self._for_peers, self._for_clients]
        """The queues alternate, so that a backlog of this node's clients does not stall the queries of other nodes."""

    @cached_property
    def _loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()  # In Python 3.11, this makes a system call.

    def begin_write(self) -> None:
        """Give priority to a write until the matching call of ``end_write``."""
        self._writes += 1

    def end_write(self) -> None:
        """Record that a write has succeeded or failed."""
        self._writes -= 1
        if not self._writes and self._pause is not None:
            self._pause.cancel()
            self._pause = None
            # Let the write send its response first.
            self._loop.call_soon(self._start_turn)

    def request(self, *, is_for_peer: bool = False) -> asyncio.Future[None] | None:
        """Return None if a query may start now, and otherwise a future to await, which may be cancelled."""
        # Queries wait only during a turn.
        if self._started and (self._is_full() or self._for_clients or self._for_peers):
            return (self._for_peers if is_for_peer else self._for_clients).add(current_job.get().tenant)
        if not self._started:
            self._loop.call_soon(self._end_turn)
        self._started += 1
        return None

    def _pace(self) -> _Pace:
        return _CLUSTER if self._is_cluster() else _SINGLE_NODE

    def _is_full(self) -> bool:
        if self.is_contended:
            return self._started > 0
        return self._started >= (self._pace().queries if self._writes else _QUERIES_PER_TURN)

    def _end_turn(self) -> None:
        if self._writes:
            self._pause = self._loop.call_later(self._pace().pause_s, self._start_turn)
        else:
            self._start_turn()

    def _start_turn(self) -> None:
        self._started, self._pause = 0, None
        while (queue := self._queues[0] or self._queues[1]) and not self._is_full():
            if queue.serve(next(queue.tenants())):
                self._started += 1
                self._queues.reverse()
        if self._started:
            self._loop.call_soon(self._end_turn)
