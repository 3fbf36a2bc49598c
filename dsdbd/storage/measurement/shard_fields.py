"""Tracks which fields exist in a shard, and their types."""

from __future__ import annotations

from collections.abc import Mapping

import numpy as np

from dsdbd.errors import FieldTypeConflict
from dsdbd.model.columns import Int64s
from dsdbd.model.field_type import TYPES, FieldType, type_conflict
from dsdbd.storage.catalog.field_numbers import FieldNumbers
from dsdbd.storage.catalog.integer_map import IntegerMap

_FIELD_ID_STRIDE = len(TYPES)
"""The difference between consecutive field IDs, which leaves room to encode the field's type in its ID.

Dividing a field ID by this value gives the field's index in the series catalog.
"""


class ShardFields:
    """The set of field IDs in one shard, which lets a whole batch be checked for type conflicts in one step.

    A field key has exactly one type within a shard. Methods that modify the set require the shard's lock.
    """

    def __init__(self, numbers: FieldNumbers) -> None:
        self._numbers = numbers
        self._known = IntegerMap()
        self._types: dict[str, dict[str, FieldType]] = {}

    def of(self, measurement: str) -> Mapping[str, FieldType]:
        """Return a live mapping from a measurement's field keys to their types, which reflects later additions."""
        found = self._types.get(measurement)
        if found is None:
            held = [self._numbers.field(number) for number in self.numbers_of(measurement)]
            found = self._types.setdefault(measurement, {field.key: field.type for field in held})
        return found

    def numbers_of(self, measurement: str) -> list[int]:
        """Return the IDs of a measurement's fields that exist in this shard."""
        known = self._known
        return [number for number in self._numbers.of(measurement) if known[number // _FIELD_ID_STRIDE]]

    def places(self) -> Int64s:
        """Return the fields that exist in this shard, as indexes into the series catalog's list of fields."""
        return self._known.places()

    def fix_type(self, measurement: str, key: str, field_type: FieldType) -> FieldType:
        """Return the established type of a field, registering ``field_type`` if the field is new."""
        types = self.of(measurement)
        fixed = types.get(key)
        if fixed is None:
            self._known[self._numbers.number(measurement, key, field_type) // _FIELD_ID_STRIDE] = 1
            self._types[measurement][key] = fixed = field_type
        return fixed

    def fix_types(self, measurement: str, types: Mapping[str, FieldType]) -> None:
        """Register the types of the given fields. Existing fields keep their established types."""
        for key, field_type in types.items():
            self.fix_type(measurement, key, field_type)

    def fix_numbers(self, fields: Int64s) -> list[int]:
        """Register fields by ID, and return the IDs whose key already has a different type in this shard."""
        places = fields // _FIELD_ID_STRIDE
        if self._known.are_all_set(places):
            return []
        new = fields[~self._known.are_set(places)]
        retyped, types, numbers = self._numbers.retyped, self._types, self._numbers
        if not types and retyped.isdisjoint(new.tolist()):
            # Fast path for opening a shard, whose files may contain thousands of fields.
            self._known[new // _FIELD_ID_STRIDE] = 1
            return []
        plain: list[int] = []
        contested: list[int] = []
        for number in new.tolist():
            is_plain = number not in retyped and numbers.field(number).measurement not in types
            (plain if is_plain else contested).append(number)
        # Mark these first, because ``fix_type`` builds a measurement's type map from the marked fields.
        self._known[np.array(plain, np.int64) // _FIELD_ID_STRIDE] = 1
        others = []
        for number in contested:
            measurement, key, field_type = numbers.field(number)
            if self.fix_type(measurement, key, field_type) is not field_type:
                others.append(number)
        return others

    def refused(self) -> list[int]:
        """Return the IDs of the fields to ignore because their key may have a different type in this shard."""
        return [number for number in self._numbers.retyped if not self._known[number // _FIELD_ID_STRIDE]]

    def check(self, fields: Int64s) -> None:
        """Register new fields by ID, and raise FieldTypeConflict if a key already has a different type."""
        for number in self.fix_numbers(fields):
            measurement, key, field_type = self._numbers.field(number)
            raise FieldTypeConflict(type_conflict(measurement, key, field_type, self.of(measurement)[key]))

    def forget(self, measurement: str) -> None:
        """Remove all fields of a measurement from this shard's field set."""
        self._known[np.array(self._numbers.of(measurement), np.int64) // _FIELD_ID_STRIDE] = 0
        self._types.pop(measurement, None)
