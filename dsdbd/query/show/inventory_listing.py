"""Answers SHOW statements from series inventories, so that the work per shard does not depend on its measurements."""

from __future__ import annotations

import sys
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from typing import Literal, NamedTuple

import numpy as np

from dsdbd.influxql import ast
from dsdbd.model.columns import Bools
from dsdbd.model.field_type import has_changed_types
from dsdbd.model.predicate import TagPredicate
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.plan.conditions import references
from dsdbd.query.show.conditions import fact_predicates
from dsdbd.query.show.distinct_rows import DistinctRows, first_series, first_values, projected
from dsdbd.query.show.partial_listing import NameListing, SeriesListing, Strings
from dsdbd.storage import Inventory
from dsdbd.storage.inventory.table import StoredFields
from dsdbd.storage.inventory.tags import TagTable, marks

Kind = Literal["measurements", "facts", "fields", "tag keys", "tag values", "series"]
_Entry = tuple[str, str] | None
"""A group of a listing and a string in it, or None for the name of the measurement alone."""
_MAX_LIST = 256


class Extract(NamedTuple):
    """What one inventory contributes to a statement.

    Attributes:
        entries: The measurements that have each entry.
        tables: The values of each tag key, or the series under the empty key.
        unsure: The measurements that must be read one by one.
    """

    entries: Sequence[tuple[_Entry, Sequence[str]]]
    tables: dict[str, TagTable]
    unsure: Sequence[str]

    def size_bytes(self) -> int:
        """Return the approximate memory use. The names themselves belong to the shard."""
        lists = self.unsure, *(names for _, names in self.entries)
        return sum(map(sys.getsizeof, lists)) + sum(table.size_bytes() for table in self.tables.values())


class Question(NamedTuple):
    """A SHOW statement in the terms of an inventory.

    Attributes:
        predicates: Groups the names of measurements by the predicate that selects their series.
        accepts: Selects the tag keys whose values are listed.
        limit: The number of series, or of values per measurement, that are needed, or 0 for all.
    """

    kind: Kind
    condition: ast.Expr | None
    predicates: Callable[[Sequence[str]], dict[TagPredicate, Sequence[str]]]
    accepts: Callable[[str], bool]
    limit: int

    def needs_tag(self, key: str) -> bool:
        """Return True if a list of tag values lists or tests a tag."""
        tested = () if self.condition is None else references(self.condition)
        return self.accepts(key) or any(ref.name == key for ref in tested)

    def extract(self, inventory: Inventory, names: Sequence[str], times_ns: tuple[int, int] | None) -> Extract:
        """Answer the question for the given measurements, and for an inclusive time range or all times."""
        rows = np.zeros(inventory.tags.count, np.bool_)
        for predicate, some in self.predicates(names).items():
            rows |= inventory.rows_of(some) & inventory.tags.matches(predicate)
        certain, doubtful = inventory.between(*times_ns or (MIN_TIME_NS, MAX_TIME_NS))
        is_unsure = inventory.measurements_of(rows & doubtful)
        rows &= certain
        if self.kind in ("measurements", "fields"):
            has_rows = inventory.measurements_of(rows)
            is_unsure &= ~has_rows
            if self.kind == "fields":
                is_unsure |= has_rows & _may_have_other_fields(inventory)
                rows &= ~is_unsure.take(inventory.measurements)
        unsure = sorted(inventory.unlisted.intersection(names).union(inventory.names_of(is_unsure)))
        return Extract(list(self._entries(inventory, rows)), dict(self._tables(inventory, rows)), unsure)

    def _entries(self, inventory: Inventory, rows: Bools) -> Iterator[tuple[_Entry, list[str]]]:
        def having(chosen: Bools) -> list[str]:
            return inventory.names_of(inventory.measurements_of(rows & chosen))

        yield None, having(rows)
        if self.kind == "tag keys":
            yield from ((("", key), having(inventory.tags.with_key(key))) for key in inventory.tags.names())
        elif self.kind == "facts" and self.condition is not None:
            for entry, predicate in fact_predicates(self.condition):
                yield entry, having(inventory.tags.matches(predicate))
        elif self.kind == "fields":
            by_fields: dict[StoredFields, list[str]] = defaultdict(list)
            for at in np.flatnonzero(inventory.measurements_of(rows)).tolist():
                by_fields[inventory.fields[at]].append(inventory.names[at])
            yield from (((key, kind.value), names) for fields, names in by_fields.items() for key, kind in fields)

    def _tables(self, inventory: Inventory, rows: Bools) -> Iterator[tuple[str, TagTable]]:
        if self.kind == "tag values":
            for key in filter(self.accepts, inventory.tags.names()):
                if (chosen := rows & inventory.tags.with_key(key)).any():
                    table = projected(inventory, chosen, [key])
                    yield key, first_values(table, key, self.limit) if self.limit else table
        elif self.kind == "series" and rows.any():
            table = projected(inventory, rows, inventory.tags.names())
            yield "", first_series(table, self.limit) if self.limit else table


def _may_have_other_fields(inventory: Inventory) -> Bools:
    """Return a mask of the measurements whose stored fields are not necessarily those that SHOW lists."""
    changed = {one for one in set(inventory.fields) if len(dict(one)) < len(one) or has_changed_types(dict(one))}
    has_several = np.array(list(map(len, inventory.fields))) > 1
    has_changed: Bools = np.array(list(map(changed.__contains__, inventory.fields)), np.bool_)
    return has_changed | (has_several & marks(inventory.deleted_from, len(has_several)))


class Extracts:
    """Combines the extracts of all shards, and divides them by measurement only once."""

    def __init__(self, listing: NameListing | SeriesListing) -> None:
        self._listing = listing
        self._entries: dict[_Entry, set[str]] = defaultdict(set)
        self._tables: dict[str, DistinctRows] = defaultdict(DistinctRows)

    def add(self, extract: Extract) -> None:
        """Add the extract of one inventory."""
        for entry, names in extract.entries:
            self._entries[entry].update(names)
        for key, table in extract.tables.items():
            (self._listing.rows if isinstance(self._listing, SeriesListing) else self._tables[key]).add(table)

    def finish(self) -> None:
        """Add the combined extracts to the listing."""
        if isinstance(self._listing, SeriesListing):
            return
        found: dict[str, dict[str, Strings]] = {name: {} for name in self._entries.get(None, ())}
        for entry, names in self._entries.items():
            if entry is not None:
                for name in names:
                    found[name].setdefault(entry[0], []).append(entry[1])
        for key, rows in self._tables.items():
            # SHOW SERIES has one table for all measurements, so any of them can hold the keys.
            for name, texts in rows.values(key, _MAX_LIST) if key else [(rows.any_measurement(), rows.series_keys())]:
                found[name][key] = texts
        self._listing.add_all(found)
