"""Answers small queries that repeat on the event loop, from plans that are kept.

A dashboard sends the same few statements with other times and tag values. Such a statement is planned once and bound to
its new literals each time, and the points it reads are mostly in memory. Handing it to a thread and back would cost as
much as answering it. Every other query takes the general path of ``SelectExecutor``: one that is large, needs a file or
another node, or is subject to a limit.
"""

from __future__ import annotations

import weakref
from typing import TYPE_CHECKING, NamedTuple, TypeVar

import msgspec

from dsdbd import query
from dsdbd.coordinator.reads.queried_shards import time_range
from dsdbd.errors import DSDBError
from dsdbd.influxql import ast, parse
from dsdbd.influxql.query_template import Literal, has_plain_literals, split_literals
from dsdbd.limits import MAX_CACHED_STATEMENT_CHARS, MAX_CACHED_STATEMENTS, SMALL_ANSWER_CELLS, SMALL_QUERY_VALUES
from dsdbd.meta.state import lookups
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.schema import mixed_fields_of
from dsdbd.storage.nonblocking import TemporarilyBlocked, WouldBlock, nonblocking

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.reads.local.shards import FoundShards, LocalShards
    from dsdbd.meta.state import MetaState
    from dsdbd.model.scan import MeasurementSummary
    from dsdbd.query import Emit, PreparedPlan, SelectPlan, SeriesBlock, Steps
    from dsdbd.replication.repair.service import AntiEntropy
    from dsdbd.storage import SettledRows, ShardSet

_Result = TypeVar("_Result")
_SKIPS = 32
"""So many queries of a template take the general path after one that could not be answered here."""
_MOST_SCHEMAS = 8
"""So many plans are kept for a template: of a household most measurements have a number, others a text or a switch."""
_SLOW_S = 0.1
"""Far longer than a prepared query takes."""


class _Statement(NamedTuple):
    """A statement.

    ``literals``, ``measurement``: what may change, as in ``split_literals``. ``may_read``: whether the client may read
    a database.
    """

    text: str
    literals: tuple[Literal, ...]
    measurement: str
    database: str
    policy: str
    now_ns: int
    may_read: Callable[[str], bool]


class _Template(msgspec.Struct):
    """Statements that differ in their literals and the measurement only; the second one is planned.

    ``prepared``: a plan for each schema that their measurements have. ``state``: the metadata in which database and
    policy were found to be those of the plans. ``fitting``: the rows that were last found to have a schema, and the
    plan for it. ``skips``: how many queries take the general path before the next attempt.
    """

    prepared: list[PreparedPlan] = []
    select: ast.Select | None = None
    state: MetaState | None = None
    fitting: tuple[weakref.ref[SettledRows], PreparedPlan] | None = None
    skips: int = 0


