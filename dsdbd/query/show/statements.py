"""Distributed execution of SHOW MEASUREMENTS, SERIES, TAG KEYS, TAG VALUES, FIELD KEYS and CARDINALITY.

``show_partial`` runs on the data nodes, and ``show_finish`` merges their listings on the coordinator. Both depend only
on the statement and the shards. Cardinalities are always exact.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache, partial
from itertools import chain
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
from msgspec.structs import replace

from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.influxql import ast_show as show
from dsdbd.influxql.where import ALL_TIMES, TimeRange, split_condition
from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.model.metric_storage import BOUND_TAG, is_marker
from dsdbd.model.patterns import pattern_of
from dsdbd.model.scan import MeasurementSummary
from dsdbd.model.sized_cache import SizedCache
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.cancel import QueryCancelled
from dsdbd.query.plan.sources import select_measurements
from dsdbd.query.show.bucket_series import bucket_series, depends_on_bounds, native_measurements
from dsdbd.query.show.cached_lists import ReaderGroup, reader_groups
from dsdbd.query.show.cardinality import Cardinality, check_cardinality, count_rows, grouped_counts, is_estimate
from dsdbd.query.show.conditions import (
    SeriesOf,
    comparisons,
    listing_predicate,
    measurement_facts,
    measurement_matches,
    series_predicates,
    series_to_count,
)
from dsdbd.query.show.inventory_listing import Extract, Extracts, Kind, Question
from dsdbd.query.show.partial_listing import (
    Groups,
    NameListing,
    SeriesListing,
    Strings,
    as_array,
    distinct_strings,
    sort_strings,
)
from dsdbd.query.show.series_in_time import series_in_time
from dsdbd.query.tables.groups import GroupSet
from dsdbd.query.tables.series_rows import SeriesBlock, SeriesRows
from dsdbd.query.tables.sorting import small_array
from dsdbd.storage import InventoryRequest, StoredReader
from dsdbd.storage.nonblocking import check_may_scan, check_may_wait

Listing = NameListing | SeriesListing
_MEASUREMENT_COST = 30
"""The cost of listing one measurement, expressed as the number of values that can be scanned in the same time."""
_MIN_FILTERED_MEASUREMENTS = 64
"""The number of measurements from which an inventory evaluates a condition faster than their indexes, at any size."""
_MAX_WITHOUT_INVENTORY = {"measurements": math.inf, "fields": 15, "tag keys": 15}
"""The number of measurements up to which their names or summaries are the fastest source of an unfiltered list."""
_NAME_COST = 5
"""The cost of matching a name, expressed as the number of values that can be scanned in the same time."""
_MAX_CACHED_EXTRACT_BYTES = 128 << 10
_MAX_SMALL_ARRAY = 256
"""The maximum length of an Arrow array to sort as Python strings, which is faster for short arrays."""
_SMALL_LISTING_BYTES = 256 << 10
_EXPANSION = 16
"""The approximate maximum ratio of a partial SHOW result's memory use to its encoded size."""
_MEASUREMENTS = (show.ShowMeasurements, show.ShowMeasurementCardinality)
_TAG_KEYS = (show.ShowTagKeys, show.ShowTagKeyCardinality)
_TAG_VALUES = (show.ShowTagValues, show.ShowTagValuesCardinality)
_FIELD_KEYS = (show.ShowFieldKeys, show.ShowFieldKeyCardinality)


def show_partial(
    statement: show.SchemaStatement,
    readers: Sequence[StoredReader],
    now_ns: int,
    cancelled: Callable[[], bool],
    cache: SizedCache | None = None,
) -> Listing:
    """Return the partial result of a SHOW statement for the given shards, which the caller must not modify.

    ``cache`` keeps the listings of the shards that the time range covers. Raises RequestError for an unsupported WHERE
    clause. May also raise QueryCancelled or WouldBlock.
    """
    condition, times = _condition(statement, now_ns)
    if isinstance(statement, Cardinality):
        check_cardinality(statement, has_time=not times.is_unbounded)
    if isinstance(statement, show.ShowMeasurements) and condition is not None:
        list(comparisons(condition))
    accepts = _key_filter(statement.op, statement.key) if isinstance(statement, _TAG_VALUES) else bool
    span = MIN_TIME_NS if times.min_ns is None else times.min_ns, MAX_TIME_NS if times.max_ns is None else times.max_ns
    lister = _Lister(statement, condition, None if times.is_unbounded else span, accepts, cancelled, {})
    readers = [within for reader in readers if (within := reader.between(*span)) is not None]
    tokens = (None if cache is None else reader.series_token(*span) for reader in readers)
    # The time range is not part of the question, because it covers every shard that has a token.
    question = repr(replace(statement, condition=condition) if hasattr(statement, "condition") else statement)
    parts = [
        one.cached(cache, question, partial(lister.list, one, cache, question))
        for one in reader_groups(readers, tokens)
    ]
    if depends_on_bounds(statement, condition, lists_bounds=isinstance(statement, _TAG_VALUES) and accepts(BOUND_TAG)):
        derived = _new_listing(statement)
        for reader in readers:
            if names := native_measurements(_sources(statement), reader):
                lister.add_measurements(derived, reader, names, partial(bucket_series, reader, span, cache, cancelled))
        parts += [derived] if derived.size_bytes() else []
    listing = _merged(statement, parts)
    if isinstance(listing, SeriesListing):
        listing.finish()
    return listing


