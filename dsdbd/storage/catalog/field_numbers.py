"""FieldNumbers: numbers the measurements and fields of a retention policy, so that tables can name them."""

from __future__ import annotations

import threading
from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.model.field_type import TYPES, FieldType, has_changed_types
from dsdbd.storage.index.accounting import Meter

_CODES = {kind: code for code, kind in enumerate(TYPES)}
_FIELD_BYTES, _MEASUREMENT_BYTES = 350, 650
"""Memory of a field and of a measurement in a catalog, besides their names."""


class NumberedField(NamedTuple):
    """Values of one type under one key of a measurement."""

    measurement: str
    key: str
    type: FieldType


class FieldNumbers:
    """Fields by number. Any thread may call every method; a field and a measurement keep their numbers.

    A key whose values have another type in another shard is another field there. A number modulo the count of ``TYPES``
    is the place of the type there. ``retyped``: numbers of the fields whose keys have several types.
    ``has_typed_keys``: whether any key includes a type (``model.field_type``).
    """

    def __init__(self, meter: Meter | None = None) -> None:
        self._meter = meter or Meter()
        self.retyped: set[int] = set()
        self.has_typed_keys = False
        self._numbers: dict[tuple[str, str, FieldType], int] = {}
        self._fields: list[NumberedField] = []
        self._of: dict[str, list[int]] = {}
        self._measurements: dict[str, int] = {}
        self._names: list[str] = []
        self._measurement_of: list[int] = []
        """By place of the field."""
        self._known_measurements: Int64s = np.empty(0, np.int64)
        self._adding = threading.Lock()

    def __len__(self) -> int:
        return len(self._fields)

    def number(self, measurement: str, key: str, field_type: FieldType) -> int:
        """Number of a field, which is added when it is new."""
        found = self._numbers.get((measurement, key, field_type))
        return self._add(NumberedField(measurement, key, field_type)) if found is None else found

    def find(self, measurement: str, key: str, field_type: FieldType) -> int:
        """Return the number of a field, or -1 if it is unknown."""
        return self._numbers.get((measurement, key, field_type), -1)

    def numbers(self, fields: Sequence[tuple[str, str, FieldType]]) -> Int64s:
        """As ``number`` for several fields: agents send the same ones again and again."""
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
                numbers, (name, key, _) = self._numbers, field
                others = [numbers[name, key, kind] for kind in TYPES if (name, key, kind) in numbers]
                if others:
                    # Readers go through the set that they have.
                    self.retyped = self.retyped | {found, *others}
                self._numbers[field] = found
            return found

    def field(self, number: int) -> NumberedField:
        """The field of a number."""
        return self._fields[number // len(TYPES)]

    def of(self, measurement: str) -> Sequence[int]:
        """Return the field numbers of a measurement, oldest first, as a copy: writes to any shard can add more."""
        return tuple(self._of.get(measurement, ()))

    def measurement(self, name: str) -> int:
        """Number of a measurement, which is added when it is new."""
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
        """The measurement of a number."""
        return self._names[number]

    @property
    def measurement_count(self) -> int:
        """Number of the measurements."""
        return len(self._measurements)

    def measurements_of(self, fields: Int64s) -> Int64s:
        """Numbers of the measurements of some fields."""
        if len(self._known_measurements) < len(self._fields):
            self._known_measurements = np.array(self._measurement_of[: len(self._fields)], np.int64)
        return self._known_measurements[fields // len(TYPES)]
