"""Records a node's slowest queries of the last hour, to help diagnose high load.

Each ten-minute slice retains its slowest queries separately, so that a burst of slow queries does not evict the queries
from the rest of the hour. The caller supplies the current time.
"""

from __future__ import annotations

import heapq
from collections import deque
from typing import TYPE_CHECKING, NamedTuple, Protocol

import msgspec

from dsdbd.cluster.membership.messages import SlowQuery
from dsdbd.limits import MAX_SHOWN_QUERY_CHARS, MAX_SLOW_QUERIES
from dsdbd.text.redaction import redact

if TYPE_CHECKING:
    pass

SLOW_S = 0.1
"""The minimum duration of a query that is recorded in the slow query history."""
_HOUR_S = 3600.0
_SLICES = 6


class FinishedQuery(Protocol):
    """The attributes of a query that the slow query history records."""

    qid: int
    database: str
    started_s: float
    user: str
    address: str

    def text(self) -> str:
        """Return the text of the query."""


class _HeapEntry(NamedTuple):
    """A slow query in a heap ordered by duration. If durations are equal, the newer query ranks as slower."""

    duration_s: float
    qid: int
    ended_s: float
    query: SlowQuery


class _Slice(msgspec.Struct):
    number: int
    slowest: list[_HeapEntry]
    """A min-heap of queries ordered by duration, with the fastest query at the top."""


class SlowQueries:
    """The slow query history of a node. Must be used on the event loop."""

    def __init__(self) -> None:
        # Keep one extra ten-minute slice to cover a full hour, because the current slice is incomplete.
        self._slices: deque[_Slice] = deque(maxlen=_SLICES + 1)

    def add(self, query: FinishedQuery, ended: str, now_s: float, now_ns: int) -> None:
        """Record a finished query if it is among the slowest. The query text is built only in that case."""
        duration_s = now_s - query.started_s
        if duration_s <= SLOW_S:
            return
        number = int(now_s * _SLICES / _HOUR_S)
        if not self._slices or self._slices[-1].number != number:
            self._slices.append(_Slice(number, []))
        slowest = self._slices[-1].slowest
        if len(slowest) == MAX_SLOW_QUERIES:
            if duration_s < slowest[0].duration_s:
                return
            heapq.heappop(slowest)
        shown = SlowQuery(
            text=redact(query.text())[:MAX_SHOWN_QUERY_CHARS],
            database=query.database,
            user=query.user,
            address=query.address,
            started_ns=now_ns - round(duration_s * 1e9),
            duration_s=duration_s,
            ended=ended,
        )
        heapq.heappush(slowest, _HeapEntry(duration_s, query.qid, now_s, shown))

    def slowest(self, now_s: float) -> tuple[SlowQuery, ...]:
        """Return the slowest queries that finished within the last hour, slowest first."""
        recent = [kept for one in self._slices for kept in one.slowest if kept.ended_s > now_s - _HOUR_S]
        return tuple(kept.query for kept in heapq.nlargest(MAX_SLOW_QUERIES, recent))
