"""The rules by which measurements and fields appear as metrics. The manual describes them in guides/promql.md."""

from __future__ import annotations

import re
from collections.abc import Container, Iterator, Mapping, Sequence
from typing import NamedTuple

from dsdbd.model.field_type import FieldType
from dsdbd.model.metric_storage import (
    CLASSIC_STALE,
    HISTOGRAM,
    INFINITE_BOUND,
    NAME_LABEL,
    NATIVE,
    STALE,
    VALUE,
    field_of_nonfinite,
    is_marker,
    original_label,
    stored_name,
)
from dsdbd.model.scan import MeasurementSummary
from dsdbd.promql.labels import BOUND_LABEL, Matcher
from dsdbd.promql.reading.selection import Selection
from dsdbd.query.shard_reader import ShardReader

_MAIN_FIELDS = (VALUE, "counter", "gauge")
"""The fields that the plain name of their measurement selects."""
_NUMBER = re.compile(r"-?[0-9]+(\.[0-9]+)?(e[+-]?[0-9]+)?|\+Inf")
_HISTOGRAM_FIELDS = frozenset((HISTOGRAM, INFINITE_BOUND, "min", "max"))
_MAX_CANDIDATES = 256
BUCKETS = "_bucket"


class Metric(NamedTuple):
    """A field of a measurement, seen as a metric.

    Attributes:
        label: The label that the field adds to its series, which is ``le`` or ``quantile`` with the field's name.
            A native histogram, whose field is ``NATIVE``, has an empty ``le``.
        has_name_tag: If not None, the metric has only those series that have (or lack) the tag ``__name__``.
    """

    name: str
    field: str
    label: tuple[str, str] | None = None
    has_name_tag: bool | None = None


class Source(NamedTuple):
    """The metrics of one measurement that a selection matches, with the matchers that remain for the tags."""

    measurement: str
    summary: MeasurementSummary
    metrics: list[Metric]
    matchers: Sequence[Matcher]


def candidate_measurements(names: Sequence[str] | None) -> list[str] | None:
    """Return the measurements that can hold metrics with these names, or None if all measurements must be examined."""
    found: dict[str, None] = {}
    for name in names or ():
        found[stored_name(name)] = found[stored_name(name + BUCKETS)] = None
        while (at := name.rfind("_")) > 0:
            name = name[:at]
            found[stored_name(name)] = None
            if len(found) > _MAX_CANDIDATES:
                return None
    return None if names is None else list(found)


def sources(
    reader: ShardReader, selection: Selection, *, with_infinite_bound: bool, among: Sequence[str] | None = None
) -> Iterator[Source]:
    """Yield the selected metrics by measurement. ``with_infinite_bound`` is as for ``tag_predicate``.

    If ``among`` is given, only those measurements are examined.
    """
    names, on_name = selection.exact_names(), selection.on(NAME_LABEL)
    candidates, exact = candidate_measurements(names) if among is None else among, frozenset(names or ())
    for measurement in reader.measurements() if candidates is None else candidates:
        summary = reader.summary(measurement)
        if not summary.fields:
            continue
        by_label: dict[str, list[Metric]] = {}
        for metric in metrics_of(original_label(measurement), summary, exact):
            if (exact and metric.name not in exact) or not all(one.matches(metric.name) for one in on_name):
                continue
            name, value = metric.label or ("", "")
            if (with_infinite_bound and value == INFINITE_BOUND) or all(
                one.matches(value) for one in (selection.on(name) if name else ())
            ):
                by_label.setdefault(name, []).append(metric)
        for name, metrics in by_label.items():
            yield Source(measurement, summary, metrics, (selection.without(name) if name else selection).matchers)
        if NATIVE in summary.fields or (with_infinite_bound and _may_end_histograms(measurement, summary.fields)):
            metric = native_metric(original_label(measurement), summary.fields)
            # A list names the histogram as well as its buckets.
            named = selection if with_infinite_bound else selection.within((Matcher(NAME_LABEL, "=", metric.name),))
            if returns_native(named, metric.name):
                own = [] if metric.name == original_label(measurement) else [Matcher(BOUND_LABEL, "=", INFINITE_BOUND)]
                yield Source(measurement, summary, [metric], [*selection.without(BOUND_LABEL).matchers, *own])


