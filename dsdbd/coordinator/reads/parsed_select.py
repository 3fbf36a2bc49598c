"""Analyzes and plans a SELECT, from its prepared shape if possible. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

import msgspec
from msgspec.structs import replace

from dsdbd import query
from dsdbd.coordinator.reads.pruning.schemas import SchemaUse
from dsdbd.coordinator.reads.queried_shards import WITH_MIXED_FIELDS, Source, schema_requests
from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from dsdbd.coordinator.reads.summary_review import have_summaries
from dsdbd.influxql import ast
from dsdbd.meta.state import lookups
from dsdbd.query.plan.prepared import PreparedSelect, prepare

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.influxql.where import TimePart
    from dsdbd.meta.state import MetaState
    from dsdbd.query.schema import Schemas


class ParsedSelect(msgspec.Struct, frozen=True):
    """A fully qualified SELECT with its time ranges and the requests for its schemas.

    Attributes:
        is_small: Whether it may be planned on the event loop, and its result may be fetched together with the schemas.
        use: What the caller needs from the schemas, if that is less than the statement implies.
        since_ns: If set, earlier points are not read.
    """

    statement: ast.Select
    now_ns: int
    times: Sequence[TimePart]
    requests: dict[Source, ReadRequest]
    is_small: bool
    prepared: PreparedSelect | None = None
    use: SchemaUse | None = None
    since_ns: int | None = None

    def plan(self, schemas: Schemas) -> tuple[query.TypedPlans, bool]:
        """Return the plans of the statement, and whether its measurements have summaries. Raises RequestError."""
        schema = None
        if (prepared := self.prepared) is not None:
            ((source, found),) = schemas.items()
            for name, schema in found.items():
                if plan := prepared.plan(source, name, schema, self.times[0], self.now_ns):
                    return query.TypedPlans([query.NestedPlan(plan)]), False
        typed = query.plan_by_types(self.statement, schemas, self.now_ns, self.times)
        if prepared is not None and schema is not None:
            prepared.remember(typed.plans[0].plan, schema)
        return typed, have_summaries(schemas)


def analyze(statement: ast.Select, state: MetaState, now_ns: int, use: SchemaUse | None = None) -> ParsedSelect:
    """Analyze any fully qualified statement. Raises RequestError or NotFound."""
    times, requests = query.time_parts(statement, now_ns), schema_requests(state, statement)
    return ParsedSelect(statement, now_ns, times, requests, query.is_small_statement(statement), use=use)


def bind(statement: ast.Select, state: MetaState, now_ns: int, database: str, policy: str) -> ParsedSelect | None:
    """Qualify and analyze a statement by its shape, or return None if that is not possible. Raises NotFound.

    ``database`` and ``policy`` are the defaults of the request. A bound statement has no mistyped dates.
    """
    if statement.target is not None or len(statement.sources) > 1 or not query.is_small_statement(statement):
        return None
    prepared, source = prepare(statement), cast("ast.Measurement", statement.sources[0])
    part = None if prepared.condition is None else prepared.condition.bind(statement, now_ns)
    if part is None or not (owner := source.database or database):
        return None
    policy = source.retention_policy or lookups.policy(state, owner, policy if owner == database else "").name
    statement = replace(statement, sources=(ast.Measurement(source.name, None, owner, policy),))
    request = ReadRequest("schema", owner, policy, [], WITH_MIXED_FIELDS, [source.name])
    return ParsedSelect(statement, now_ns, (part,), {(owner, policy): request}, True, prepared)