class _Lister(NamedTuple):
    """Lists shards for one statement. ``condition`` excludes the time range, which is None for all times."""

    statement: show.SchemaStatement
    condition: ast.Expr | None
    times_ns: tuple[int, int] | None
    accepts: Callable[[str], bool]
    cancelled: Callable[[], bool]
    is_selected: dict[str, bool]
    """Whether the statement selects each measurement. A name is matched only once for all shards."""

    def list(self, group: ReaderGroup, cache: SizedCache | None, text: str) -> tuple[Listing, int]:
        """Return the listing of some shards, and its size in bytes. ``text`` identifies the statement in the cache."""
        listing, question = _new_listing(self.statement), _question(self.statement, self.condition, self.accepts)
        extracts = Extracts(listing)
        if len(group.readers) > 1:
            check_may_wait()
        for at, reader in enumerate(group.readers):
            # After a change in one shard of the history, only the inventory of that shard is read again.
            own = ReaderGroup([reader], group.tokens[at : at + 1] if len(group.readers) > 1 else [])
            found = own.cached(
                cache, f"extracts {text}", partial(self._extracts, reader, question), _MAX_CACHED_EXTRACT_BYTES
            )
            for extract in found:
                extracts.add(extract)
            if unsure := sorted({name for extract in found for name in extract.unsure}):
                series_of = reader.series if self.times_ns is None else partial(series_in_time, reader, self.times_ns)
                self.add_measurements(listing, reader, unsure, series_of)
        extracts.finish()
        listing.finish()
        return listing, listing.size_bytes()

    def _extracts(self, reader: StoredReader, question: Question | None) -> tuple[Sequence[Extract], int]:
        """Return what is known without reading measurements one by one, and its size in bytes."""
        sources, is_filtered = _sources(self.statement), self.condition is not None or self.times_ns is not None
        lists_names = question is not None and question.kind == "measurements" and not is_filtered
        exact = [one.name for one in sources if isinstance(one, ast.Measurement) and one.regex is None]
        is_exact = exact and len(exact) == len(sources) and not lists_names
        names = sorted(set(exact)) if is_exact else self._select(sources, reader.measurements())
        found = [Extract([(None, names)], {}, ()) if lists_names else Extract([], {}, names)]
        if question and names and (is_filtered or len(names) > _MAX_WITHOUT_INVENTORY.get(question.kind, 0)):
            tag_keys = question.needs_tag if question.kind == "tag values" else None
            prefers_index = not is_filtered or len(names) < _MIN_FILTERED_MEASUREMENTS
            inventories = reader.inventories(InventoryRequest(names, self.cancelled, tag_keys, prefers_index))
            if inventories is not None:
                check_may_wait()
                found = [question.extract(one, names, self.times_ns) for one in inventories if not self.cancelled()]
        if self.cancelled():
            raise QueryCancelled("query interrupted")
        return found, sum(one.size_bytes() for one in found)

    def _select(self, sources: Sequence[ast.Source], names: Sequence[str]) -> Sequence[str]:
        check_may_scan(_NAME_COST * len(names))
        if sources and (new := set(names).difference(self.is_selected)):
            self.is_selected.update(dict.fromkeys(new, False) | dict.fromkeys(select_measurements(sources, new), True))
        return [*filter(self.is_selected.get, names)] if sources else names

    def add_measurements(
        self, listing: Listing, reader: StoredReader, names: Sequence[str], series_of: SeriesOf
    ) -> None:
        """Read measurements one by one. Those without points add nothing."""
        statement, condition = self[:2]
        check_may_scan(_MEASUREMENT_COST * len(names))
        lists_all_keys = isinstance(statement, _TAG_KEYS) and condition is None and self.times_ns is None
        summaries = {}
        if lists_all_keys or isinstance(statement, (*_FIELD_KEYS, show.ShowMeasurements)):
            summaries = {name: one for name, one in reader.summaries(names) if one.fields}
            names = [*summaries]
        for name in names:
            if self.cancelled():
                raise QueryCancelled("query interrupted")
            if isinstance(listing, SeriesListing):
                check_may_wait()
                if len(series := series_to_count(series_of, name, condition)):
                    listing.add(name, series)
            elif isinstance(statement, _FIELD_KEYS):
                if condition is None or len(series_to_count(series_of, name, condition)):
                    listing.add(name, _field_groups(summaries[name]))
            elif lists_all_keys:
                listing.add(name, {"": [*summaries[name].tags]})
            elif isinstance(statement, show.ShowMeasurements) and condition is not None:
                listing.add(name, measurement_facts(condition, series_of, name, summaries[name].tags))
            elif (groups := _groups_of_series(statement, series_of, name, condition, self.accepts)) is not None:
                listing.add(name, groups)


