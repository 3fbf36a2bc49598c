"""Runs statements over in-memory shards as a cluster does: plan, partial results, encoding, merge and final rows."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain

import numpy as np
import pyarrow as pa

from dsdbd.errors import DSDBError, QueryParseError
from dsdbd.influxql.ast import Select, Statement
from dsdbd.influxql.parser.statements import parse
from dsdbd.model.columns import Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import TagPredicate, matches
from dsdbd.model.scan import Extent, MeasurementSummary, ScanChunk, ScanRequest, SeriesSet
from dsdbd.model.series import Series
from dsdbd.query import (
    CsvWriter,
    SeriesRows,
    ShardReader,
    StatementResult,
    decode_schema,
    encode_results_json,
    encode_schema,
    merge_schemas,
    plan_by_types,
    qualify_sources,
    shard_schema,
    show_finish,
    show_partial,
)
from dsdbd.query.tables.series_rows import iterate_series
from tests.query.subquery_engine import blocks_of

Value = float | int | str | bool
DTYPES = {FieldType.FLOAT: np.float64, FieldType.INTEGER: np.int64, FieldType.BOOLEAN: np.bool_}


@dataclass(frozen=True)
class Row:
    measurement: str
    tags: tuple[tuple[str, str], ...]
    time_ns: int
    fields: tuple[tuple[str, Value], ...]


def type_of(value: Value) -> FieldType:
    if isinstance(value, bool):
        return FieldType.BOOLEAN
    if isinstance(value, int):
        return FieldType.INTEGER
    return FieldType.FLOAT if isinstance(value, float) else FieldType.STRING


def column_of(values: list[Value | None], kind: FieldType) -> Column:
    valid = np.array([value is not None for value in values], dtype=np.bool_)
    if kind is FieldType.STRING:
        return Column(kind, pa.array(values, pa.string()), None if valid.all() else valid)
    zero = DTYPES[kind](0)
    array = np.array([zero if value is None else value for value in values], dtype=DTYPES[kind])
    return Column(kind, array, None if valid.all() else valid)


class PlainReader:
    """The methods of a ``StoredReader`` that has no inventories, no time bounds and no histograms."""

    def summaries(self, measurements):
        return [(name, self.summary(name)) for name in measurements]

    def scan_many(self, request):
        return [], dict.fromkeys(request.measurements, self)

    def inventories(self, request):
        return None

    def series_between(self, measurement, predicate, min_ns, max_ns):
        return None

    def histograms(self, measurements):
        return set()


class MemoryShard(PlainReader):
    """An in-memory shard backed by a dict. ``deal`` distributes the rows of a scan over chunks."""

    def __init__(
        self,
        rows: Sequence[Row],
        shard_id: int = 1,
        start_ns: int = -(2**63),
        end_ns: int = 2**63 - 1,
        deal: Sequence[int] | None = None,
    ):
        self.deal = deal
        self.shard_id, self.start_ns, self.end_ns = shard_id, start_ns, end_ns
        self._points: dict[str, dict[Series, dict[int, dict[str, Value]]]] = {}
        """Fields by measurement, series and time."""
        self._types: dict[str, dict[str, FieldType]] = {}
        points: dict[tuple[Series, int], dict[str, Value]] = {}
        for row in rows:
            series = Series(row.measurement, tuple(sorted(row.tags)))
            points.setdefault((series, row.time_ns), {}).update(row.fields)
        for (series, time), fields in points.items():
            self._points.setdefault(series.measurement, {}).setdefault(series, {})[time] = fields
            self._types.setdefault(series.measurement, {}).update({name: type_of(one) for name, one in fields.items()})

    def measurements(self) -> list[str]:
        return sorted(self._points)

    def between(self, min_ns: int, max_ns: int) -> MemoryShard | None:
        return self if self.start_ns <= max_ns and self.end_ns > min_ns else None

    def summary(self, measurement: str) -> MeasurementSummary:
        points = self._points.get(measurement, {})
        tags = frozenset(key for series in points for key, _ in series.tags)
        times = list(chain.from_iterable(points.values()))
        extents = (Extent(len(times), min(times), max(times)),) if times else ()
        return MeasurementSummary(self.field_types(measurement), tags, extents)

    def field_types(self, measurement: str) -> dict[str, FieldType]:
        return dict(self._types.get(measurement, {}))

    def matching(self, measurement: str, predicate: TagPredicate) -> list[Series]:
        found = [series for series in self._points.get(measurement, ()) if matches(predicate, series)]
        return sorted(found, key=Series.key)

    def series(self, measurement: str, predicate: TagPredicate) -> SeriesSet:
        return SeriesSet.of(measurement, self.matching(measurement, predicate))

    def scan(self, request: ScanRequest) -> Iterator[ScanChunk]:
        measurement, min_ns, max_ns = request.measurement, request.min_ns, request.max_ns
        series = tuple(self.matching(measurement, request.predicate))
        points = [self._points[measurement][one] for one in series]
        keys = [
            (place, time) for place, times in enumerate(points) for time in sorted(times) if min_ns <= time <= max_ns
        ]
        if not keys:
            return
        types = self.field_types(measurement)
        columns = {
            name: column_of([points[place][time].get(name) for place, time in keys], types[name])
            for name in request.fields
            if name in types
        }
        index = np.array([place for place, _ in keys], dtype=np.int32)
        times = np.array([time for _, time in keys], dtype=np.int64)
        shared = SeriesSet.of(measurement, series)
        for rows in self.pieces(len(keys)):
            starts = np.flatnonzero(np.diff(index[rows], prepend=-1))
            some = {name: column.take(rows) for name, column in columns.items()}
            yield ScanChunk(shared, index[rows][starts], starts, times[rows], some)

    def pieces(self, size: int) -> list[Int64s]:
        """Return the row indices of each non-empty chunk, in order."""
        if self.deal is None:
            return [np.arange(size)]
        piece = np.array([self.deal[row % len(self.deal)] for row in range(size)])
        return [np.flatnonzero(piece == number) for number in sorted(set(self.deal)) if number in piece]


def parse_one(text: str) -> Statement:
    (statement,) = parse(text)
    return statement


def run_query(text: str, nodes: Sequence[Sequence[ShardReader]], now_ns: int) -> list[SeriesRows]:
    """Run a query over shards on several nodes, serializing plans, schemas and partial results."""
    return run_statement(parse_one(text), nodes, now_ns)


def run_statement(statement: Statement, nodes: Sequence[Sequence[ShardReader]], now_ns: int) -> list[SeriesRows]:
    if not isinstance(statement, Select):
        parts = [show_partial(statement, node, now_ns, lambda: False).encode() for node in nodes]
        return list(iterate_series(show_finish(statement, parts)))
    select = qualify_sources(statement, "d", lambda _: "autogen")
    schema = merge_schemas([decode_schema(encode_schema(shard_schema(shards))) for shards in nodes])
    schemas = {("d", "autogen"): schema}
    plans = plan_by_types(select, schemas, now_ns).plans
    found = [rows for nested in plans for block in blocks_of(nested, nodes) for rows in block]
    return found if len(plans) == 1 else sorted(found, key=lambda rows: rows.name, reverse=not select.ascending)


def json_answer(text: str, nodes: Sequence[Sequence[ShardReader]], now_ns: int) -> str:
    """Return the JSON response body for a statement."""
    try:
        result = StatementResult(0, run_query(text, nodes, now_ns))
    except QueryParseError as error:
        return json.dumps({"error": error.message}) + "\n"
    except DSDBError as error:
        result = StatementResult(0, error=error.message)
    return b"".join(encode_results_json([result])).decode()


def encode_results_csv(results: Iterable[StatementResult], *, epoch: str | None = None) -> Iterator[bytes]:
    """Yield the CSV encoding of complete results in chunks."""
    writer = CsvWriter(epoch)
    for result in results:
        yield from writer.series(result.statement_id, result.series)
