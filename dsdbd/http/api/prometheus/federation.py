"""``federate``: returns the latest sample of each selected series, for another Prometheus to scrape."""

from __future__ import annotations

from itertools import compress
from typing import TYPE_CHECKING

from dsdbd.model.metric_storage import NAME_LABEL
from dsdbd.promql.histograms.references import is_histogram
from dsdbd.promql.labels import BOUND_LABEL, Matcher, label_value
from dsdbd.promql.reading.runs import SAMPLE_BYTES, SERIES_COST
from dsdbd.promql.reading.samples import Samples, is_stale
from dsdbd.promql.syntax import tree
from dsdbd.system.memory import query_memory

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.queried_shards import Source
    from dsdbd.coordinator.reads.select_executor import SelectExecutor
    from dsdbd.promql.evaluation.steps import Query
    from dsdbd.promql.exposition import Latest

_CLASSIC_SUFFIXES = ("_bucket", "_count", "_sum")


async def latest_samples(
    reader: SelectExecutor, queries: Iterable[Query], source: Source, cancelled: Cancellation
) -> Latest:
    """Return the samples of instant queries that are plain selectors. Native histograms become classic series."""
    latest: Latest = {}

    async def add(query: Query, matchers: tuple[Matcher, ...]) -> set[str]:
        node = tree.RangeSelector(matchers, tree.Shift(), query.lookback_ms, "last_over_time", keeps_stale_markers=True)
        recent = await reader.promql.run(query._replace(expression=node), source, cancelled)
        assert isinstance(recent.value, Samples)
        return await cancelled.guard(reader.work(_add_floats, latest, recent.value))

    for query in queries:
        assert isinstance(query.expression, tree.Selector)
        matchers = query.expression.matchers
        if histograms := await add(query, matchers):
            names = [name + suffix for name in sorted(histograms) for suffix in _CLASSIC_SUFFIXES]
            others = [one for one in matchers if one.name not in (NAME_LABEL, BOUND_LABEL)]
            await add(query, (Matcher.one_of(NAME_LABEL, names), *others))
    return latest


def _add_floats(latest: Latest, recent: Samples) -> set[str]:
    """Add the last sample of each live series, and return the names of the native histograms, which are left out."""
    query_memory.reserve((len(latest) + len(recent.labels)) * SERIES_COST * SAMPLE_BYTES // 2)
    labels, offsets, time_ms, values = recent.pruned()
    time_ms, values = time_ms[offsets[1:] - 1], values[offsets[1:] - 1]
    is_native, samples = is_histogram(values), zip(time_ms.tolist(), values.tolist(), strict=True)
    latest.update(compress(zip(labels, samples, strict=True), ~is_native & ~is_stale(values)))
    return {label_value(one, NAME_LABEL) for one in compress(labels, is_native)}
