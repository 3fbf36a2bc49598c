"""Evaluates tag predicates by testing each distinct tag value once and then selecting series by value code."""

from __future__ import annotations

from collections.abc import Iterable

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.literal_lists import (
    literal_alternatives,
)
from dsdbd.model.patterns import pattern_of
from dsdbd.model.predicate import AllOf, AnyOf, TagEquals, TagMatches, TagPredicate
from dsdbd.storage.index.series_table import SeriesTable

_ROWS_PER_CHUNK = 1 << 20
_MAX_VALUES_MATCHED_SEPARATELY = 8
"""The maximum number of ORed values of one tag to match separately. More values are matched in a single pass."""
_MAX_ROWS_FOR_SINGLE_PASS = 4_096
"""The maximum number of series for which several ORed values of a tag are matched in one pass over its column.

Up to this size, one pass is faster than a lookup per value.
"""
_MAX_LITERAL_CHARS = 1_000
"""The maximum length of a tag regex that is checked for being a list of literals, such as ``^(a|b)$``.

Its values are looked up separately. A longer list is compared with all values of the tag at once.
"""
_NO_ROWS: Int64s = np.empty(0, dtype=np.int64)


def select_rows(table: SeriesTable, predicate: TagPredicate, count: int, within: Int64s | None = None) -> Int64s | None:
    """Return the ascending indexes of the series that match a tag predicate, or None if all of them match.

    The candidates are the first ``count`` rows of a series index table. If ``within`` is given, only those rows are
    considered.
    """
    if isinstance(predicate, TagEquals):
        return _equal(table, predicate.key, predicate.value, predicate.negated, count, within)
    if isinstance(predicate, TagMatches):
        return _matching(table, predicate, count, within)
    if isinstance(predicate, AnyOf):
        return _any_of(table, predicate.parts, count, within)
    for part in sorted(predicate.parts, key=lambda part: _order(table, part)):
        within = select_rows(table, part, count, within)
        if within is not None and not len(within):
            break
    return within


def _equal(table: SeriesTable, key: str, value: str, negated: bool, count: int, within: Int64s | None) -> Int64s | None:
    place = table.places.get(key)
    if place is None or not value:
        return within if ((value == "") == (place is None)) != negated else _NO_ROWS
    return _with_code(table, place, table.dictionaries[place].code(value), negated, count, within)


def _matching(table: SeriesTable, predicate: TagMatches, count: int, within: Int64s | None) -> Int64s | None:
    key, pattern, negated = predicate.key, predicate.pattern, predicate.negated
    texts = literal_alternatives(pattern) if len(pattern) <= _MAX_LITERAL_CHARS else None
    if texts is not None:
        if len(texts) == 1:
            return _equal(table, key, texts[0], negated, count, within)
        parts = tuple([TagEquals(key, text, negated) for text in texts])
        return select_rows(table, AllOf(parts) if negated else AnyOf(parts), count, within)
    place = table.places.get(key)
    if place is None:
        return within if pattern_of(pattern).matches("") != negated else _NO_ROWS
    return _with_codes(table, place, table.dictionaries[place].matching(pattern) != negated, count, within)


def _order(table: SeriesTable, predicate: TagPredicate) -> int:
    """Return the evaluation order of an AND operand. Equality on a high-cardinality tag comes first."""
    if isinstance(predicate, TagEquals):
        place = table.places.get(predicate.key)
        if place is None or not predicate.value:
            return -(1 << 40)  # the result is known without examining any series
        return 1 if predicate.negated else -len(table.dictionaries[place])
    if isinstance(predicate, AllOf):
        return min((_order(table, part) for part in predicate.parts), default=0)
    return 2 if isinstance(predicate, TagMatches) else 3


def _any_of(table: SeriesTable, parts: Iterable[TagPredicate], count: int, within: Int64s | None) -> Int64s | None:
    wanted: dict[int, set[int]] = {}
    found = []
    for part in parts:
        if isinstance(part, TagEquals) and part.value and not part.negated and part.key in table.places:
            place = table.places[part.key]
            wanted.setdefault(place, set()).add(table.dictionaries[place].code(part.value))
            continue
        rows = select_rows(table, part, count, within)
        if rows is None or rows is within:
            return within
        found.append(rows)
    for place, codes in wanted.items():
        codes.discard(-1)
        if len(codes) > 1 and count <= _MAX_ROWS_FOR_SINGLE_PASS and within is None:
            column = table.codes[place].view()[:count]
            marked = np.zeros(len(table.dictionaries[place]), dtype=np.bool_)
            marked[list(codes)] = True
            found.append(marked[column].nonzero()[0])
        elif len(codes) > _MAX_VALUES_MATCHED_SEPARATELY:
            marked_codes: Bools = np.zeros(max(codes) + 1, dtype=np.bool_)
            marked_codes[list(codes)] = True
            rows = _with_codes(table, place, marked_codes, count, within)
            if rows is None or rows is within:
                return within
            found.append(rows)
        else:
            for code in codes:
                rows = _with_code(table, place, code, False, count, within)
                if rows is not None:
                    found.append(rows)
    return _union(found, count)


def _union(found: list[Int64s], count: int) -> Int64s:
    if len(found) < 2:
        return found[0] if found else _NO_ROWS
    if sum(map(len, found)) < count // 64:
        return np.unique(np.concatenate(found))
    mask: Bools = np.zeros(count, dtype=np.bool_)
    for rows in found:
        mask[rows] = True
    return np.flatnonzero(mask)


def _with_code(
    table: SeriesTable, place: int, code: int, negated: bool, count: int, within: Int64s | None
) -> Int64s | None:
    """Return the series rows whose tag value has the dictionary code ``code`` (or another code, if ``negated``).

    Code -1 denotes a tag value that is not in the dictionary.
    """
    if code < 0:
        return within if negated else _NO_ROWS
    if within is None and not negated:
        return table.with_code(place, code, count)
    codes = table.codes[place].view()[:count]
    if within is None:
        return np.flatnonzero(codes != code)
    kept: Int64s = within[(codes[within] == code) != negated]
    return kept


def _with_codes(
    table: SeriesTable, place: int, marked_codes: Bools, count: int, within: Int64s | None
) -> Int64s | None:
    """Return the series rows whose tag value is selected by ``marked_codes``, a mask indexed by dictionary code.

    Codes beyond the end of the mask are not selected.
    """
    marked = np.flatnonzero(marked_codes)
    if len(marked) == 0:
        return _NO_ROWS
    if len(marked) == 1:
        return _with_code(table, place, int(marked[0]), False, count, within)
    dictionary = table.dictionaries[place]
    marked_codes = np.append(marked_codes, np.zeros(max(len(dictionary) - len(marked_codes), 0), dtype=np.bool_))
    codes = table.codes[place].view()[:count]
    if within is not None:
        kept: Int64s = within[marked_codes[codes[within]]]
        return kept
    if len(marked) == len(marked_codes):
        return None
    chunks = [
        np.flatnonzero(marked_codes[codes[at : at + _ROWS_PER_CHUNK]]) + at
        for at in range(0, max(count, 1), _ROWS_PER_CHUNK)
    ]
    return chunks[0] if len(chunks) == 1 else np.concatenate(chunks)