class PreparedQueries:
    """The prepared plans of one node; use it on the event loop."""

    def __init__(self, node: LocalNode, shards: LocalShards, repair: AntiEntropy) -> None:
        self._repair = repair
        self._node = node
        self._shards = shards
        self._templates: dict[tuple[str, str, str], _Template] = {}

    def answer(
        self, text: str, database: str, policy: str, now_ns: int, may_read: Callable[[str], bool]
    ) -> list[SeriesBlock] | None:
        """The rows of a statement; None where it has to take the general path.

        ``may_read``: whether the client may read a database.
        """
        return self._try(text, database, policy, now_ns, may_read, _finished)

    def partial_answer(self, text: str, now_ns: int) -> Emit | None:
        """The result of another node's statement before it is finished; None where it has to take the general path.

        The statement names database and policy.
        """
        return self._try(text, "", "", now_ns, _any_database, _unfinished)

    def _try(
        self,
        text: str,
        database: str,
        policy: str,
        now_ns: int,
        may_read: Callable[[str], bool],
        finish: Callable[[Emit], _Result | None],
    ) -> _Result | None:
        if self._is_off() or len(text) > MAX_CACHED_STATEMENT_CHARS or self._awaits_repair():
            return None
        shape, literals, measurement = split_literals(text)
        key = (shape, database, policy)
        template = self._templates.get(key)
        if template is None:
            if len(self._templates) >= MAX_CACHED_STATEMENTS:
                self._templates.clear()
            self._templates[key] = _Template()
            return None
        if template.skips:
            template.skips -= 1
            return None
        try:
            emit = self._read(template, _Statement(text, literals, measurement, database, policy, now_ns, may_read))
            result = None if emit is None else finish(emit)
        except TemporarilyBlocked:
            return None  # the general path loads the data, so that the next attempt may succeed
        except (DSDBError, WouldBlock, OSError):
            result = None  # the general path reports the error, if there is one
        if result is None:
            template.skips = _SKIPS
        return result

    def _is_off(self) -> bool:
        """Whether only the general path can tell: it counts series, values and windows, and logs slow queries."""
        settings = self._node.config.cluster
        limits = settings.max_select_point or settings.max_select_series or settings.max_select_buckets
        return bool(limits) or 0 < settings.log_queries_after_s < _SLOW_S

    def _awaits_repair(self) -> bool:
        """Whether replicas of this node may be missing points for a moment: the general path waits for their repair."""
        return self._repair.crashed_coordinators.is_checking()

    def _read(self, template: _Template, given: _Statement) -> Emit | None:
        with nonblocking(SMALL_QUERY_VALUES):
            if not template.prepared or template.state is not self._node.metadata.state:
                self._plan(template, given)
            if not template.prepared:
                return None
            first = template.prepared[0]
            if not given.may_read(first.place[0]):
                raise TemporarilyBlocked  # the general path refuses this client; the next one may be allowed to read
            times = first.time_range(given.literals, given.now_ns)
            if times is None or not _is_small(first.plan, times):
                return None
            # These are the shards whose fields and tags the general path would plan with.
            shards = self._shards.find(*first.place, times[0], times[1] if first.has_upper_bound else MAX_TIME_NS)
            if shards is None or not shards.sets:
                return None
            read = query.read_range(first.with_times(times))
            if read != times and not _covers(shards, self._shards.find(*first.place, *read)):
                raise TemporarilyBlocked  # a transformation reads a shard outside the time range
            return self._run(template, given, shards.sets, times)

    # --- planning

    def _plan(self, template: _Template, given: _Statement) -> None:
        """Plan a statement, unless its template has plans that still mean the same database and policy."""
        template.state = self._node.metadata.state
        if template.prepared and template.select is not None:
            source = self._qualified(template.select, given).sources[0]
            assert isinstance(source, ast.Measurement), "only such statements are prepared"
            if (source.database, source.retention_policy) == template.prepared[0].place:
                return
        template.prepared, template.select, template.fitting = [], None, None
        if has_plain_literals(given.text):
            self._add_plan(template, given)

    def _qualified(self, select: ast.Select, given: _Statement) -> ast.Select:
        state, database = self._node.metadata.state, given.database

        def default_policy(name: str) -> str:
            return lookups.policy(state, name, given.policy if name == database else "").name

        return query.qualify_sources(select, database or None, default_policy)

    def _add_plan(self, template: _Template, given: _Statement) -> PreparedPlan | None:
        """Plan a statement for the schema of its measurement."""
        statements = parse(given.text)
        if len(statements) != 1 or not isinstance(statement := statements[0], ast.Select):
            return None
        prepared = self._prepared(self._qualified(statement, given), given.text, given.now_ns)
        if prepared is not None:
            template.select = statement
            template.prepared.append(prepared)
        return prepared

    def _prepared(self, select: ast.Select, text: str, now_ns: int) -> PreparedPlan | None:
        if len(select.sources) != 1 or not isinstance(source := select.sources[0], ast.Measurement) or source.regex:
            return None
        assert source.database is not None
        assert source.retention_policy is not None
        place = (source.database, source.retention_policy)
        shards = self._shards.find(*place, *time_range(select, now_ns))
        if shards is None:
            return None
        schemas = {place: query.shard_schema(shards.sets, [source.name])}
        schema = schemas[place].get(source.name)
        if schema is None or schema.mixed_fields:
            return None
        return query.prepare(select, query.plan_select(select, schemas, now_ns), schema, text, now_ns)

    # --- running

    def _run(
        self, template: _Template, given: _Statement, shards: list[ShardSet], times: tuple[int, int]
    ) -> Emit | None:
        name = given.measurement or template.prepared[0].measurement
        rows = self._settled(template.prepared[0].place, shards, name)
        if rows is None or template.fitting is None or template.fitting[0]() is not rows:
            summaries = [found for shard in shards if (found := shard.summary(name)).fields]
            prepared = self._fitting(template, given, summaries)
            if prepared is None:
                return None
            # Any plan fits a time range without points, but it may not fit the points of other ranges.
            template.fitting = (weakref.ref(rows), prepared) if rows is not None and summaries else None
        else:
            prepared = template.fitting[1]
        predicate = prepared.predicate(given.literals)
        plan = prepared.plan_for(times, name, predicate)
        if prepared.form is not None and rows is not None:
            read = query.states_of_few if prepared.form == "states" else query.points_of_series
            partial = read(plan, rows, predicate)
            if partial is not None:
                return query.Emit(plan, partial, last=True) if _fits_when_filled(plan, partial) else None
        extents = tuple(extent for shard in shards for extent in shard.summary(name).extents)
        schemas = {prepared.place: {name: prepared.schema_with(extents)}}
        return _only_page(query.paginate(plan, schemas), shards, prepared.place)

    def _settled(self, place: tuple[str, str], shards: list[ShardSet], name: str) -> SettledRows | None:
        """The rows of a measurement in some shards, or in all: a panel asks for a week of what another one has read."""
        every = self._shards.find(*place, MIN_TIME_NS, MAX_TIME_NS)
        if every is not None and len(every.sets) == 1 and (rows := every.sets[0].kept_series(name)) is not None:
            return rows
        return shards[0].settled(name) if len(shards) == 1 else None

    def _fitting(
        self, template: _Template, given: _Statement, summaries: Sequence[MeasurementSummary]
    ) -> PreparedPlan | None:
        """The plan for the schema that a measurement has in each shard; made when there are few yet."""
        if any(map(mixed_fields_of, summaries)):
            return None  # the general path counts all types, and warns about omitted values
        for prepared in template.prepared:
            if all(prepared.fits(one.fields, one.tags) for one in summaries):
                return prepared
        return self._add_plan(template, given) if len(template.prepared) < _MOST_SCHEMAS else None


