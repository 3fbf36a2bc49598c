"""The leader's queue of continuous query windows that received late points.

The queue need not survive a leader change, because data nodes repeat a report until it is acknowledged.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec

from dsdbd.cluster.rpc.message_codec import decode_response, encode
from dsdbd.coordinator.continuous.definition import QueryKey, definitions
from dsdbd.coordinator.continuous.late_writes import PATH, Report, ReportsRequest
from dsdbd.coordinator.continuous.recomputation import Recomputation, affected_windows
from dsdbd.coordinator.statements.recomputing.steps import StepRunner
from dsdbd.errors import DSDBError

if TYPE_CHECKING:
    from dsdbd.coordinator.services import Services
    from dsdbd.meta.state import DataNode

_POLL_TIMEOUT_S = 1.0
_REST_FACTOR = 10
"""After a correction, the next correction of the query waits this many times its duration.

A client that is always late therefore cannot keep the cluster busy.
"""


class Correction(msgspec.Struct):
    """The recomputation that a set of reports has caused, and the time spent on it."""

    query: QueryKey
    work: Recomputation
    runner: StepRunner
    report_ids: list[int]
    took_s: float = 0.0
    failures: int = 0
    not_before_s: float = 0.0


class Corrections:
    """Collects the reports of late writes from the data nodes, and schedules one correction per query at a time."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._node = services.node
        self._reports: dict[QueryKey, list[Report]] = {}
        self._acknowledged: set[int] = set()
        self._active: dict[QueryKey, Correction] = {}
        self._resting_until_s: dict[QueryKey, float] = {}

    async def poll(self) -> None:
        """Acknowledge the processed reports, and fetch the remaining reports."""
        request, self._acknowledged = ReportsRequest(frozenset(self._acknowledged)), set()
        peers = [peer for peer in self._node.metadata.state.data_nodes if peer.id != self._node.data_id]
        own = asyncio.to_thread(self._services.late_writes.reports, request)
        responses = await asyncio.gather(own, *(self._fetch(peer, request) for peer in peers))
        now_s = self._node.clock.monotonic_s()
        self._resting_until_s = {query: until_s for query, until_s in self._resting_until_s.items() if until_s > now_s}
        self._reports = {}
        for reports in responses:
            for report in reports:
                if report.query not in self._active and report.query not in self._resting_until_s:
                    self._reports.setdefault(report.query, []).append(report)

    async def _fetch(self, peer: DataNode, request: ReportsRequest) -> list[Report]:
        try:
            body = await self._node.peers.call(peer.tcp_addr, "POST", PATH, encode(request), timeout_s=_POLL_TIMEOUT_S)
            return decode_response(body, list[Report], peer.tcp_addr)
        except DSDBError:
            return []  # The node is down and will report later, or it runs a version that does not track late writes.

    def has_work(self) -> bool:
        """Return True if there are new reports, or if a correction can continue."""
        now_s = self._node.clock.monotonic_s()
        return bool(self._reports) or any(one.not_before_s <= now_s for one in self._active.values())

    def plan(self, now_ns: int) -> None:
        """Turn the fetched reports into corrections. The metadata must be up to date.

        Windows that have not had their last scheduled run are omitted, because that run will read the reported points.
        """
        state = self._node.metadata.state
        known = definitions(state)
        for query, reports in self._reports.items():
            definition, ids = known.get(query), [report.id for report in reports]
            if definition is None or not definition.is_correctable:
                self._acknowledged.update(ids)
                continue
            database, name = query
            last_run_ns = state.databases[database].continuous_queries[name].last_run_ns
            end_ns = definition.schedule.window_start(now_ns if last_run_ns is None else last_run_ns)
            windows = affected_windows(definition, (one for report in reports for one in report.ranges))
            work = Recomputation(definition, [(low, min(high, end_ns)) for low, high in windows])
            self._active[query] = Correction(query, work, StepRunner(self._services, definition), ids)
        self._reports = {}

    def next(self) -> Correction | None:
        """Return the correction whose turn it is to run a step, or None."""
        known, now_s = definitions(self._node.metadata.state), self._node.clock.monotonic_s()
        for query, correction in list(self._active.items()):
            planned = correction.work.definition
            if query not in known or msgspec.structs.replace(known[query], writers=planned.writers) != planned:
                self.finish(correction)  # The query was dropped or replaced.
            elif correction.not_before_s <= now_s:
                self._active[query] = self._active.pop(query)
                return correction
        return None

    def finish(self, correction: Correction) -> None:
        """Remove a correction. The next poll acknowledges its reports."""
        del self._active[correction.query]
        self._acknowledged.update(correction.report_ids)
        self._resting_until_s[correction.query] = self._node.clock.monotonic_s() + _REST_FACTOR * correction.took_s
