"""LocalStatements: answers statements whose shards can all be read on this node, each in one worker thread.

Handing work to a thread and back takes about as long as a small query itself, so that it is done once and not for every
step.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from dsdbd import query
from dsdbd.coordinator.reads.queried_shards import schema_requests, shards_between
from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from dsdbd.errors import Unavailable
from dsdbd.query.select_limits import limit_buckets

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.local.executor import LocalExecutor
    from dsdbd.coordinator.reads.replica_health import ReplicaHealth
    from dsdbd.influxql import ast
    from dsdbd.query import PartialResult, SelectPlan, SeriesBlock, Steps, TypedPlans
    from dsdbd.query.schema import Schemas


class StartedSelect(msgspec.Struct):
    """A SELECT whose first part is known: the steps behind it, and its rows where they are finished already.

    ``emit`` is None where there is no part at all.
    """

    steps: Steps
    emit: query.Emit | None
    series: list[SeriesBlock] | None = None


class PlannedSelect(msgspec.Struct):
    """The plans of a SELECT. ``started``: the first part of each plan, if this node has read all of them."""

    typed: TypedPlans
    schemas: Schemas
    started: list[StartedSelect] | None = None


class LocalStatements:
    """The statements of one node; every method blocks, for a worker thread."""

    def __init__(self, node: LocalNode, health: ReplicaHealth, executor: LocalExecutor) -> None:
        self._node = node
        self._health = health
        self._executor = executor

    def start(self, statement: ast.Select, now_ns: int, cancelled: Cancellation) -> PlannedSelect | None:
        """Plan a SELECT without subqueries, and read the first part of each plan.

        Return None if not all shards can be read on this node.
        """
        try:
            planned = self._plan(statement, now_ns)
            planned.started = [self._start(one.plan, planned.schemas, cancelled) for one in planned.typed.plans]
        except (Unavailable, _NotLocal):
            return None
        return planned

    def _start(self, plan: SelectPlan, schemas: Schemas, cancelled: Cancellation) -> StartedSelect:
        steps = query.paginate(plan, schemas)
        emit = self._advance(steps, cancelled)
        if emit is None or not emit.last:
            return StartedSelect(steps, emit)
        return StartedSelect(steps, emit, finished(emit.plan, emit.partial, cancelled))

    def read_whole(self, statement: ast.Select, now_ns: int, cancelled: Cancellation) -> query.Emit | None:
        """The unfinished result of a SELECT for another coordinator, in one part.

        Return None if it has several parts, several plans or a warning, or if not all shards can be read on this node.
        """
        try:
            planned = self._plan(statement, now_ns)
            if planned.typed.warning or len(planned.typed.plans) > 1:
                return None
            plan = planned.typed.plans[0].plan
            steps = query.paginate(plan, planned.schemas)
            step = next(steps, None)
            # A result in several parts is fetched by the coordinator, as fast as its client reads.
            if not isinstance(step, query.Fetch) or step.groups or step.plan is not plan:
                return None
            found = self._fetch(step, cancelled)
        except (Unavailable, _NotLocal):
            return None
        emit = None if found is None else steps.send(found)
        return emit if isinstance(emit, query.Emit) and emit.last else None

    def plan(self, statement: ast.Select, schemas: Schemas, now_ns: int) -> PlannedSelect:
        """Plan a SELECT within the configured limits. Raises RequestError."""
        typed = query.plan_by_types(statement, schemas, now_ns)
        if most := self._node.config.cluster.max_select_buckets:
            limited = [msgspec.structs.replace(one, plan=limit_buckets(one.plan, most)) for one in typed.plans]
            # The rows of a subquery are read regardless of the limit, so the outer statement is only checked.
            typed = typed if query.has_subqueries(statement) else typed._replace(plans=limited)
        return PlannedSelect(typed, schemas)

    def _plan(self, statement: ast.Select, now_ns: int) -> PlannedSelect:
        """Plan a SELECT; raises _NotLocal if not all shards are on this node."""
        schemas = {}
        for key, request, places in schema_requests(self._node.metadata.state, statement, now_ns):
            if not self._health.are_read_locally(places):
                raise _NotLocal
            schemas[key] = self._executor.schema(request, places)
        return self.plan(statement, schemas, now_ns)

    def _advance(self, steps: Steps, cancelled: Cancellation) -> query.Emit | None:
        """The next part of the answer; raises _NotLocal where a step reads shards that are not on this node."""
        reply: PartialResult | None = None
        while True:
            cancelled.check()
            try:
                step = steps.send(reply)
            except StopIteration:
                return None
            if isinstance(step, query.Emit):
                return step
            reply = self._fetch(step, cancelled)

    def _fetch(self, step: query.Fetch, cancelled: Cancellation) -> PartialResult | None:
        parts: list[PartialResult] = [] if step.onto is None else [step.onto]
        for source in step.plan.sources:
            times = query.read_range(step.plan)
            places = shards_between(self._node.metadata.state, source.database, source.policy, *times)
            if not self._health.are_read_locally(places):
                raise _NotLocal
            kind = "groups" if step.groups else "select"
            request = ReadRequest(kind, source.database, source.policy, [], most_rows=step.most_rows)
            part = self._executor.run(request, places, cancelled, step.plan)
            if not isinstance(part, query.PartialResult):
                return None
            parts.append(part)
        return query.merge(step.plan, parts)


class _NotLocal(Exception):
    """A step reads shards that are not on this node. No client sees it."""


def finished(plan: SelectPlan, partial: PartialResult, cancelled: Cancellation) -> list[SeriesBlock]:
    """The rows of a merged partial result. Raises QueryCancelled."""
    return list(query.finish(plan, partial, cancelled))