def _covers(shards: FoundShards, others: FoundShards | None) -> bool:
    return others is not None and {one.shard.id for one in others.places} <= {one.shard.id for one in shards.places}


def _is_small(plan: SelectPlan, times: tuple[int, int]) -> bool:
    """Whether the result for one group is small; the values it reads are counted while they are read."""
    if not plan.interval_ns:
        return True
    buckets = (times[1] - times[0]) // plan.interval_ns + 1
    return buckets * (len(plan.columns) + 1) <= SMALL_ANSWER_CELLS


def _only_page(steps: Steps, shards: list[ShardSet], place: tuple[str, str]) -> Emit | None:
    """The whole result where it is a single page; None where it is not, or is not small."""
    step = next(steps)
    while isinstance(step, query.Fetch):
        if step.groups or step.onto is not None:
            return None
        try:
            partial = query.run_partial(step.plan, place, shards, _never, step.most_rows)
        except query.TooManyRows:
            return None
        step = steps.send(partial)
    if not step.last:
        return None
    return step if _fits_when_filled(step.plan, step.partial) else None


def _any_database(_: str) -> bool:
    return True


def _unfinished(emit: Emit) -> Emit:
    return emit


def _finished(emit: Emit) -> list[SeriesBlock] | None:
    """The rows of a result; None where they are too many after all."""
    blocks = list(query.finish(emit.plan, emit.partial))
    cells = sum(len(block) * len(block.data) for block in blocks)
    return blocks if cells <= SMALL_ANSWER_CELLS else None


def _fits_when_filled(plan: SelectPlan, partial: query.PartialResult) -> bool:
    """Whether the result is small with a row for each window of each group."""
    if not plan.interval_ns:
        return True
    groups = max([len(part.groups) for part in (partial.states, *partial.tables) if part is not None], default=0)
    buckets = (plan.max_ns - plan.min_ns) // plan.interval_ns + 1
    return groups * buckets * (len(plan.columns) + 1) <= SMALL_ANSWER_CELLS


def _never() -> bool:
    return False
