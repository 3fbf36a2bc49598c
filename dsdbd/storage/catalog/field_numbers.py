"""Assignment of integer IDs to the measurements and fields of a retention policy."""

from __future__ import annotations

import threading
from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.model.field_type import TYPES, FieldType, has_changed_types
from dsdbd.model.metric_storage import HISTOGRAM, NATIVE
from dsdbd.model.summary_fields import is_summary_field
from dsdbd.storage.index.accounting import Meter

_CODES = {kind: code for code, kind in enumerate(TYPES)}
_FIELD_BYTES, _MEASUREMENT_BYTES = 350, 650
"""The memory overhead of one field and of one measurement in a series catalog, excluding their names."""


class NumberedField(NamedTuple):
    """The identity of a field: its measurement, key and type."""

    measurement: str
    key: str
    type: FieldType


class FieldNumbers:
    """Thread-safe registry of field and measurement IDs. An ID never changes once assigned.

    A key that has different types in different shards gets one field ID per type. A field ID modulo ``len(TYPES)`` is
    the index of the field's type in ``TYPES``.

    Attributes:
        retyped: The IDs of the fields whose key has more than one type.
        has_typed_keys: Whether any key includes a type (see ``model.field_type``).
        has_summaries: Whether any field holds downsampling summaries.
        histograms: The measurements that have a marker field of histograms.
    """

    def __init__(self, meter: Meter | None = None) -> None:
        self._meter = meter or Meter()
        self.retyped: set[int] = set()
        self.has_typed_keys = False
        self.has_summaries = False
        self.histograms: set[str] = set()
        self._numbers: dict[tuple[str, str, FieldType], int] = {}
        self._fields: list[NumberedField] = []
        self._of: dict[str, list[int]] = {}
        self._measurements: dict[str, int] = {}
        self._names: list[str] = []
        self._measurement_of: list[int] = []
        """The measurement ID of each field, parallel to ``_fields``."""
        self._known_measurements: Int64s = np.empty(0, np.int64)
        self._adding = threading.Lock()

    def __len__(self) -> int:
        return len(self._fields)

    def number(self, measurement: str, key: str, field_type: FieldType) -> int:
        """Return the ID of a field, assigning one if the field is new."""
        found = self._numbers.get((measurement, key, field_type))
        return self._add(NumberedField(measurement, key, field_type)) if found is None else found

    def find(self, measurement: str, key: str, field_type: FieldType) -> int:
        """Return the ID of a field, or -1 if the field is unknown."""
        return self._numbers.get((measurement, key, field_type), -1)

    def numbers(self, fields: Sequence[tuple[str, str, FieldType]]) -> Int64s:
        """Return the IDs of several fields, assigning new IDs as needed. Optimized for already known fields."""
        known: dict[Any, int] = self._numbers
        try:
            return np.fromiter(map(known.__getitem__, fields), np.int64, len(fields))
        except KeyError:
            return np.array([self.number(*field) for field in fields], np.int64)

    def _add(self, field: NumberedField) -> int:
        measurement = self.measurement(field.measurement)
        with self._adding:
            found = self._numbers.get(field)
            if found is None:
                found = len(self._fields) * len(TYPES) + _CODES[field.type]
                self._measurement_of.append(measurement)
                self._fields.append(field)
                self._meter.add(_FIELD_BYTES + len(field.measurement) + len(field.key))
                self._of.setdefault(field.measurement, []).append(found)
                self.has_typed_keys |= has_changed_types((field.key,))
                self.has_summaries |= is_summary_field(field.key)
                if field.key.startswith((HISTOGRAM, NATIVE)):
                    self.histograms.add(field.measurement)
                numbers, (name, key, _) = self._numbers, field
                others = [numbers[name, key, kind] for kind in TYPES if (name, key, kind) in numbers]
                if others:
                    # Copy on write: readers may be iterating over the old set.
                    self.retyped = self.retyped | {found, *others}
                self._numbers[field] = found
            return found

    def field(self, number: int) -> NumberedField:
        """Return the field with the given ID."""
        return self._fields[number // len(TYPES)]

    def of(self, measurement: str) -> Sequence[int]:
        """Return a copy of a measurement's field IDs, oldest first. Writes to any shard can add more."""
        return tuple(self._of.get(measurement, ()))

    def measurement(self, name: str) -> int:
        """Return the ID of a measurement, assigning one if the measurement is new."""
        found = self._measurements.get(name)
        if found is None:
            with self._adding:
                found = self._measurements.get(name)
                if found is None:
                    found = len(self._names)
                    self._names.append(name)
                    self._meter.add(_MEASUREMENT_BYTES + len(name))
                    self._measurements[name] = found
        return found

    def measurement_name(self, number: int) -> str:
        """Return the name of the measurement with the given ID."""
        return self._names[number]

    @property
    def measurement_count(self) -> int:
        """The number of registered measurements."""
        return len(self._measurements)

    def measurements_of(self, fields: Int64s) -> Int64s:
        """Return the measurement ID for each field ID."""
        if len(self._known_measurements) < len(self._fields):
            self._known_measurements = np.array(self._measurement_of[: len(self._fields)], np.int64)
        return self._known_measurements[fields // len(TYPES)]
