"""Converts the tags of stored series to the label sets of a metric."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import repeat

import numpy as np

from dsdbd.model.metric_storage import ESCAPE, NAME_LABEL, original_label
from dsdbd.model.scan import SeriesSet
from dsdbd.model.series import parse_key
from dsdbd.model.string_dictionary import StringDictionary
from dsdbd.promql.labels import Labels, Matcher, label_value, with_labels
from dsdbd.promql.reading.metric_names import Metric
from dsdbd.promql.reading.selection import inexact

_ESCAPE_BYTES = ESCAPE.encode()
_MIN_SERIES_PER_TAG = 8
"""The number of series per tag key from which reading the tag columns is faster than parsing the series keys."""


def labels_of(tags: Labels, name: str, extra: tuple[str, str] | None = None) -> Labels:
    """Return the labels of a stored series as part of the metric ``name``, which replaces the tag ``__name__``."""
    if ESCAPE in "".join(map("".join, tags)):
        tags = tuple([(original_label(key), original_label(value)) for key, value in tags])
    return with_labels(tags, ((NAME_LABEL, name),) if extra is None else ((NAME_LABEL, name), extra))


def series_labels(series: SeriesSet, rows: list[int], metric: Metric, matchers: Sequence[Matcher]) -> list[Labels]:
    """Return the labels of the series at the given indices, which ``tag_predicate`` has found for the matchers.

    A series that does not belong to the metric, or does not satisfy the matchers after all, has an empty tuple.
    """
    if len(rows) >= _MIN_SERIES_PER_TAG and len(rows) >= _MIN_SERIES_PER_TAG * len(series.tags):
        labels = _from_columns(series, rows, metric)
        if labels is not None:
            return labels
    if len(rows) < _MIN_SERIES_PER_TAG:
        keys = [series.all_keys[int(series.numbers[row])] for row in rows]
    else:
        keys = SeriesSet("", series.all_keys, series.numbers[rows], {}).series_keys()
    return [_from_key(key, metric, matchers) for key in keys]


def _from_key(key: bytes, metric: Metric, matchers: Sequence[Matcher]) -> Labels:
    tags, is_escaped = parse_key(key).tags, _ESCAPE_BYTES in key
    if not is_escaped and metric.label is None and tags[:1] == ((NAME_LABEL, metric.name),):
        return () if metric.has_name_tag is False else tags
    if metric.has_name_tag is not None and metric.has_name_tag != bool(label_value(tags, NAME_LABEL)):
        return ()
    labels = labels_of(tags, metric.name, metric.label)
    if is_escaped and not all(one.matches(label_value(labels, one.name)) for one in inexact(matchers)):
        return ()
    return labels


def _from_columns(series: SeriesSet, rows: list[int], metric: Metric) -> list[Labels] | None:
    """Build the labels one tag at a time. Return None if a tag is escaped or a series belongs to another metric."""
    added = dict([(NAME_LABEL, metric.name), *([metric.label] if metric.label else [])])
    columns: dict[str, list[tuple[str, str] | None]] = {
        name: [(name, text)] * len(rows) for name, text in added.items() if text
    }
    indices, is_complete, named = np.array(rows), True, 0
    for name, column in series.tags.items():
        codes, positions = np.unique(column.codes[indices], return_inverse=True)
        used, gaps = codes[codes >= 0], int(codes[0] < 0)
        if name == NAME_LABEL:
            named = int(np.count_nonzero(positions >= gaps))
        if name not in added:
            texts = StringDictionary.of(column.values).take(used).to_pylist()
            if ESCAPE in "".join([name, *texts]):
                return None
            pairs = [*repeat(None, gaps), *zip(repeat(name), texts)]
            columns[name] = list(map(pairs.__getitem__, positions.tolist()))
            is_complete = is_complete and not gaps
    if metric.has_name_tag is not None and named != len(rows) * metric.has_name_tag:
        return None
    labels = zip(*[columns[name] for name in sorted(columns)], strict=True)
    return list(labels) if is_complete else [tuple(filter(None, one)) for one in labels]
