"""Decides which queries of a node compute, in all query languages and for all coordinators.

Queues alone cannot protect a dashboard, because it also shares the CPUs and the GIL with the reports that are already
running. While several tenants use the node, the scheduler therefore pauses queries:

- A query pauses for the short queries of other tenants, for at most half of the time.
- The long queries of one user take turns on half of the CPUs, so that few threads have to reach a checkpoint when a
  short query arrives. The user's short queries take separate turns, on all CPUs.

The queries of a lone tenant are never paused.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import Counter
from typing import TYPE_CHECKING

from dsdbd.cluster.load.query_turns import QueryTurns
from dsdbd.system.process.query_job import QueryJob, Tenant, current_job

if TYPE_CHECKING:
    from collections.abc import Callable

_SHORT_S = 0.25
"""The age up to which a query is short."""
_LATE_S, _LATE_FACTOR = 2.0, 16
"""Up to this age, a query still pauses tenants with this many times its load, which may be the reason for its age."""
_FREE_S = 0.01
"""The age up to which a query needs no turn."""
_MIN_LEAD_S = 0.1
"""How far the load of a tenant must exceed twice that of another before its short queries pause too.

Every report starts as a short query, and must not pause the panels that are already running.
"""
_TURN_S, _TICK_S = 0.1, 0.025
_MAX_CREDIT_S = 1.0
"""How long short queries can keep the others paused without a break."""
_SHARED_S = 35.0
"""How long a node counts as shared after a second tenant has used it. It exceeds common refresh intervals."""


class QueryScheduler:
    """The scheduler of a node's queries. Must be used on the event loop.

    Attributes:
        turns: Decides when queries may use the event loop.
    """

    def __init__(self, cpus: int, is_cluster: Callable[[], bool]) -> None:
        self.turns = QueryTurns(is_cluster)
        self.on_begin: Callable[[], None] = lambda: None
        self._cpus = cpus
        self._jobs: dict[Tenant, dict[QueryJob, None]] = {}
        """The unfinished queries of each tenant, oldest first."""
        self._computing: dict[QueryJob, int] = {}
        self._in_turn: set[QueryJob] = set()
        self._last_tenant: Tenant | None = None
        self._shared_until_s = -math.inf
        self._credit_s, self._decided_s, self._is_yielding = _MAX_CREDIT_S, 0.0, False
        self._timer: asyncio.TimerHandle | None = None

    def begin(self, tenant: Tenant, age_s: float = 0.0) -> QueryJob:
        """Register a query, which becomes the job of the current task. Always call ``end`` later."""
        self.on_begin()
        now_s = time.monotonic()
        current_job.set(job := QueryJob(tenant, now_s - age_s))
        self._jobs.setdefault(tenant, {})[job] = None
        if tenant.user and tenant.database:  # No dashboard waits for the other queries, such as continuous queries.
            if self._last_tenant not in (None, tenant) or len(self._jobs) > 1:
                self._shared_until_s = now_s + _SHARED_S
            self._last_tenant = tenant
        if self._computing:
            self._decide()
        return job

    def end(self, job: QueryJob) -> None:
        """Unregister a query. Threads that still work for it are no longer paused."""
        job.has_ended = True
        del self._jobs[job.tenant][job]
        if not self._jobs[job.tenant]:
            del self._jobs[job.tenant]
        self._computing.pop(job, None)
        job.resume()
        if self._computing:
            # Let the query send its response first.
            asyncio.get_running_loop().call_soon(self._decide)

    def note_work(self, job: QueryJob, change: int) -> None:
        """Record that a thread or a process has started (1) or stopped (-1) computing for a query."""
        if job.has_ended:
            return
        self._computing[job] = count = self._computing.get(job, 0) + change
        if not count:
            del self._computing[job]
            job.resume()
        self._decide()

    def _decide(self) -> None:
        now_s = time.monotonic()
        is_shared = now_s < self._shared_until_s or len(self._jobs) > 1
        if not is_shared and self._timer is None:
            return
        passed_s, self._decided_s = now_s - self._decided_s, now_s
        self._credit_s = min(self._credit_s + (-passed_s if self._is_yielding else passed_s), _MAX_CREDIT_S)
        yielding = self._yielding(now_s) if self._credit_s > 0 else set()
        self._is_yielding = self.turns.is_contended = bool(yielding)
        started = (job for job in self._computing if is_shared and now_s - job.started_s > _FREE_S)
        ready = {job for job in started if not job.is_waiting}
        self._pass_turns(ready, now_s)
        for job in self._computing:
            if job in yielding or (job in ready and job not in self._in_turn):
                job.pause()
            else:
                job.resume()
        if self._timer is None and self._computing:
            self._timer = asyncio.get_running_loop().call_later(_TICK_S, self._tick)

    def _tick(self) -> None:
        self._decide()
        self._timer = None
        if self._computing and (self._decided_s < self._shared_until_s or len(self._jobs) > 1):
            self._timer = asyncio.get_running_loop().call_later(_TICK_S, self._tick)

    def _yielding(self, now_s: float) -> set[QueryJob]:
        """Return the queries that give way to a tenant with a light load, which is its queries times their age."""
        ages_s = {tenant: now_s - next(iter(jobs)).started_s for tenant, jobs in self._jobs.items()}
        loads_s = {tenant: age_s * len(self._jobs[tenant]) for tenant, age_s in ages_s.items()}
        if short := {tenant: loads_s[tenant] for tenant, age_s in ages_s.items() if age_s <= _SHORT_S}:
            max_load_s = 2 * min(short.values()) + _MIN_LEAD_S
            return {job for job in self._computing if short.get(job.tenant, math.inf) > max_load_s}
        late_s = min((loads_s[tenant] for tenant, age_s in ages_s.items() if age_s <= _LATE_S), default=math.inf)
        return {job for job in self._computing if loads_s[job.tenant] > _LATE_FACTOR * late_s}

    def _pass_turns(self, ready: set[QueryJob], now_s: float) -> None:
        """Give the turns that have ended to the databases, and then to the queries, that have waited longest."""
        served_s: dict[Tenant, float] = {}
        for job in ready:
            served_s[job.tenant] = max(served_s.get(job.tenant, -math.inf), job.turn_s)
        continuing = {job for job in self._in_turn if now_s - job.turn_s < _TURN_S}
        taken: Counter[tuple[str, bool]] = Counter()
        self._in_turn = set()
        for job in sorted(ready, key=lambda one: (one not in continuing, served_s[one.tenant], one.turn_s)):
            is_long = now_s - job.started_s > _SHORT_S
            if taken[job.tenant.user, is_long] < (max(self._cpus // 2, 1) if is_long else self._cpus):
                taken[job.tenant.user, is_long] += 1
                self._in_turn.add(job)
                job.turn_s = job.turn_s if job in continuing else now_s
