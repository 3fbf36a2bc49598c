"""Analyzes and plans a SELECT, from its prepared shape if possible. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import replace

from dsdbd import query
from dsdbd.coordinator.reads.pruning.schemas import PrunedLookup, SchemaUse, use_of_select
from dsdbd.coordinator.reads.queried_shards import WITH_MIXED_FIELDS, Source, schema_requests
from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from dsdbd.coordinator.reads.summary_review import have_summaries
from dsdbd.influxql import ast
from dsdbd.meta.state import lookups
from dsdbd.model.memo import LimitedDict
from dsdbd.query.plan.prepared import LIMIT, PlanTemplate, PreparedSelect, prepare

if TYPE_CHECKING:
    from collections.abc import Hashable, Sequence

    from dsdbd.influxql.where import TimePart
    from dsdbd.meta.state import MetaState, RetentionPolicy
    from dsdbd.query.logical_plan import Demands
    from dsdbd.query.schema import Schemas

_PANEL_BYTES, _BYTES_PER_ENCODED_BYTE = 2_000, 8


class Panel(msgspec.Struct, eq=False):
    """What the refreshes of a dashboard panel share, which differ only in their time range.

    Attributes:
        template: The plan for the most recent schema.
        has_small_plan: The result of ``is_small_plan`` for that plan.
        lookup: The result of ``ParsedSelect.pruned_lookup`` for the retention policy ``policy``.
    """

    prepared: PreparedSelect
    sources: tuple[ast.Measurement]
    requests: dict[Source, ReadRequest]
    template: PlanTemplate | None = None
    has_small_plan: bool = False
    policy: RetentionPolicy | None = None
    lookup: PrunedLookup | None = None


class ParsedSelect(msgspec.Struct, frozen=True):
    """A fully qualified SELECT with its time ranges and the requests for its schemas.

    Attributes:
        is_small: Whether it may be planned on the event loop, and its result may be fetched together with the schemas.
        use: What the caller needs from the schemas, if that is less than the statement implies.
        since_ns: If set, earlier points are not read.
        demands: What the caller computes from the rows, if it evaluates another language.
    """

    statement: ast.Select
    now_ns: int
    times: Sequence[TimePart]
    requests: dict[Source, ReadRequest]
    is_small: bool
    panel: Panel | None = None
    use: SchemaUse | None = None
    since_ns: int | None = None
    demands: Demands | None = None

    def pruned_lookup(self, policy: RetentionPolicy) -> PrunedLookup | None:
        """Return the schema lookup in the statement's only retention policy, or None if it needs all shards."""
        if (panel := self.panel) is not None and panel.policy is policy:
            return panel.lookup
        (request,), use = self.requests.values(), self.use or use_of_select(self.statement, self.times)
        lookup = found if use and (found := PrunedLookup(use, request, policy)).has_stable_types() else None
        if panel is not None:
            panel.policy, panel.lookup = policy, lookup
        return lookup

    def plan(self, schemas: Schemas) -> tuple[query.TypedPlans, bool]:
        """Return the plans of the statement, and whether its measurements have summaries. Raises RequestError."""
        schema = None
        if (panel := self.panel) is not None:
            ((source, found),) = schemas.items()
            for name, schema in found.items():
                if (template := panel.template) is None or not template.fits(schema):
                    template = panel.template = panel.prepared.plan(source, name, schema, self.times[0].condition)
                    panel.has_small_plan = template is not None and query.is_small_plan(template.plan)
                if template is not None:
                    return query.TypedPlans([query.NestedPlan(template.at(self.times[0].times, self.now_ns))]), False
        typed = query.plan_by_types(self.statement, schemas, self.now_ns, self.times)
        if panel is not None and schema is not None:
            panel.prepared.remember(typed.plans[0].plan, schema)
        return typed, have_summaries(schemas)


def analyze(statement: ast.Select, state: MetaState, now_ns: int, use: SchemaUse | None = None) -> ParsedSelect:
    """Analyze any fully qualified statement. Raises RequestError or NotFound."""
    times, requests = query.time_parts(statement, now_ns), schema_requests(state, statement)
    return ParsedSelect(statement, now_ns, times, requests, query.is_small_statement(statement), use=use)


class Panels:
    """The recent panels of a node, which are forgotten when the metadata changes. Use it on the event loop."""

    def __init__(self) -> None:
        self._state: MetaState | None = None
        self._panels: LimitedDict[Hashable, Panel] = LimitedDict(LIMIT)

    def bind(
        self, statement: ast.Select, state: MetaState, now_ns: int, database: str, policy: str
    ) -> ParsedSelect | None:
        """Qualify and analyze a statement by its shape, or return None if that is not possible. Raises NotFound.

        ``database`` and ``policy`` are the defaults of the request. A bound statement has no mistyped dates.
        """
        if (shaped := by_shape(statement, now_ns)) is None:
            return None
        if state is not self._state:
            self._state = state
            self._panels.clear()
        prepared, source, part = shaped
        if (panel := self._panels.get(key := (prepared, source, part.condition, database, policy))) is None:
            if not (owner := source.database or database) or not query.is_small_statement(statement):
                return None
            policy = source.retention_policy or lookups.policy(state, owner, policy if owner == database else "").name
            request = ReadRequest("schema", owner, policy, [], WITH_MIXED_FIELDS, [source.name])
            panel = Panel(prepared, (ast.Measurement(source.name, None, owner, policy),), {(owner, policy): request})
            encoded_bytes = len(msgspec.msgpack.encode(key[1:3])) + len(database) + len(key[-1])
            self._panels.put(key, panel, _PANEL_BYTES + _BYTES_PER_ENCODED_BYTE * encoded_bytes)
        return ParsedSelect(replace(statement, sources=panel.sources), now_ns, (part,), panel.requests, True, panel)


def by_shape(statement: ast.Select, now_ns: int) -> tuple[PreparedSelect, ast.Measurement, TimePart] | None:
    """Return the shape, the measurement and the condition of a simple statement, or None for any other statement."""
    source, *others = statement.sources
    if others or statement.target or type(source) is not ast.Measurement or source.regex is not None:
        return None
    if (prepared := prepare(statement, query.is_small_statement)) is None or prepared.condition is None:
        return None
    part = prepared.condition.bind(statement, now_ns)
    return None if part is None else (prepared, source, part)
