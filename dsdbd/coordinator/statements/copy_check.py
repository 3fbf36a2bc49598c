"""Verifies that one retention policy has a value of the same type for every stored value of another.

The values themselves are not compared, because clients may already have overwritten the copies.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

import numpy as np
from msgspec.structs import replace

from dsdbd.coordinator.reads.read_options import ReadLevel, ReadOptions
from dsdbd.coordinator.reads.select_executor import EXACT_CASTS_LEVEL
from dsdbd.coordinator.reads.show_executor import ShowScope
from dsdbd.coordinator.statements.select_into import points_of, within
from dsdbd.influxql import ast, ast_show
from dsdbd.model.field_type import FieldType, exact_cast
from dsdbd.model.metric_storage import NATIVE
from dsdbd.model.summary_fields import row_count_field
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query import SeriesBlock
from dsdbd.query.tables.series_rows import iterate_series
from dsdbd.text.counts import quantity

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Sequence

    from dsdbd.coordinator.statements.context import StatementContext
    from dsdbd.model.columns import Int64s

MAX_COMPARED_VALUES = 1 << 20
"""The number of values to compare at once, at about 40 bytes each. A time range with more values is divided."""
_AS_STORED = tuple(ast.Field(ast.VarRef(name, "boolean")) for name in (NATIVE, row_count_field(10**9)))
"""Columns without values, which make a statement return summaries and native histograms as they are stored."""


class _Values(NamedTuple):
    """For each value: a hash of its series, time and column; its timestamp; and the number of its column."""

    hashes: Int64s
    time_ns: Int64s
    column: Int64s


class CopyCheck(NamedTuple):
    """The comparison of two retention policies, each of which is given as a source without a measurement name."""

    context: StatementContext
    source: ast.Measurement
    target: ast.Measurement

    async def missing(self) -> list[str]:
        """Describe the values that the target lacks, by field and type. Raises the errors of quorum reads."""
        found = []
        with self.context.cancelled.reading(_options(ReadLevel.QUORUM)):
            listed = await stored_fields(self.context, self.source.database or "", self.source.retention_policy or "")
        for name, columns in listed.items():
            for number, count in sorted((await self._count_missing(name, columns)).items()):
                field, kind = columns[number]
                found.append(f'{quantity(count, f"{kind} value")} of field "{field}" in measurement "{name}"')
        return found

    async def _count_missing(self, name: str, columns: Sequence[tuple[str, str]]) -> Counter[int]:
        is_exact = self.context.node.metadata.state.feature_level >= EXACT_CASTS_LEVEL or len(dict(columns)) < len(
            columns
        )
        fields = tuple(
            ast.Field(ast.VarRef(field, exact_cast(FieldType(kind)) if is_exact else kind), str(number))
            for number, (field, kind) in enumerate(columns)
        )
        source, target = (
            ast.Select(fields=fields + _AS_STORED, sources=(replace(one, name=name),), dimensions=(ast.Wildcard(),))
            for one in (self.source, self.target)
        )
        missing: Counter[int] = Counter()
        ranges = [(MIN_TIME_NS, MAX_TIME_NS)]
        while ranges:
            low, high = ranges.pop()
            parts, count = [], 0
            async with contextlib.aclosing(self._read(within(source, low, high), ReadLevel.QUORUM)) as read:
                async for part in read:
                    parts.append(part)
                    if (count := count + len(part.hashes)) > MAX_COMPARED_VALUES and low < high:
                        break
            if not count:
                continue
            values = _Values(*map(np.concatenate, zip(*parts, strict=True)))
            if count > MAX_COMPARED_VALUES and low < high:
                middle = min((int(values.time_ns.min()) + int(values.time_ns.max())) // 2, high - 1)
                ranges += [(middle + 1, high), (low, middle)]
            else:
                missing.update(await self._absent(values, target))
        return missing

    async def _absent(self, values: _Values, target: ast.Select) -> dict[int, int]:
        """Return the number of values that a statement does not return, by column."""
        work = self.context.services.reader.work
        hashes, places = await work(lambda: np.unique(values.hashes, return_index=True))
        is_absent = np.ones(len(hashes), np.bool_)

        def mark(copies: Int64s) -> None:
            at = np.minimum(hashes.searchsorted(copies), len(hashes) - 1)
            is_absent[at[hashes[at] == copies]] = False

        select = within(target, int(values.time_ns.min()), int(values.time_ns.max()))
        async with contextlib.aclosing(self._read(select, None)) as read:
            async for part in read:
                await work(mark, part.hashes)
        counts = np.bincount(values.column[places[is_absent]]).tolist()
        return {number: count for number, count in enumerate(counts) if count}

    async def _read(self, select: ast.Select, level: ReadLevel | None) -> AsyncGenerator[_Values, None]:
        reader, cancelled = self.context.services.reader, self.context.cancelled
        cancelled.points.used = 0  # The limit on selected points applies to each read.
        with cancelled.reading(_options(level)):
            async with contextlib.aclosing(await reader.select(select, self.context.now_ns, cancelled)) as parts:
                async for part in parts:
                    for block in part.series:
                        assert isinstance(block, SeriesBlock)
                        for values in await cancelled.guard(reader.work(_values_of, block)):
                            yield values


async def stored_fields(context: StatementContext, database: str, policy: str) -> dict[str, list[tuple[str, str]]]:
    """Return every field and type that has values in a retention policy, by measurement."""
    listing = ast_show.ShowFieldKeys()
    scopes = [ShowScope(database, policy, listing)]
    listed = await context.services.reader.show.run(listing, scopes, context.now_ns, context.cancelled)
    return {
        one.name: list(zip(*(column.to_arrow().to_pylist() for column in one.data), strict=True))
        for one in iterate_series(listed)
    }


def _options(level: ReadLevel | None) -> ReadOptions:
    return ReadOptions(level, allows_stale=False, lists_markers=True, stores_result=True, watches_rewrites=True)


def _values_of(block: SeriesBlock) -> list[_Values]:
    found = []
    for points in (points for batch in points_of(block, "") for points in batch):
        series = np.fromiter(map(hash, points.series), np.int64)[points.series_index]
        for title, column in points.fields.items():
            rows = np.arange(len(points)) if column.valid is None else np.flatnonzero(column.valid)
            # The hashes of series and titles are random, so two sums are equal only by chance.
            hashes = series[rows] + points.time_ns[rows] + hash(title)
            found.append(_Values(hashes, points.time_ns[rows], np.full(len(rows), int(title), np.int64)))
    return found
