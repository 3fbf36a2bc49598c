"""SELECT INTO: writes a query result as points, in columnar batches of bounded size."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

import msgspec
import numpy as np
from msgspec.structs import replace

from dsdbd import query
from dsdbd.coordinator.reads.select_executor import EXACT_CASTS_LEVEL
from dsdbd.coordinator.statements.mixed_fields import (
    TypedSelect,
    count_statement,
    retyped_fields,
    with_every_type,
    with_field_names,
)
from dsdbd.coordinator.writes.field_types import DropCause
from dsdbd.errors import NeedsRawPoints, PartialWrite, RequestError
from dsdbd.influxql import ast
from dsdbd.limits import INTO_ROWS, MAX_KEY_BYTES
from dsdbd.meta.state import lookups
from dsdbd.model.columns import Bools, Column, Int32s, Points
from dsdbd.model.field_type import FieldType, MixedTypes
from dsdbd.model.series import Series
from dsdbd.query import SeriesBlock, SeriesRows
from dsdbd.query.functions.selectors import TOP_BOTTOM
from dsdbd.query.plan.by_types import Omitted, omission_warning
from dsdbd.query.tables.column_ops import decode_dictionary
from dsdbd.query.tables.series_rows import slice_columns
from dsdbd.query.tables.sorting import number_distinct_rows

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.select_executor import SelectExecutor
    from dsdbd.coordinator.writes.field_types import DroppedPoints
    from dsdbd.coordinator.writes.points_writer import PointsWriter
    from dsdbd.query.schema import Schemas

TIME = "time"


class SelectInto(msgspec.Struct, frozen=True):
    """Executes SELECT INTO statements.

    If ``refused`` is set, it collects the points that cannot be stored; otherwise such points fail the statement.

    ``recomputed`` holds the time ranges in which a continuous query replaces its results. If it is set, rows outside of
    these ranges are discarded, and a result that downsampling has changed raises NeedsRawPoints.
    """

    node: LocalNode
    reads: SelectExecutor
    writes: PointsWriter
    refused: list[DroppedPoints] | None = None
    recomputed: Sequence[tuple[int, int]] | None = None
    on_points: Callable[[list[Points]], None] | None = None
    """Receives each batch of points in a query thread, before it is stored. It may filter aggregates in place."""

    async def run(
        self,
        statement: ast.Select,
        *,
        database: str,
        policy: str = "",
        now_ns: int,
        cancelled: Cancellation,
    ) -> int:
        """Execute a SELECT INTO and return the number of points written.

        The statement is safe to retry after a failure, because identical points overwrite each other.

        Args:
            statement: A SELECT with an INTO target.
            database: The default database, from the request or the continuous query.
            policy: The request's retention policy, or empty for the database's default.
            now_ns: The value of ``now()``.
            cancelled: Cancels the read. Points that were already written remain.

        Raises:
            RequestError, NotFound, ShardUnavailable, QueryCancelled: The read or a write failed.
            Unavailable: The source was downsampled, altered or dropped during the copy. Earlier points remain.
            PartialWrite: Some points could not be stored. Earlier points remain. Uses InfluxDB's message.
                It is also raised after the copy if a function or a subquery has omitted values because of their type.
        """
        named = qualified_select(statement, database, default_policy(self.node, database, policy))
        target = named.target
        assert target is not None
        options = cancelled.options
        options.watches_rewrites = options.stores_result = True
        options.first_index = options.first_index or self.node.metadata.state.index
        written = 0
        collided: list[DroppedPoints] = []
        omitted: list[Omitted] = []
        has_many = len(named.sources) > 1 or any(
            isinstance(one, ast.Measurement) and one.regex for one in named.sources
        )
        parts = self._by_group(named)
        if named.condition is not None and (has_many or len(parts) > 1):
            parts = self._by_group(query.pin_fields(named, await self.reads.schemas(named, now_ns, cancelled)))
        for part in parts:
            statements = [part]
            if has_many:
                statements = _split_by_field_types(part, await self.reads.schemas(part, now_ns, cancelled), now_ns)
            for one in statements:
                earlier, options.warning = options.warning, ""
                typed = await self._typed(one, now_ns, cancelled)
                written += await self._copy(typed, target, now_ns, cancelled, collided)
                if options.warning:
                    omitted += await self._omitted(typed.select, now_ns, cancelled)
                options.warning = earlier
        if omitted:
            raise PartialWrite(f"partial write: {omission_warning(sorted(set(omitted)))}")
        if collided:
            raise _partial_write(collided)
        return written

    @property
    def _has_exact_casts(self) -> bool:
        return self.node.metadata.state.feature_level >= EXACT_CASTS_LEVEL

    async def _typed(self, select: ast.Select, now_ns: int, cancelled: Cancellation) -> TypedSelect:
        """Return a statement that copies every type of its fields, if that is possible."""
        state = self.node.metadata.state
        if not self._has_exact_casts or not any(retyped_fields(state, source) for source in select.sources):
            return TypedSelect(select, {})
        schemas = await self.reads.schemas(select, now_ns, cancelled)
        return await cancelled.guard(self.reads.work(with_every_type, select, state, schemas, now_ns))

    async def _omitted(self, select: ast.Select, now_ns: int, cancelled: Cancellation) -> list[Omitted]:
        """Return the values that a statement omits. Its warning describes whole shards, whatever the condition is."""
        schemas = await self.reads.schemas(select, now_ns, cancelled)
        possible = (await self.reads.work(query.plan_by_types, select, schemas, now_ns)).omitted
        if query.has_subqueries(select) or not self._has_exact_casts:
            return list(possible)
        found = []
        for one in possible:
            counting = count_statement(query.pin_fields(select, schemas), one)
            async with contextlib.aclosing(await self.reads.select(counting, now_ns, cancelled)) as parts:
                blocks = [block async for part in parts for block in part.series]
            counts = [
                (kind, column) for block in blocks for kind, column in zip(one.kinds, block.data[1:], strict=True)
            ]
            if kinds := tuple(dict.fromkeys(kind for kind, column in counts if any(column.to_arrow().to_pylist()))):
                found.append(one._replace(kinds=kinds))
        return found

    def _by_group(self, named: ast.Select) -> list[ast.Select]:
        """Split a SELECT INTO by shard group if a field has changed type, and some node does not support exact casts.

        Only raw-point queries without limits are split, because other results can span several shard groups.
        """
        plain = all(isinstance(one.expr, ast.Wildcard | ast.RegexLiteral | ast.VarRef) for one in named.fields)
        if self._has_exact_casts or not plain or named.limit or named.offset or named.slimit or named.soffset:
            return [named]
        edges: set[int] = set()
        for source in named.sources:
            if isinstance(source, ast.Measurement) and retyped_fields(self.node.metadata.state, source):
                policy = lookups.policy(self.node.metadata.state, source.database or "", source.retention_policy or "")
                edges |= {edge for group in policy.shard_groups for edge in (group.start_ns, group.end_ns)}
        ordered = sorted(edges)
        return [within(named, low, high - 1) for low, high in itertools.pairwise(ordered)] or [named]

    async def _copy(
        self,
        typed: TypedSelect,
        target: ast.Measurement,
        now_ns: int,
        cancelled: Cancellation,
        collided: list[DroppedPoints],
    ) -> int:
        written, (named, types) = 0, typed
        tags = selector_tags(named)
        if tags:
            named = replace(named, target=None)  # so that the result includes the selector's tags as columns
        parts = await self.reads.select(without_empty_windows(named), now_ns, cancelled)
        async with contextlib.aclosing(parts):
            async for part in parts:
                self._check_exact(cancelled)
                for block in part.series:
                    assert isinstance(block, SeriesBlock)
                    pieces = points_of(block, target.name, tags)
                    if self.recomputed is not None:
                        pieces = _in_ranges(pieces, self.recomputed)
                    while points := await cancelled.guard(self.reads.work(next, pieces, None)):
                        if self.on_points is not None:
                            await self.reads.work(self.on_points, with_field_names(points) if types else points)
                        mixed = {one.measurement: types for one in points} if types else None
                        collided += await self._store(target, points, mixed)
                        written += sum(map(len, points))
        self._check_exact(cancelled)
        return written

    def _check_exact(self, cancelled: Cancellation) -> None:
        if self.recomputed is not None and cancelled.options.downsampled:
            raise NeedsRawPoints(cancelled.options.downsampled)

    async def _store(
        self, target: ast.Measurement, points: list[Points], mixed: MixedTypes | None
    ) -> list[DroppedPoints]:
        """Write points, and return those that collide with a summary, which fail the statement only at its end."""
        database, policy = target.database or "", target.retention_policy or ""
        dropped = await self.writes.write(
            database=database, policy=policy, points=points, consistency=None, mixed_types=mixed
        )
        if self.refused is not None:
            self.refused.extend(dropped)
            return []
        if any(one.cause is not DropCause.DOWNSAMPLED for one in dropped):
            raise _partial_write(dropped)
        return dropped


def _partial_write(dropped: Sequence[DroppedPoints]) -> PartialWrite:
    return PartialWrite(f"partial write: {dropped[0].reason} dropped={sum(drop.count for drop in dropped)}")


def _in_ranges(batches: Iterator[list[Points]], ranges: Sequence[tuple[int, int]]) -> Iterator[list[Points]]:
    """Yield the points that are in sorted, disjoint time ranges with exclusive ends."""
    edges = np.ravel(ranges)
    for batch in batches:
        parts = (one.select(np.flatnonzero(np.searchsorted(edges, one.time_ns, side="right") % 2)) for one in batch)
        if kept := [part for part in parts if len(part)]:
            yield kept


def _split_by_field_types(select: ast.Select, schemas: Schemas, now_ns: int) -> list[ast.Select]:
    """Split a statement so that each measurement is copied with its own field types.

    If the statement is invalid for one measurement by itself, for example ``mean(value)`` on a string field, that
    measurement is read together with others. It then contributes whichever columns it has, as in a plain SELECT.
    """

    def is_valid(statement: ast.Select) -> bool:
        try:
            query.plan_by_types(statement, schemas, now_ns)
        except RequestError:
            return False
        return True

    parts = query.split_by_types(select, schemas)
    if len(parts) == 1:
        return parts
    valid = [part for part in parts if is_valid(part)]
    remaining = tuple(source for part in parts if part not in valid for source in part.sources)
    for position, part in enumerate(valid):
        merged = replace(part, sources=(*part.sources, *remaining))
        if not remaining or is_valid(merged):
            return [*valid[:position], merged, *valid[position + 1 :]]
    return [select]


def within(select: ast.Select, min_ns: int, max_ns: int) -> ast.Select:
    """Return the statement restricted to an inclusive time range."""
    condition: ast.Expr = ast.BinaryExpr(
        "AND",
        ast.BinaryExpr(">=", ast.VarRef("time"), ast.IntegerLiteral(min_ns)),
        ast.BinaryExpr("<=", ast.VarRef("time"), ast.IntegerLiteral(max_ns)),
    )
    if select.condition is not None:
        condition = ast.BinaryExpr("AND", ast.ParenExpr(select.condition), condition)
    return replace(select, condition=condition)


def default_policy(node: LocalNode, database: str, policy: str) -> Callable[[str], str]:
    """Return a function that maps a database to the retention policy to use if a statement specifies none.

    The request's retention policy applies to the request's database. Other databases use their default.
    """

    def named(asked: str) -> str:
        return lookups.policy(node.metadata.state, asked, policy if asked == database else "").name

    return named


def qualified_select(statement: ast.Select, database: str, policy_of: Callable[[str], str]) -> ast.Select:
    """Return the statement with its sources and target fully qualified. Raises RequestError or NotFound."""
    named = query.qualify_sources(statement, database or None, policy_of)
    if named.target is None:
        return named
    place = named.target.database or database
    if not place:
        raise RequestError("database name required")
    policy = named.target.retention_policy
    known = policy_of(place)
    return replace(named, target=replace(named.target, database=place, retention_policy=policy or known))


def without_empty_windows(statement: ast.Select) -> ast.Select:
    """Return the statement with fill(null) replaced by fill(none), because empty windows produce no points."""
    if statement.fill is ast.FillKind.NULL and any(
        isinstance(dimension, ast.Call) for dimension in statement.dimensions
    ):
        statement = replace(statement, fill=ast.FillKind.NONE)
    return statement


def selector_tags(statement: ast.Select) -> tuple[str, ...]:
    """Return the tag arguments of ``top`` and ``bottom``, which also become tags of the written points."""
    return tuple(
        arg.name
        for field in statement.fields
        if isinstance(field.expr, ast.Call) and field.expr.name in TOP_BOTTOM
        for arg in field.expr.args[1:-1]
        if isinstance(arg, ast.VarRef)
    )


def points_of(
    block: SeriesBlock, name: str, tags: Sequence[str] = (), most_rows: int = INTO_ROWS
) -> Iterator[list[Points]]:
    """Convert a result block to points, yielding at most ``most_rows`` rows at a time.

    ``name`` is the target measurement, or empty to keep each series' measurement. GROUP BY tags and the columns listed
    in ``tags`` become tags, and all other columns become fields. As in InfluxDB 1.x, a row is skipped if it has no
    value, has an infinite value, or has a series key that is too long. Raises RequestError if the time column was
    renamed.
    """
    if block.columns[0] != TIME:
        raise RequestError("error finding time index in result")
    ends = np.append(block.starts[1:], len(block))
    for start in range(0, len(block), most_rows):
        stop = min(start + most_rows, len(block))
        first, last = (int(np.searchsorted(ends, row, side="right")) for row in (start, stop - 1))
        index = np.repeat(
            np.arange(last - first + 1, dtype=np.int32),
            np.diff(np.clip(np.append(block.starts[first : last + 1], ends[last]), start, stop)),
        )
        series = [_series(block, number, name) for number in range(first, last + 1)]
        times, *values = slice_columns(block.data, start, stop)
        columns = dict(zip(block.columns[1:], values, strict=True))
        for tag in tags:
            series, index = _with_tag(series, index, tag, columns.pop(tag, None))
        fields = _fields(columns.items())
        names = [key.measurement for key in series]
        points = Points("", [key.key() for key in series], index, times.values, fields)
        found = list(_by_measurement(names, points))
        if found:
            yield found


def _series(block: SeriesBlock, number: int, name: str) -> Series:
    measurement, tags = block.name_and_tags(number)
    return Series(name or measurement, tuple(sorted((key, text) for key, text in (tags or {}).items() if text)))


def _with_tag(series: list[Series], index: Int32s, tag: str, column: Column | None) -> tuple[list[Series], Int32s]:
    """Turn a string column into a tag of the points that SELECT INTO writes.

    Returns the resulting list of series and, for each row, the index of its series in that list.
    """
    if column is None or column.type is not FieldType.STRING:
        return series, index
    coded = column.to_arrow().fill_null("").dictionary_encode()
    codes, texts = coded.indices.to_numpy(), coded.dictionary.to_pylist()
    one_each, number = number_distinct_rows([index, codes], [len(series), len(texts)], len(index))
    found = []
    for old, code in zip(index[one_each].tolist(), codes[one_each].tolist(), strict=True):
        others = [pair for pair in series[old].tags if pair[0] != tag]
        own = [(tag, texts[code])] if texts[code] else []
        found.append(Series(series[old].measurement, tuple(sorted(others + own))))
    return found, number


def _fields(columns: Iterable[tuple[str, Column]]) -> dict[str, Column]:
    """Return the columns that have at least one value, except ``time``, which is not a valid field name."""
    return {
        title: decode_dictionary(column)
        for title, column in columns
        if title != TIME and (column.valid is None or bool(column.valid.any()))
    }


def _by_measurement(names: list[str], points: Points) -> Iterator[Points]:
    """Yield the storable points of each measurement. ``names`` holds the measurement name of each series."""
    good = _storable(points)
    numbers = {name: number for number, name in enumerate(dict.fromkeys(names))}
    measurement = np.array([numbers[name] for name in names], dtype=np.int32)[points.series_index]
    for name, number in numbers.items():
        rows = np.flatnonzero(good & (measurement == number))
        if len(rows):
            whole = Points(name, points.series, points.series_index, points.time_ns, points.fields)
            part = whole if len(rows) == len(points) else whole.take(rows)
            yield Points(part.measurement, part.series, part.series_index, part.time_ns, _fields(part.fields.items()))


def _storable(points: Points) -> Bools:
    short = np.array([len(key) <= MAX_KEY_BYTES for key in points.series], dtype=np.bool_)
    some, good = np.zeros(len(points), dtype=np.bool_), short[points.series_index]
    for column in points.fields.values():
        valid = np.ones(len(points), dtype=np.bool_) if column.valid is None else column.valid
        some |= valid
        if column.type is FieldType.FLOAT:
            good = good & (np.isfinite(column.values) | ~valid)
    return some & good


def written_rows(count: int) -> SeriesRows:
    """Return the result of a SELECT INTO that wrote ``count`` points."""
    data = tuple(Column(FieldType.INTEGER, np.array([value], dtype=np.int64)) for value in (0, count))
    return SeriesRows("result", None, (TIME, "written"), data)