def native_metric(name: str, fields: Container[str]) -> Metric:
    """Return the metric for the whole histograms in a measurement, which is ``NAME_bucket`` after a remote write."""
    return Metric(name if "count" in fields else name.removesuffix(BUCKETS), NATIVE, (BOUND_LABEL, ""))


def matches_native(selection: Selection, name: str) -> bool:
    """Return True if the matchers on the name and on ``le`` allow a native histogram."""
    return selection.accepts(NAME_LABEL, name) and selection.accepts(BOUND_LABEL, "")


def returns_native(selection: Selection, name: str) -> bool:
    """Return True if a query gets a histogram as such. A pattern that also matches its buckets gets only those."""
    if not matches_native(selection, name):
        return False
    return selection.exact_names() is not None or not selection.accepts(NAME_LABEL, name + BUCKETS)


def _may_end_histograms(measurement: str, fields: Mapping[str, FieldType]) -> bool:
    """Return True if stale markers may belong to native histograms whose samples are all in other shards."""
    return STALE in fields and (len(fields) == 1 or measurement.endswith(BUCKETS))


def has_stale_markers(fields: Container[str]) -> bool:
    """Return True if the fields of a measurement can end a series of floats."""
    return STALE in fields or CLASSIC_STALE in fields


def numeric_fields(summary: MeasurementSummary) -> list[str]:
    """Return the fields of a measurement that have numeric or boolean values, finite or not."""
    fields: dict[str, None] = {}
    for key, kind in summary.fields.items():
        field = field_of_nonfinite(key) if is_marker(key) else key
        if field and (kind is not FieldType.STRING or len(set(summary.changed.get(key, {}).values())) > 1):
            fields[field] = None
    return list(fields)


def has_one_metric(summary: MeasurementSummary) -> bool:
    """Return True if every point of a measurement is a sample of the same field."""
    return len(numeric_fields(summary)) <= 1 and not summary.changed and FieldType.STRING not in summary.fields.values()


def metrics_of(name: str, summary: MeasurementSummary, exact: frozenset[str]) -> Iterator[Metric]:
    """Yield the metrics of a measurement. Alternative names are included only if they are in ``exact``."""
    fields = numeric_fields(summary)
    if VALUE not in fields and has_stale_markers(summary.fields) and NAME_LABEL in summary.tags:
        fields.append(VALUE)  # These shards may have only the stale markers of a series.
    label = _field_label(summary.fields, fields)
    for field in fields:
        full_name = f"{name}_{field}"
        if field == VALUE:
            yield Metric(name, field, None, None if name in exact else True)
            yield Metric(full_name, field, None, has_name_tag=False)
        elif label and _NUMBER.fullmatch(field):
            yield Metric(f"{name}_bucket" if label == BOUND_LABEL else name, field, (label, field))
            if full_name in exact:
                yield Metric(full_name, field)
        else:
            yield Metric(full_name, field)
            if field in _MAIN_FIELDS and name in exact:
                yield Metric(name, field)
    if label == BOUND_LABEL and INFINITE_BOUND not in fields:
        yield Metric(f"{name}_bucket", "count", (BOUND_LABEL, INFINITE_BOUND))


def _field_label(stored: Mapping[str, FieldType], fields: Sequence[str]) -> str:
    """Return ``le`` if the fields form a histogram, ``quantile`` if they form a summary, and otherwise ""."""
    if HISTOGRAM in stored and "count" in stored:
        return BOUND_LABEL
    if "count" not in stored or "sum" not in stored:
        return ""
    numbers = [float(field) for field in fields if _NUMBER.fullmatch(field)]
    if not numbers:
        return ""
    is_summary = _HISTOGRAM_FIELDS.isdisjoint(stored) and min(numbers) >= 0 and max(numbers) <= 1
    return "quantile" if is_summary else BOUND_LABEL
