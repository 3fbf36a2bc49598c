"""Collects the samples of a Prometheus remote write request."""

from __future__ import annotations

import math
from itertools import compress
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np
import pyarrow as pa

from dsdbd.model.field_type import FieldType, field_of
from dsdbd.model.line_protocol.parsed import Parsed
from dsdbd.model.metric_storage import STALE, VALUE, is_stale, nonfinite_code, nonfinite_field
from dsdbd.model.samples import SampledField, Samples, Target

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    import numpy.typing as npt

    from dsdbd.model.columns import Int32s, Points
    from dsdbd.model.line_protocol.parsed import KeepWhole, Refused
    from dsdbd.model.metric_description import MetricDescription

    Roles = npt.NDArray[np.uint8]

NEXT_FIELD, NEXT_POINT, FLOAT_START, HISTOGRAM_START = range(4)
"""The roles of stored values. A value starts a sent float sample or histogram, or continues the one before it."""
_NONFINITE_VALUE = nonfinite_field(VALUE)


def marker_of(value: float) -> tuple[str, float]:
    """Return the marker field and its value for a sample that is NaN or infinite."""
    return (STALE, 1.0) if is_stale(value) else (_NONFINITE_VALUE, nonfinite_code(value))


class RemoteWrite(Parsed, frozen=True):
    """The points of a remote write, which are ``Samples``.

    Attributes:
        samples: The number of valid float samples, including stale markers.
        histograms: The number of valid histograms.
        invalid: The number of float samples and histograms that are not among the points.
        roles: The role of each value, or None if all have the role ``FLOAT_START``.
        has_markers: False if no float sample is a stale marker.
        is_provisional: Whether newer metadata could change the series that the stale markers end.
    """

    samples: int = 0
    histograms: int = 0
    invalid: int = 0
    roles: Any = None
    has_markers: bool = False
    is_provisional: bool = False

    @property
    def keep_whole(self) -> KeepWhole | None:
        """The function that stores either all or none of a histogram's points, if the request needs it."""
        return None if self.roles is None else self._whole_samples

    def _whole_samples(self, admitted: Sequence[Points]) -> tuple[Sequence[Points], tuple[int, int]]:
        """Remove the rest of each histogram that has lost a point.

        Returns the points to store, and the numbers of float samples and histograms in them. A float stale marker
        counts if it reaches any series, because only some of the series that it could end may exist.
        """
        if not admitted:
            return admitted, (0, 0)
        assert type(self.points) is Samples
        left = admitted if type(admitted) is Samples else Samples.of_tables(admitted)
        sent_values, left_values = _identities(self.points), _identities(left)
        is_left = np.fromiter(map(set(left_values).__contains__, sent_values), np.bool_)
        starts = np.flatnonzero(self.roles >= FLOAT_START)
        is_histogram = self.roles[starts] == HISTOGRAM_START
        histograms = is_histogram & np.logical_and.reduceat(is_left, starts)
        floats = ~is_histogram & np.logical_or.reduceat(is_left, starts)
        is_wanted = np.repeat(histograms | floats, np.diff(starts, append=len(is_left)))
        if (is_left & ~is_wanted).any():
            wanted = set(compress(sent_values, is_wanted.tolist()))
            admitted = left.without(~np.fromiter(map(wanted.__contains__, left_values), np.bool_))
        return admitted, (int(floats.sum()), int(histograms.sum()))


def _identities(points: Samples) -> list[tuple[bytes, str, int]]:
    """Return the series, field and timestamp of each value."""
    names = [field_of(field.key) for field in points.fields]
    keys = map(points.keys.__getitem__, points.key_of.tolist())
    return list(zip(keys, map(names.__getitem__, points.field_of.tolist()), points.time_ns.tolist(), strict=True))


class Values(NamedTuple):
    """The stored values of some series of a request. ``order`` is their sort key; the rest is as in ``RemoteWrite``."""

    points: Samples
    order: Int32s
    roles: Roles | None
    has_markers: bool

    def all_roles(self) -> Roles:
        """Return the role of each value."""
        return np.full(len(self.order), FLOAT_START, np.uint8) if self.roles is None else self.roles

    def merged(self, other: Values) -> Values:
        """Return these and other values in request order, which decides between samples with equal timestamps."""
        if not (self.points and other.points):
            return self if self.points else other
        order = np.concatenate([self.order, other.order])
        at = np.argsort(order, kind="stable")
        are_floats = self.roles is None and other.roles is None
        roles = None if are_floats else np.concatenate([self.all_roles(), other.all_roles()])[at]
        points = Samples.concat([self.points, other.points]).select(at)
        return Values(points, order[at], roles, self.has_markers or other.has_markers)

    def write(
        self, descriptions: Collection[MetricDescription], refused: Refused | None = None, invalid: int = 0
    ) -> RemoteWrite:
        """Return the result of parsing a request whose valid series have these values."""
        samples, histograms = len(self.order), 0
        if self.roles is not None:
            samples, histograms = map(self.roles.tobytes().count, (FLOAT_START, HISTOGRAM_START))
        return RemoteWrite(
            points=self.points,
            errors=() if refused is None else tuple(refused.first),
            conflicts=(),
            rows=self.points.rows,
            error_count=0 if refused is None else refused.count,
            conflict_count=0,
            samples=samples,
            histograms=histograms,
            invalid=invalid,
            roles=self.roles,
            has_markers=self.has_markers,
            descriptions=descriptions,
        )


class ValueList:
    """Collects ``Values`` one at a time."""

    def __init__(self) -> None:
        self._keys: dict[bytes, int] = {}
        self._fields: dict[tuple[str, str, bool], int] = {}
        self._rows: list[tuple[int, int, int, int, int]] = []
        self._numbers: list[float] = []
        self._texts: dict[int, str] = {}

    def add(self, order: int, role: int, target: Target, time_ns: int, value: float | str) -> None:
        """Add a value. NaN and infinite values go to marker fields."""
        measurement, key, field = target
        is_text = isinstance(value, str)
        if isinstance(value, str):
            self._texts[len(self._rows)], value = value, 0.0
        elif not math.isfinite(value):
            field, value = marker_of(value)
        place = self._fields.setdefault((measurement, field, is_text), len(self._fields))
        self._rows.append((self._keys.setdefault(key, len(self._keys)), place, order, role, time_ns))
        self._numbers.append(value)

    def values(self) -> Values:
        """Return the values that have been added."""
        columns = np.array(self._rows, np.int64).reshape(-1, 5).T
        key_of, places, order = (column.astype(np.int32) for column in columns[:3])
        roles, words = columns[3].astype(np.uint8), np.array(self._numbers, np.float64).view(np.int64)
        words[list(self._texts)] = np.arange(len(self._texts))
        fields = [
            SampledField(name, key, FieldType.STRING if is_text else FieldType.FLOAT)
            for name, key, is_text in self._fields
        ]
        texts, begins = pa.array(self._texts.values(), pa.string()), None if roles.all() else roles != NEXT_FIELD
        points = Samples(list(self._keys), fields, key_of, places, columns[4].copy(), words, texts, begins)
        has_markers = any(field.key == STALE for field in fields)
        return Values(points, order, None if (roles == FLOAT_START).all() else roles, has_markers)
