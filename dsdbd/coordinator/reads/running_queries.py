"""The queries that a node runs now: their ids, how many there may be, and how one is ended. Time is an argument."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

import msgspec

from dsdbd.cluster.membership.messages import QueryActivity
from dsdbd.coordinator.reads.slow_queries import SlowQueries
from dsdbd.errors import Overloaded, RequestError
from dsdbd.limits import MAX_RUNNING_QUERIES
from dsdbd.meta.show_tables import duration_text
from dsdbd.query import QueryCancelled
from dsdbd.text.redaction import redact

if TYPE_CHECKING:
    from collections.abc import Callable

INTERRUPTED = "query interrupted"
TIMED_OUT = "query-timeout limit exceeded"
_RUNNING, _KILLED = "running", "killed"
_ENDS = {INTERRUPTED: "killed", TIMED_OUT: "timed out"}
_UNITS_NS = (10**9, 10**6, 10**3)

Row = tuple[int, str, str, str, str]
"""A row of SHOW QUERIES: id, text, database, duration, status."""
COLUMNS = ("qid", "query", "database", "duration", "status")


class RunningQuery(msgspec.Struct, eq=False):
    """One request of a client. ``text`` makes its text without passwords, ``stop`` ends it for the given reason."""

    qid: int
    text: Callable[[], str]
    database: str
    started_s: float
    stop: Callable[[str], None]
    user: str = ""
    """The user who sent it; empty where no login is required."""
    address: str = ""
    """The client's address; empty for a query of this node."""
    databases: Callable[[], tuple[str, ...] | None] | None = None
    """Returns ``QueryActivity.databases``. If it is not set, only the query's user and administrators see the query."""
    ended_by: str = ""
    """The reason why it was told to stop; empty while it was not."""


class RunningQueries:
    """The queries of one node, numbered from 1 since its start; for its event loop."""

    def __init__(self) -> None:
        self._queries: dict[int, RunningQuery] = {}
        self._last = 0
        self._finished = self._killed = self._timed_out = self._refused = 0
        self._duration_s = 0.0
        self.slow = SlowQueries()

    def begin(
        self,
        text: Callable[[], str],
        database: str,
        now_s: float,
        stop: Callable[[str], None],
        *,
        most: int = 0,
        reads_points: bool = True,
        user: str = "",
        address: str = "",
        databases: Callable[[], tuple[str, ...] | None] | None = None,
    ) -> RunningQuery:
        """Add a query. ``most`` is how many there may be, this one included; 0 for any number.

        Raises QueryCancelled if that limit is reached, and Overloaded at the fixed limit if the query ``reads_points``.
        """
        if 0 < most <= len(self._queries):
            self._refused += 1
            raise QueryCancelled(f"max-concurrent-queries limit exceeded({len(self._queries)}, {most})")
        if reads_points and len(self._queries) >= MAX_RUNNING_QUERIES:
            self._refused += 1
            raise Overloaded(
                f"the query was rejected because {MAX_RUNNING_QUERIES} queries are running or waiting on this node "
                "(MAX_RUNNING_QUERIES); retry later, or find the cause with SHOW QUERIES"
            )
        self._last += 1
        query = RunningQuery(self._last, text, database, now_s, stop, user, address, databases)
        self._queries[query.qid] = query
        return query

    def end(self, query: RunningQuery, now_s: float, now_ns: int, *, is_broken_off: bool = False) -> None:
        """Remove a query; ``is_broken_off``: its client did not get the whole answer."""
        if self._queries.pop(query.qid, None) is not None:
            self._finished += 1
            self._duration_s += max(now_s - query.started_s, 0.0)
            self.slow.add(query, _ENDS.get(query.ended_by, "broken off" if is_broken_off else "done"), now_s, now_ns)

    def kill(self, qid: int, user: str = "") -> None:
        """End a query, of ``user`` where one is given; it stays listed until its request has ended.

        Raises RequestError for one that is not running, or is another user's.
        """
        query = self._queries.get(qid)
        if query is None or (user and query.user != user):
            raise RequestError(f"no such query id: {qid}")
        if query.ended_by:
            raise RequestError("already killed")
        self._killed += 1
        self._stop(query, INTERRUPTED)

    def time_out(self, query: RunningQuery) -> None:
        """End a query that took longer than it may."""
        if query.qid in self._queries and not query.ended_by:
            self._timed_out += 1
            self._stop(query, TIMED_OUT)

    @staticmethod
    def _stop(query: RunningQuery, reason: str) -> None:
        query.ended_by = reason
        query.stop(reason)

    def listed(self, now_s: float, most: int | None = None) -> list[QueryActivity]:
        """Return the running queries, oldest first, without passwords. ``most`` limits their number."""
        return [
            QueryActivity(
                qid=query.qid,
                text=redact(query.text()),
                database=query.database,
                user=query.user,
                address=query.address,
                duration_s=max(now_s - query.started_s, 0.0),
                killed=bool(query.ended_by),
                databases=None if query.databases is None else query.databases(),
            )
            for query in itertools.islice(self._queries.values(), most)
        ]

    def stats(self) -> dict[str, int]:
        """Counters since the start, with the names of InfluxDB 1.x where it has them."""
        return {
            "queriesActive": len(self._queries),
            "queriesExecuted": self._last,
            "queriesFinished": self._finished,
            "queriesKilled": self._killed,
            "queriesRefused": self._refused,
            "queriesTimedOut": self._timed_out,
            "queryDurationNs": round(self._duration_s * 1e9),
        }


def row_of(query: QueryActivity) -> Row:
    """Return the SHOW QUERIES row of a query."""
    return query.qid, query.text, query.database, _age_text(query.duration_s), _KILLED if query.killed else _RUNNING


def _age_text(age_s: float) -> str:
    """A duration cut to its greatest unit of s, ms, µs: ``1m5s``, ``305ms``, ``89µs``."""
    age_ns = max(int(age_s * 1e9), 0)
    unit_ns = next((unit for unit in _UNITS_NS if age_ns >= unit), 1)
    return duration_text(age_ns - age_ns % unit_ns)
