"""The metrics of all measurements in a series inventory, as arrays."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.field_type import FieldType, has_changed_types
from dsdbd.model.metric_storage import NAME_LABEL, NATIVE, STALE, VALUE, nonfinite_field, original_label
from dsdbd.model.scan import MeasurementSummary
from dsdbd.promql.labels import Matcher, whole_pattern
from dsdbd.promql.reading.metric_names import (
    Metric,
    candidate_measurements,
    has_one_metric,
    has_stale_markers,
    metrics_of,
    native_metric,
)
from dsdbd.storage.inventory.table import StoredFields
from dsdbd.storage.nonblocking import check_may_wait

_REMOTE_WRITE_FIELDS = frozenset((key, FieldType.FLOAT) for key in (VALUE, STALE, nonfinite_field(VALUE)))
_MAX_CACHED_TABLES = 4


class MetricGroup:
    """The metrics whose fields add the same label to their series, or no label.

    Attributes:
        names: The name of each metric, as an array of objects.
        values: The value of the added label for each metric, as an array of objects.
        families: The series of each metric. A family is twice the index of a measurement, plus 1 for its series that
            have the tag ``__name__``. A metric that has both families is listed twice.
    """

    def __init__(self, label: str, names: list[str], values: list[str], families: list[int]) -> None:
        self.label = label
        self.names, self.values = np.array(names, object), np.array(values, object)
        self.families: Int64s = np.array(families, np.int64)
        self._texts = {NAME_LABEL: pa.array(names, pa.string())}
        if label:
            self._texts[label] = pa.array(values, pa.string())

    def matching(self, matchers: Sequence[Matcher]) -> Bools:
        """Return a mask of the metrics that satisfy the matchers on the name and on the added label."""
        found: Bools = np.ones(len(self.names), np.bool_)
        for one in matchers:
            if one.name in self._texts:
                found &= matching_texts(one, self._texts[one.name])
        return found


def matching_texts(matcher: Matcher, texts: Any) -> Bools:
    """Apply a matcher to an Arrow array of label values."""
    if (literals := matcher.literals()) is not None:
        found = pc.is_in(texts, pa.array(literals, texts.type))
    else:
        found = whole_pattern(matcher.value).mask(texts)
    mask: Bools = np.asarray(found) != matcher.is_negated
    return mask


class MetricTable:
    """The metrics of measurements with given fields. The masks have one element per measurement.

    Attributes:
        has_one_metric: Whether every point is a sample of the same field.
        has_several_fields: Whether a delete can change the fields without removing all series.
        is_remote_write: Whether series with the tag ``__name__`` have the same metric for any subset of the fields.
        has_only_markers: Whether the metrics assume that some series has the tag ``__name__``.
        has_changed_types: Whether a field has several types, in which case the table omits the metrics.
    """

    def __init__(self, names: Sequence[str], fields: Sequence[StoredFields], exact: tuple[str, ...] | None) -> None:
        check_may_wait()
        masks = np.zeros((5, len(names)), np.bool_)
        self.has_one_metric, self.has_several_fields, self.is_remote_write = masks[:3]
        self.has_only_markers, self.has_changed_types = masks[3:]
        candidates = candidate_measurements(exact)
        wanted = None if candidates is None else frozenset(candidates)
        by_fields: dict[StoredFields, list[int]] = {}
        for number, (name, stored) in enumerate(zip(names, fields, strict=True)):
            if stored and (wanted is None or name in wanted):
                by_fields.setdefault(stored, []).append(number)
        self._columns: dict[str, tuple[list[str], list[str], list[int]]] = {}
        for stored, numbers in by_fields.items():
            self._add_measurements(stored, numbers, [original_label(names[at]) for at in numbers], exact)
        self.groups = [MetricGroup(label, *self._columns.pop(label)) for label in list(self._columns)]

    def _add_measurements(
        self, stored: StoredFields, numbers: list[int], names: list[str], exact: tuple[str, ...] | None
    ) -> None:
        summary, at = MeasurementSummary(dict(stored), {NAME_LABEL}, ()), np.array(numbers)
        if len(summary.fields) < len(stored) or has_changed_types(summary.fields):
            self.has_changed_types[at] = True
            return
        self.has_one_metric[at], self.has_several_fields[at] = has_one_metric(summary), len(stored) > 1
        self.is_remote_write[at] = stored <= _REMOTE_WRITE_FIELDS
        has_no_numbers = summary.fields.get(VALUE) in (None, FieldType.STRING)
        self.has_only_markers[at] = has_stale_markers(summary.fields) and has_no_numbers
        if NATIVE in summary.fields:
            native = [native_metric(name, summary.fields) for name in names]
            self._add_metrics(native[0], [one.name for one in native], at)
        if exact is None:
            # The metrics of a measurement without a name are the suffixes for all measurements with these fields.
            for metric in metrics_of("", summary, frozenset()):
                self._add_metrics(metric, [name + metric.name for name in names], at)
            return
        exact_names = frozenset(exact)
        for number, name in zip(numbers, names, strict=True):
            for metric in metrics_of(name, summary, exact_names):
                self._add_metrics(metric, [metric.name], np.array([number]))

    def _add_metrics(self, like: Metric, names: list[str], measurements: Int64s) -> None:
        label, value = like.label or ("", "")
        all_names, values, families = self._columns.setdefault(label, ([], [], []))
        for has_name_tag in (False, True) if like.has_name_tag is None else (like.has_name_tag,):
            all_names += names
            values += [value] * len(names)
            families += (measurements * 2 + has_name_tag).tolist()


@lru_cache(_MAX_CACHED_TABLES)
def metric_table(
    names: tuple[str, ...], fields: tuple[StoredFields, ...], exact: tuple[str, ...] | None
) -> MetricTable:
    """Return the metrics of measurements. ``exact`` is the result of ``Selection.exact_names``."""
    return MetricTable(names, fields, exact)
