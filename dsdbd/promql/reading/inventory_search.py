"""Applies a selection to the series of all measurements at once, using a series inventory."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from collections.abc import Set as AbstractSet
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.metric_storage import ESCAPE, NAME_LABEL, original_label, stored_name
from dsdbd.model.timestamps import MAX_TIME_NS
from dsdbd.promql.labels import BOUND_LABEL, Labels, Matcher
from dsdbd.promql.reading.metric_names import candidate_measurements
from dsdbd.promql.reading.metric_table import MetricGroup, metric_table
from dsdbd.promql.reading.selection import Selection, inexact, tag_predicate
from dsdbd.storage import Inventory, InventoryRequest, StoredReader
from dsdbd.storage.inventory.tags import TagTable, marks
from dsdbd.storage.nonblocking import check_may_scan, check_may_wait

_SERIES_AT_ONCE = 10_000
_TAG_KEY_COST = 200
"""The cost of examining a tag key, expressed as the number of values that can be scanned in the same time."""


class _Match(NamedTuple):
    """Masks of the selected metrics of a group, and of the rows with their selected series."""

    group: MetricGroup
    metrics: Bools
    rows: Bools


class InventorySearch:
    """The series that satisfy the matchers of a selection. Methods take a mask of the inventory's rows to consider.

    A series is assumed to have all fields of its measurement.

    Attributes:
        has_one_metric: A mask of the measurements for which that assumption always holds.
        omitted: The measurements that are not searched, because the inventory does not determine their metrics.
        is_self_contained: Whether the inventory determines the metrics of all measurements.
    """

    def __init__(self, inventory: Inventory, reader: StoredReader, selection: Selection) -> None:
        self._inventory, self._tags = inventory, inventory.tags
        check_may_scan(self._tags.count // 5 + _TAG_KEY_COST * len(self._tags.names()))
        has_name_tag = self._tags.with_key(NAME_LABEL)
        self._families = (inventory.measurements * 2 + has_name_tag).astype(np.int64)
        table = metric_table(inventory.names, inventory.fields, selection.exact_names())
        is_stable = table.is_remote_write & ~inventory.measurements_of(~has_name_tag)
        unsure = inventory.deleted_from[(table.has_several_fields & ~is_stable)[inventory.deleted_from]]
        if len(unsure):
            check_may_wait()
            names, fields = [inventory.names[at] for at in unsure.tolist()], list(inventory.fields)
            for at, (_, summary) in zip(unsure.tolist(), reader.summaries(names), strict=True):
                fields[at] = frozenset(summary.fields.items())
            table = metric_table(inventory.names, tuple(fields), selection.exact_names())
        self.has_one_metric: Bools = table.has_one_metric
        is_omitted = table.has_changed_types | (table.has_only_markers & ~is_stable)
        if inventory.unlisted:
            is_omitted |= np.array([name in inventory.unlisted for name in inventory.names], np.bool_)
        self.omitted = inventory.unlisted.union(inventory.names_of(is_omitted))
        self.is_self_contained = not self.omitted and not len(unsure)
        self._matches = []
        for group in table.groups:
            check_may_scan(len(group.names))
            metrics = group.matching(selection.matchers) & ~is_omitted[group.families >> 1]
            if metrics.any():
                families = marks(group.families[metrics], 2 * len(inventory.names))
                on_tags = (selection.without(group.label) if group.label else selection).matchers
                rows = _matching_rows(self._tags, on_tags)
                self._matches.append(
                    _Match(group, metrics, rows if families.all() else rows & families[self._families])
                )

    def selected(self, rows: Bools) -> Bools:
        """Return the rows that belong to a selected series."""
        found = np.zeros_like(rows)
        for match in self._within(rows):
            found |= match.rows
        return found

    def _within(self, rows: Bools) -> Iterator[_Match]:
        return (one._replace(rows=both) for one in self._matches if (both := one.rows & rows).any())

    def _metrics_with_rows(self, match: _Match) -> Bools:
        return match.metrics & marks(self._families[match.rows], 2 * len(self._inventory.names))[match.group.families]

    # --- label names

    def names(self, rows: Bools, known: AbstractSet[str]) -> Iterator[tuple[str, Bools]]:
        """Yield the label names that are not yet known, each with rows that have the label."""
        for match in self._within(rows):
            yield from ((name, match.rows) for name in (NAME_LABEL, match.group.label) if name and name not in known)
            for key in self._tags.names():
                if original_label(key) not in known and (found := match.rows & self._tags.with_key(key)).any():
                    yield original_label(key), found

    # --- label values

    def values(self, rows: Bools, label: str) -> Iterator[list[str]]:
        """Yield the values of a label, in lists that may overlap."""
        for match in self._within(rows):
            if (of_metrics := _added_values(match.group, label)) is not None:
                yield of_metrics[self._metrics_with_rows(match)].tolist()
            else:
                tag = self._tags.tag(stored_name(label))
                yield _originals(tag.values.filter(tag.used(match.rows)))

    def with_other_values(self, rows: Bools, label: str, known: AbstractSet[str]) -> Bools:
        """Return the rows whose value of a label is not yet known."""
        found = np.zeros_like(rows)
        for match in self._within(rows):
            if (of_metrics := _added_values(match.group, label)) is not None:
                new = self._metrics_with_rows(match)
                new[new.copy()] = [text not in known for text in of_metrics[new].tolist()]
                found |= match.rows & marks(match.group.families[new], 2 * len(self._inventory.names))[self._families]
            else:
                tag = self._tags.tag(stored_name(label))
                new = tag.used(match.rows)
                new[new.copy()] = [text not in known for text in _originals(tag.values.filter(new))]
                found |= match.rows & tag.having(new, len(rows))
        return found

    # --- series

    def series(self, rows: Bools) -> Iterator[list[Labels]]:
        """Yield the label sets of the series, in lists of limited size."""
        for match in self._within(rows):
            metrics, chosen = np.flatnonzero(match.metrics), np.flatnonzero(match.rows)
            metrics = metrics[np.argsort(match.group.families[metrics], kind="stable")]
            families = match.group.families[metrics]
            firsts, stops = (families.searchsorted(self._families[chosen] + step) for step in (0, 1))
            ends = np.cumsum(stops - firsts)
            for start in range(0, int(ends[-1]), _SERIES_AT_ONCE):
                positions = np.arange(start, min(start + _SERIES_AT_ONCE, int(ends[-1])))
                at = ends.searchsorted(positions, "right")
                yield self._labels(match.group, metrics[stops[at] - ends[at] + positions], chosen[at])

    def _labels(self, group: MetricGroup, metrics: Int64s, rows: Int64s) -> list[Labels]:
        """Return the label set for each pair of a metric and a row."""
        labels: list[list[tuple[str, str]]] = [[] for _ in range(len(rows))]
        keys = {original_label(key): key for key in self._tags.names()}
        for name in sorted({*keys, NAME_LABEL, group.label} - {""}):
            if (of_metrics := _added_values(group, name)) is not None:
                for one, text in zip(labels, of_metrics[metrics].tolist(), strict=True):
                    one.append((name, text))
            elif len(positions := np.flatnonzero(self._tags.with_key(keys[name])[rows])):
                tag = self._tags.tag(keys[name])
                codes = tag.codes[tag.row_numbers().searchsorted(rows[positions].astype(np.int32))]
                used, indexes = np.unique(codes, return_inverse=True)
                pairs = [(name, text) for text in _originals(tag.values.take(used))]
                for position, index in zip(positions.tolist(), indexes.tolist(), strict=True):
                    labels[position].append(pairs[index])
        return list(map(tuple, labels))


def possible_measurements(
    reader: StoredReader, selection: Selection, cancelled: Callable[[], bool]
) -> list[str] | None:
    """Return the sorted measurements in which a selector without a name may find samples, or None to read them all."""
    if candidate_measurements(selection.exact_names()) is not None:
        return None
    if (inventories := reader.inventories(InventoryRequest(None, cancelled))) is None:
        return None
    check_may_wait()
    names: set[str] = set()
    for inventory in inventories:
        # A scan also reads the bucket +Inf, and downsampling summaries that are stored after the time range.
        search = InventorySearch(inventory, reader, selection.without(BOUND_LABEL))
        certain, doubtful = inventory.times.between(selection.times_ns()[0], MAX_TIME_NS)
        names.update(search.omitted, inventory.names_of(inventory.measurements_of(search.selected(certain | doubtful))))
    return None if cancelled() else sorted(names)


def _added_values(group: MetricGroup, label: str) -> Any:
    """Return each metric's value of a label, or None if the label comes from the tags."""
    if label == NAME_LABEL:
        return group.names
    return group.values if label and label == group.label else None


def _originals(values: Any) -> list[str]:
    check_may_scan(4 * len(values))
    texts: list[str] = values.to_numpy(zero_copy_only=False).tolist()
    return list(map(original_label, texts)) if ESCAPE in "".join(texts) else texts


def _matching_rows(tags: TagTable, matchers: Sequence[Matcher]) -> Bools:
    rows = tags.matches(tag_predicate(matchers, with_infinite_bound=False))
    for one in inexact(matchers):
        tag = tags.tag(stored_name(one.name))
        escaped = tag.values.filter(pc.match_substring(tag.values, ESCAPE)).to_pylist()
        if wrong := [text for text in escaped if not one.matches(original_label(text))]:
            is_wrong = pc.is_in(tag.values, pa.array(wrong, tag.values.type)).to_numpy(zero_copy_only=False)
            rows &= ~tag.having(is_wrong, len(rows))
    return rows