def _sources(statement: show.SchemaStatement) -> Sequence[ast.Source]:
    if isinstance(statement, show.ShowMeasurements):
        return () if statement.source is None else (statement.source,)
    return statement.sources


def _merged(statement: show.SchemaStatement, parts: Sequence[Any]) -> Listing:
    """Merge listings, which may be encoded, without modifying them."""
    if len(parts) == 1 and isinstance(parts[0], Listing):
        return parts[0]
    listing = _new_listing(statement)
    for part in parts:
        listing.merge(part)
    return listing


def _question(
    statement: show.SchemaStatement, condition: ast.Expr | None, accepts: Callable[[str], bool]
) -> Question | None:
    """Return what a statement asks of a series inventory, or None if an inventory cannot answer it."""
    kind: Kind
    if isinstance(statement, show.ShowSeries) or (isinstance(statement, Cardinality) and _counts_series(statement)):
        kind = "series"
    elif isinstance(statement, _MEASUREMENTS):
        kind = "facts" if condition is not None and isinstance(statement, show.ShowMeasurements) else "measurements"
    elif isinstance(statement, _FIELD_KEYS):
        kind = "fields"
    else:
        kind = "tag keys" if isinstance(statement, _TAG_KEYS) else "tag values"
    predicates = series_predicates(
        None if kind == "facts" else condition,
        is_counted=isinstance(statement, Cardinality),
        absent_differs=kind == "tag values",
    )
    return None if predicates is None else Question(kind, condition, predicates, accepts, _rows_needed(statement))


def _new_listing(statement: show.SchemaStatement) -> Listing:
    if isinstance(statement, Cardinality) and _counts_series(statement):
        return SeriesListing()
    return NameListing(_rows_needed(statement))


def are_small_listings(statement: show.SchemaStatement, parts: Sequence[Listing | bytes]) -> bool:
    """Return True if the partial SHOW results are small enough for ``show_finish`` to take only a few milliseconds."""
    size_bytes = sum(_EXPANSION * len(part) if isinstance(part, bytes) else part.size_bytes() for part in parts)
    # Cardinality statements and SHOW MEASUREMENTS with a WHERE clause need much more work per measurement.
    has_facts = isinstance(statement, show.ShowMeasurements) and statement.condition is not None
    return not isinstance(statement, Cardinality) and size_bytes <= _SMALL_LISTING_BYTES // (32 if has_facts else 1)


def show_finish(
    statement: show.SchemaStatement, parts: Sequence[Listing | bytes], *, with_markers: bool = False
) -> Iterator[SeriesRows | SeriesBlock]:
    """Merge the partial SHOW results from all nodes. Raises CorruptData if one does not match the statement.

    Marker fields are listed only if ``with_markers`` is set.
    """
    listing = _merged(statement, parts)
    if isinstance(statement, _FIELD_KEYS) and isinstance(listing, NameListing) and not with_markers:
        listing = _without_markers(listing)
    return _rows(statement, listing)


def _without_markers(listing: NameListing) -> NameListing:
    """Return a listing of field keys without the marker fields, and without measurements that have no other fields."""
    found = listing.measurements()
    markers = set(filter(is_marker, set(chain.from_iterable(found.values()))))
    if not markers:
        return listing
    ordinary = NameListing()
    ordinary.add_all(
        {
            name: {key: types for key, types in fields.items() if key not in markers}
            for name, fields in found.items()
            if not markers.issuperset(fields)
        }
    )
    return ordinary


