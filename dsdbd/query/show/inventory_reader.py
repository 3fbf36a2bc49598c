"""Chooses the shards for which a SHOW statement reads a series inventory, and caches the results of cold shards."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cached_property

from dsdbd.influxql import ast
from dsdbd.influxql import ast_show as show
from dsdbd.model.predicate import EVERY_SERIES
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.cancel import QueryCancelled
from dsdbd.query.plan.sources import select_measurements
from dsdbd.query.shard_reader import ShardReader
from dsdbd.query.show.inventory_listing import Extract, Extracts, Question
from dsdbd.storage import CatalogReader, inventory_of
from dsdbd.storage.cold.cold_shard import ColdShard
from dsdbd.storage.cold.tag_values import tag_values_in_files
from dsdbd.storage.nonblocking import check_may_wait
from dsdbd.storage.sized_cache import SizedCache

_MIN_LOADED_MEASUREMENTS = 64
"""The number of measurements from which a condition on loaded shards is evaluated on their inventory."""
_MIN_METRICS, _SERIES_PER_METRIC, _SAMPLE_SIZE = 500, range(9, 1_000), 32
"""The number and the average size of the loaded measurements for which even unfiltered lists use the inventory."""
_MAX_MEASUREMENTS_FROM_FILES, _MAX_VALUES_FROM_FILES = 4, 200_000
"""The limits up to which tag values are read from the files instead of a cold shard's inventory."""
_MAX_CACHED_BYTES = 128 << 10
_ALL_TIMES = MIN_TIME_NS, MAX_TIME_NS


class InventoryReader:
    """Collects in ``found`` what inventories contribute to one statement. ``ask`` is called only if one is needed."""

    def __init__(
        self,
        statement: show.SchemaStatement,
        ask: Callable[[], Question | None],
        cache: SizedCache | None,
        cancelled: Callable[[], bool],
    ) -> None:
        self.found = Extracts()
        self._statement, self._ask, self._cache, self._cancelled = statement, ask, cache, cancelled
        if isinstance(statement, show.ShowMeasurements):
            self._sources: tuple[ast.Source, ...] = () if statement.source is None else (statement.source,)
        else:
            self._sources = statement.sources
        self._tested: set[str] = set()
        self._selected: set[str] = set()

    @cached_property
    def _question(self) -> Question | None:
        return self._ask()

    def read(self, reader: ShardReader, times_ns: tuple[int, int] | None) -> list[str]:
        """Read an inventory if that is worthwhile, and return the measurements that must still be read one by one."""
        if isinstance(reader, ColdShard) and (extract := self._of_cold(reader, times_ns)) is not None:
            self.found.add(extract)
            return [name for name, summary in reader.summaries(extract.unsure) if summary.fields]
        names = select_measurements(self._sources, reader.measurements())
        if (
            isinstance(reader, CatalogReader)
            and self._prefers_inventory(reader, names, has_time=times_ns is not None)
            and (extract := self._extract(reader, names, times_ns)) is not None
        ):
            self.found.add(extract)
            return sorted(set(extract.unsure).intersection(names))
        return names

    def _prefers_inventory(self, reader: CatalogReader, names: Sequence[str], *, has_time: bool) -> bool:
        if isinstance(self._statement, show.ShowMeasurements) and self._statement.condition is None:
            return False
        if len(names) < _MIN_LOADED_MEASUREMENTS or self._question is None:
            return False
        if has_time or self._question.condition is not None:
            return True
        # The live catalog has complete lists, but one new scrape target invalidates those of all metrics.
        if len(names) < _MIN_METRICS or self._question.kind not in ("tag keys", "tag values", "fields"):
            return False
        sample = names[:: len(names) // _SAMPLE_SIZE]
        return reader.count_indexed_series(sample) // len(sample) in _SERIES_PER_METRIC

    def _of_cold(self, reader: ColdShard, times_ns: tuple[int, int] | None) -> Extract | None:
        check_may_wait()
        shard, question = reader.shard, self._question
        names = shard.manifest.current().names
        if question is None or (
            question.kind in ("measurements", "fields", "tag keys")
            and (question.condition, times_ns) == (None, None)
            and (question.kind == "measurements" or len(names) < _MIN_LOADED_MEASUREMENTS // 4)
            and not shard.state.tombstones.all
        ):
            return None  # The manifest is sufficient.
        if times_ns is not None and times_ns[0] <= reader.start_ns and reader.end_ns - 1 <= times_ns[1]:
            times_ns = None
        with shard.state.lock:
            # Further writes to unflushed rows do not change the version.
            is_flushed = not shard.state.heads()
            cache = self._cache if times_ns is None and is_flushed else None
            key = shard.disk_files.version(), repr(self._statement), repr(question.condition)
        extract: Extract | None = None if cache is None else cache.get(key)
        if extract is None:
            if question.kind == "tag values" and times_ns is None and is_flushed:
                extract = _values_in_files(reader, question, self._select(shard.manifest.current().names))
            if extract is None:
                extract = self._extract(reader, self._select(names) if self._sources else None, times_ns)
            size_bytes = 2 * len(key[1]) + (0 if extract is None else extract.size_bytes())
            if cache is not None and extract is not None and size_bytes <= _MAX_CACHED_BYTES:
                cache.put(key, extract, size_bytes)
        return extract

    def _extract(
        self, reader: ShardReader, names: Sequence[str] | None, times_ns: tuple[int, int] | None
    ) -> Extract | None:
        check_may_wait()
        inventory = inventory_of(reader, names, self._cancelled)
        if self._cancelled():
            raise QueryCancelled("query interrupted")
        if inventory is None or self._question is None:
            return None
        selected = self._select([*inventory.names, *inventory.unlisted])
        return self._question.extract(inventory, selected, times_ns or _ALL_TIMES)

    def _select(self, names: Sequence[str]) -> Sequence[str]:
        """Return the measurements that the statement selects. Each name is matched only once for all shards."""
        if not self._sources:
            return names
        self._selected.update(select_measurements(self._sources, set(names) - self._tested))
        self._tested.update(names)
        return list(self._selected.intersection(names))


def _values_in_files(reader: ColdShard, question: Question, names: Sequence[str]) -> Extract | None:
    """List the tag values of a few large measurements, which must not wait for the shard's inventory to be built."""
    if not 0 < len(names) <= _MAX_MEASUREMENTS_FROM_FILES:
        return None
    predicates = {name: predicate for predicate, some in question.predicates(names).items() for name in some}
    values = tag_values_in_files(reader, predicates, question.accepts, _MAX_VALUES_FROM_FILES)
    unfiltered = question._replace(predicates=lambda some: {EVERY_SERIES: some})
    return None if values is None else unfiltered.extract(values, names, _ALL_TIMES)
