"""SHOW … CARDINALITY, which counts series, measurements, tag keys or tag values, optionally per GROUP BY group."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.influxql import ast_show as show
from dsdbd.model.columns import Column, Int64s
from dsdbd.model.patterns import pattern_of
from dsdbd.model.scan import SeriesSet
from dsdbd.query.show.conditions import tag_texts
from dsdbd.query.tables.series_rows import SeriesRows

Cardinality = show.ShowCardinality | show.ShowTagValuesCardinality
_NAMES: dict[type[Any], str] = {
    show.ShowSeriesCardinality: "SERIES EXACT",
    show.ShowMeasurementCardinality: "MEASUREMENT EXACT",
    show.ShowTagKeyCardinality: "TAG KEY EXACT",
    show.ShowFieldKeyCardinality: "FIELD KEY",
}
_GROUPS_PER_BATCH = 1 << 12
"""The number of groups converted to Python objects per batch."""


def is_estimate(statement: show.SchemaStatement) -> bool:
    """Return True if InfluxDB 1.x would estimate the result: a series or measurement cardinality without clauses.

    Such a statement covers all retention policies. DSDB counts exactly, but keeps InfluxDB's column name for
    compatibility.
    """
    return isinstance(statement, show.ShowSeriesCardinality | show.ShowMeasurementCardinality) and not (
        statement.exact
        or statement.sources
        or statement.condition
        or statement.dimensions
        or statement.limit
        or statement.offset
    )


def check_cardinality(statement: Cardinality, *, has_time: bool) -> None:
    """Raise RequestError if a cardinality statement has a clause that it does not support."""
    if has_time and type(statement) in _NAMES and not is_estimate(statement):
        raise RequestError(f"SHOW {_NAMES[type(statement)]} CARDINALITY doesn't support time in WHERE clause")
    for dimension in statement.dimensions:
        if isinstance(dimension, ast.Call):
            raise RequestError("cardinality queries can be grouped only by tags, not by time")
    if statement.dimensions and isinstance(statement, show.ShowFieldKeyCardinality):
        raise RequestError(
            "SHOW FIELD KEY CARDINALITY does not support GROUP BY: fields are tracked per measurement, not per series"
        )


def count_rows(name: str, tags: dict[str, str] | None, number: int, *, estimate: bool = False) -> Iterator[SeriesRows]:
    """Yield the result row with one group's count. A count of 0 is omitted unless ``estimate`` is set."""
    if number or estimate:
        title = "cardinality estimation" if estimate else "count"
        yield SeriesRows(name, tags, (title,), (Column.from_arrow(pa.array([number], pa.int64())),), None)


def grouped_counts(
    statement: Cardinality, sets: Mapping[str, SeriesSet], accepts: Callable[[str], bool]
) -> Iterator[SeriesRows]:
    """Yield one count row per GROUP BY group, sorted. ``accepts`` selects the tag keys for TAG VALUES."""
    keys = _dimension_keys(statement.dimensions, {key for series in sets.values() for key in series.tags})
    names = [f"k{place}" for place in range(len(keys))]
    tables = []
    for name, series in sets.items():
        group, firsts = _groups(series, keys)
        counts = _counts(statement, series, group, len(firsts), accepts)
        values = [tag_texts(series, key).take(firsts).cast(pa.large_string()) for key in keys]
        table = pa.table([*values, pa.array(counts)], names=[*names, "count"])
        if isinstance(statement, show.ShowMeasurementCardinality):
            tables.append(table)
        else:
            yield from _rows(name, keys, table)
    if tables:
        summed = pa.concat_tables(tables).group_by(names).aggregate([("count", "sum")])
        yield from _rows("", keys, summed.select([*names, "count_sum"]))


def _rows(name: str, keys: Sequence[str], table: Any) -> Iterator[SeriesRows]:
    """Yield the result rows for a table of tag values and counts, sorted by tag values."""
    if keys:
        order = pc.sort_indices(table, sort_keys=[(column, "ascending") for column in table.column_names[:-1]])
        table = table.take(order)
    for start in range(0, len(table), _GROUPS_PER_BATCH):
        *values, counts = [column.to_pylist() for column in table.slice(start, _GROUPS_PER_BATCH).columns]
        for place, number in enumerate(counts):
            tags = {key: texts[place] for key, texts in zip(keys, values, strict=True)} if keys else None
            yield from count_rows(name, tags, number)


def _dimension_keys(dimensions: Sequence[ast.Expr], known_keys: set[str]) -> list[str]:
    """Return the sorted GROUP BY tag keys, expanding ``*`` and regexes against ``known_keys``."""
    keys: set[str] = set()
    for dimension in dimensions:
        match dimension:
            case ast.VarRef(name):
                keys.add(name)
            case ast.RegexLiteral(pattern):
                compiled = pattern_of(pattern)
                keys |= {key for key in known_keys if compiled.matches(key)}
            case _:
                keys |= known_keys
    return sorted(keys)


def _groups(series: SeriesSet, keys: Sequence[str]) -> tuple[Int64s, Int64s]:
    """Return the group index of each series, and one representative series for each group."""
    group: Int64s = np.zeros(len(series), dtype=np.int64)
    firsts: Int64s = np.zeros(min(len(series), 1), dtype=np.int64)
    for key in keys:
        column = series.tags.get(key)
        if column is not None:
            # Renumber after each key, because the product of many tag cardinalities would overflow 64 bits.
            joined = group * (len(column.values) + 1) + (column.codes.astype(np.int64) + 1)
            _, firsts, group = np.unique(joined, return_index=True, return_inverse=True)
    return group, firsts


def _counts(
    statement: Cardinality, series: SeriesSet, group: Int64s, groups: int, accepts: Callable[[str], bool]
) -> Int64s:
    """Return the cardinality of each group of one measurement."""
    if isinstance(statement, show.ShowSeriesCardinality):
        return np.bincount(group, minlength=groups)
    if isinstance(statement, show.ShowMeasurementCardinality):
        return np.ones(groups, dtype=np.int64)
    counts: Int64s = np.zeros(groups, dtype=np.int64)
    if isinstance(statement, show.ShowTagKeyCardinality):
        for column in series.tags.values():
            counts += np.bincount(group[column.codes >= 0], minlength=groups) > 0
        return counts
    # A value that occurs under several tag keys is counted once.
    pairs = []
    for key in filter(accepts, series.tags):
        column = series.tags[key]
        present = np.flatnonzero(column.codes >= 0)
        texts = column.to_arrow().take(pa.array(present))
        pairs.append(pa.table({"group": pa.array(group[present]), "text": texts.cast(pa.large_string())}))
    if pairs:
        distinct = pa.concat_tables(pairs).group_by(["group", "text"]).aggregate([])
        counts += np.bincount(distinct.column("group").to_numpy(), minlength=groups)
    return counts