def _rows(statement: show.SchemaStatement, listing: Listing) -> Iterator[SeriesRows | SeriesBlock]:
    """Yield the result rows of a SHOW statement from the merged listing of all shards."""
    if not isinstance(statement, Cardinality):
        assert isinstance(listing, NameListing)
        yield from _listing(statement, listing)
    elif statement.offset:
        return  # every group has one row, which OFFSET skips
    elif isinstance(listing, NameListing):
        yield from _name_counts(statement, listing)
    elif is_estimate(statement):
        yield from count_rows("", None, sum(map(len, listing.sets().values())), estimate=True)
    else:
        key, op = getattr(statement, "key", None), getattr(statement, "op", "")
        accepts = _key_filter(op, key) if key is not None else bool
        yield from grouped_counts(statement, listing.sets(), accepts)


def has_time(statement: show.SchemaStatement, now_ns: int) -> bool:
    """Return True if the WHERE clause has a time condition. Raises RequestError if the clause is invalid."""
    return not _condition(statement, now_ns)[1].is_unbounded


def _condition(statement: show.SchemaStatement, now_ns: int) -> tuple[ast.Expr | None, TimeRange]:
    """Split WHERE into its non-time condition and time range. Raises RequestError if time is not supported."""
    condition = getattr(statement, "condition", None)
    if isinstance(statement, show.ShowMeasurements) and isinstance(condition, ast.VarRef | ast.BooleanLiteral):
        return condition, ALL_TIMES
    condition, times = split_condition(condition, now_ns)
    if isinstance(statement, show.ShowMeasurements) and not times.is_unbounded:
        raise RequestError("SHOW MEASUREMENTS doesn't support time in WHERE clause")
    return condition, times


def _counts_series(statement: Cardinality) -> bool:
    """Return True if a cardinality statement needs the tags of each series rather than only a list of names."""
    return isinstance(statement, show.ShowSeriesCardinality) or bool(statement.dimensions)


def _name_counts(statement: Cardinality, listing: NameListing) -> Iterator[SeriesRows]:
    """Yield the counts for a cardinality statement without GROUP BY, computed from the listed names."""
    if isinstance(statement, show.ShowMeasurementCardinality):
        yield from count_rows("", None, len(listing.measurements()), estimate=is_estimate(statement))
        return
    for name, groups in sorted(listing.measurements().items()):
        if isinstance(statement, show.ShowFieldKeyCardinality):
            number = len(groups)
        else:
            # A value that occurs under several tag keys is counted once.
            number = len(distinct_strings(list(groups.values())))
        yield from count_rows(name, None, number)


def _rows_needed(statement: show.SchemaStatement) -> int:
    """Return the maximum number of rows per measurement that a shard must supply, or 0 if all rows are needed."""
    if isinstance(statement, show.ShowSeries | show.ShowTagValues) and statement.limit:
        return statement.limit + statement.offset
    return 0


def _groups_of_series(
    statement: show.SchemaStatement,
    series_of: SeriesOf,
    name: str,
    condition: ast.Expr | None,
    accepts: Callable[[str], bool],
) -> Groups | None:
    """Return the strings that a SHOW statement lists for the matching series of a measurement, or None if none match.

    Tag values are grouped by the keys that ``accepts`` selects.
    """
    if isinstance(statement, Cardinality):
        of_values = isinstance(statement, show.ShowTagValuesCardinality)
        series = series_to_count(series_of, name, condition, absent_differs=of_values)
    else:
        series = series_of(name, listing_predicate(condition, name))
    if not len(series):
        return None
    if isinstance(statement, show.ShowSeries):
        limit = _rows_needed(statement)
        return {"": series.first_keys(limit) if limit else series.distinct_keys()}
    if isinstance(statement, _TAG_KEYS):
        return {"": [key for key in series.tags if len(series.present(key).codes)]}
    if isinstance(statement, _TAG_VALUES):
        return {key: series.present(key).distinct() for key in series.tags if accepts(key)}
    return {}


def _field_groups(summary: MeasurementSummary) -> dict[str, Strings]:
    """Return the type names of each field in a measurement summary."""
    groups: dict[str, Strings] = {key: [kind.value] for key, kind in summary.fields.items()}
    for key, kinds in summary.changed.items():
        groups[key] = list({kind.value for kind in kinds.values()})
    return groups


def _key_filter(op: str, key: ast.StringLiteral | ast.RegexLiteral | ast.ListLiteral) -> Callable[[str], bool]:
    match key:
        case ast.StringLiteral(text):
            return text.__eq__ if op == "=" else text.__ne__
        case ast.ListLiteral(texts):
            return lambda name: name in texts
        case ast.RegexLiteral(pattern):
            compiled = pattern_of(pattern)
            return cache(lambda name: compiled.matches(name) == (op == "=~"))


