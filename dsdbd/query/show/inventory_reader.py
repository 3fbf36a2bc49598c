"""Answers a SHOW statement from series inventories, as far as its shards offer them."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from dsdbd.influxql import ast
from dsdbd.query.cancel import QueryCancelled
from dsdbd.query.plan.conditions import references
from dsdbd.query.plan.sources import select_measurements
from dsdbd.query.show.inventory_listing import Extracts, Question
from dsdbd.storage import InventoryRequest, StoredReader
from dsdbd.storage.nonblocking import check_may_scan, check_may_wait

_MIN_FILTERED_MEASUREMENTS = 64
"""The number of measurements from which an inventory evaluates a condition faster than their indexes, at any size."""
_MAX_SUMMARIES = 15
"""The number of measurements up to which their summaries are the fastest source of field keys and tag keys."""
_NAME_COST = 5
"""The cost of matching a name, expressed as the number of values that can be scanned in the same time."""


class InventoryReader:
    """Collects in ``found`` what inventories contribute to one statement. ``times_ns`` is None for all times."""

    def __init__(
        self,
        sources: Sequence[ast.Source],
        question: Question | None,
        times_ns: tuple[int, int] | None,
        cancelled: Callable[[], bool],
    ) -> None:
        self.found = Extracts()
        self._sources, self._question, self._times_ns, self._cancelled = sources, question, times_ns, cancelled
        self._tested: set[str] = set()
        self._selected: set[str] = set()

    def read(self, reader: StoredReader) -> Sequence[str]:
        """Read a reader's inventories, and return the measurements that must still be read one by one.

        A measurement that the statement names is returned even if it has no points.
        """
        exact = [one.name for one in self._sources if isinstance(one, ast.Measurement) and one.regex is None]
        is_exact = exact and len(exact) == len(self._sources)
        names, question = sorted(set(exact)) if is_exact else self._select(reader.measurements()), self._question
        if question is None or not names:
            return names
        is_filtered = question.condition is not None or self._times_ns is not None
        if not is_filtered and question.kind in ("fields", "tag keys") and len(names) <= _MAX_SUMMARIES:
            return names
        prefers_index = not is_filtered or len(names) < _MIN_FILTERED_MEASUREMENTS
        inventories = reader.inventories(InventoryRequest(names, self._cancelled, _tag_keys(question), prefers_index))
        if inventories is None:
            return names
        check_may_wait()
        unsure: set[str] = set()
        for inventory in inventories:
            self._check_cancelled()
            self.found.add(extract := question.extract(inventory, names, self._times_ns))
            unsure.update(extract.unsure)
        self._check_cancelled()
        return sorted(unsure)

    def _check_cancelled(self) -> None:
        if self._cancelled():
            raise QueryCancelled("query interrupted")

    def _select(self, names: Sequence[str]) -> Sequence[str]:
        """Return the measurements that the statement selects. Each name is matched only once for all shards."""
        if not self._sources:
            return names
        check_may_scan(_NAME_COST * len(names))
        self._selected.update(select_measurements(self._sources, set(names) - self._tested))
        self._tested.update(names)
        return sorted(self._selected.intersection(names))


def _tag_keys(question: Question) -> Callable[[str], bool] | None:
    """Return a test for the tags that a list of tag values needs, or None for any other question."""
    if question.kind != "tag values":
        return None
    return lambda key: (
        question.accepts(key)
        or (question.condition is not None and any(ref.name == key for ref in references(question.condition)))
    )