def _listing(statement: show.SchemaStatement, listing: NameListing) -> Iterator[SeriesRows | SeriesBlock]:
    limit, offset = getattr(statement, "limit", 0), getattr(statement, "offset", 0)
    found = listing.measurements()
    names = sorted(found)
    if isinstance(statement, show.ShowMeasurements):
        if (condition := statement.condition) is not None:
            names = [name for name in names if measurement_matches(condition, name, found[name])]
        yield from _table("measurements", ("name",), [(names,)], limit, offset)
        return
    if isinstance(statement, show.ShowSeries):
        keys = [texts for name in names for texts in found[name].values()]
        yield from _table("", ("key",), [(sort_strings(distinct_strings(keys)),)] if keys else [], limit, offset)
        return
    titles: tuple[str, ...] = (
        ("key", "value") if isinstance(statement, show.ShowTagValues) else ("fieldKey", "fieldType")
    )
    if isinstance(statement, show.ShowTagKeys):
        titles = ("tagKey",)
    left = iter(names)
    while True:
        block, name = _small_tables(left, found, titles, limit, offset)
        if block is not None:
            yield block
        if name is None:
            return
        yield from _table(
            name, titles, [chunk[-len(titles) :] for chunk in _key_value_chunks(found[name])], limit, offset
        )


def _small_tables(
    names: Iterator[str], found: Mapping[str, Groups], titles: tuple[str, ...], limit: int, offset: int
) -> tuple[SeriesBlock | None, str | None]:
    """Combine the small SHOW result tables of consecutive measurements into one block, which is faster to encode.

    Collection stops at the first large table. Return the block (None if it has no rows) and the name of the large
    table's measurement (None if all measurements were consumed).
    """
    listed: list[str] = []
    starts: list[int] = []
    keys: list[str] = []
    values: list[str] = []
    rows, large = slice(offset, offset + limit if limit else None), None
    for name in names:
        groups, start = found[name], len(values)
        for group in sorted(groups) if len(groups) > 1 else groups:
            texts = groups[group]
            if type(texts) is not list:
                if len(texts) > _MAX_SMALL_ARRAY:
                    large = name
                    break
                texts = texts.to_pylist()
            keys += [group] * len(texts)
            values += sorted(texts) if len(texts) > 1 else texts
        if large is not None:
            del keys[start:], values[start:]
            break
        if limit or offset:
            keys[start:], values[start:] = keys[start:][rows], values[start:][rows]
        if len(values) > start:
            listed.append(name)
            starts.append(start)
    if not listed:
        return None, large
    data = tuple(Column(FieldType.STRING, small_array(tuple(column))) for column in (keys, values)[-len(titles) :])
    numbers = np.arange(len(listed), dtype=np.int32)
    tables = GroupSet(small_array(tuple(listed)), numbers, (), ())
    return SeriesBlock(tables, numbers, np.array(starts, np.int64), (), titles, data, time_column=None), large


def _key_value_chunks(groups: Groups) -> Iterator[tuple[Any, ...]]:
    """Yield a measurement's SHOW rows as a sorted key column and value column, one pair per tag or field key."""
    for group in sorted(groups):
        texts = sort_strings(as_array(groups[group]))
        yield pa.repeat(pa.scalar(group, pa.large_string()), len(texts)), texts


def _table(
    name: str, titles: tuple[str, ...], chunks: Sequence[tuple[Any, ...]], limit: int, offset: int
) -> Iterator[SeriesRows]:
    """Concatenate chunks of string columns into a result table, and apply LIMIT and OFFSET."""
    if not chunks:
        return
    columns = []
    for place in range(len(titles)):
        parts = [chunk[place] for chunk in chunks]
        if all(isinstance(part, list) for part in parts):
            few = [*chain.from_iterable(parts)][offset : offset + limit if limit else None]
            columns.append(Column(FieldType.STRING, pa.array(few, pa.string())))
            continue
        texts = pa.concat_arrays(list(map(as_array, parts)))[offset : offset + limit if limit else None]
        try:
            columns.append(Column(FieldType.STRING, texts.cast(pa.string())))
        except pa.ArrowInvalid as error:
            raise RequestError(
                f"the result has {len(texts)} rows with more than 2 GB of text; use LIMIT and OFFSET to fetch it "
                "in parts"
            ) from error
    if len(columns[0]):
        yield SeriesRows(name, None, titles, tuple(columns), None)
