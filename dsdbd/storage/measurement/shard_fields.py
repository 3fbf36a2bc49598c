"""ShardFields: which fields a shard has, with their types."""

from __future__ import annotations

from collections.abc import Mapping

import numpy as np

from dsdbd.errors import FieldTypeConflict
from dsdbd.model.columns import Int64s
from dsdbd.model.field_type import TYPES, FieldType, type_conflict
from dsdbd.storage.catalog.field_numbers import FieldNumbers
from dsdbd.storage.catalog.integer_map import IntegerMap

_STEP = len(TYPES)
"""Between the numbers of fields that came one after the other."""


class ShardFields:
    """Fields of one shard by their numbers, so that all of a batch are checked at once; a key has one type here.

    The shard's lock guards every method that adds or forgets.
    """

    def __init__(self, numbers: FieldNumbers) -> None:
        self._numbers = numbers
        self._known = IntegerMap()
        self._types: dict[str, dict[str, FieldType]] = {}

    def of(self, measurement: str) -> Mapping[str, FieldType]:
        """The fields of a measurement with their types; the mapping shows later ones, too."""
        found = self._types.get(measurement)
        if found is None:
            held = [self._numbers.field(number) for number in self.numbers_of(measurement)]
            found = self._types.setdefault(measurement, {field.key: field.type for field in held})
        return found

    def numbers_of(self, measurement: str) -> list[int]:
        """Numbers of the fields of a measurement that the shard has."""
        known = self._known
        return [number for number in self._numbers.of(measurement) if known[number // _STEP]]

    def places(self) -> Int64s:
        """Return the positions in the catalog of all fields that the shard has."""
        return self._known.places()

    def fix_type(self, measurement: str, key: str, field_type: FieldType) -> FieldType:
        """The type of a field, which is the given one if it is new."""
        types = self.of(measurement)
        fixed = types.get(key)
        if fixed is None:
            self._known[self._numbers.number(measurement, key, field_type) // _STEP] = 1
            self._types[measurement][key] = fixed = field_type
        return fixed

    def fix_types(self, measurement: str, types: Mapping[str, FieldType]) -> None:
        """As ``fix_type`` for several fields."""
        for key, field_type in types.items():
            self.fix_type(measurement, key, field_type)

    def fix_numbers(self, fields: Int64s) -> list[int]:
        """As ``fix_type`` for fields by number; returns those whose key has another type."""
        places = fields // _STEP
        if self._known.are_all_set(places):
            return []
        new = fields[~self._known.are_set(places)]
        retyped, types, numbers = self._numbers.retyped, self._types, self._numbers
        if not types and retyped.isdisjoint(new.tolist()):
            # A shard that is opened: its files may have thousands of fields.
            self._known[new // _STEP] = 1
            return []
        plain: list[int] = []
        contested: list[int] = []
        for number in new.tolist():
            is_plain = number not in retyped and numbers.field(number).measurement not in types
            (plain if is_plain else contested).append(number)
        # First, because the types of a measurement are made of the fields that are known.
        self._known[np.array(plain, np.int64) // _STEP] = 1
        others = []
        for number in contested:
            measurement, key, field_type = numbers.field(number)
            if self.fix_type(measurement, key, field_type) is not field_type:
                others.append(number)
        return others

    def refused(self) -> list[int]:
        """Numbers of fields whose keys may have another type here; their values do not count."""
        return [number for number in self._numbers.retyped if not self._known[number // _STEP]]

    def check(self, fields: Int64s) -> None:
        """Raise FieldTypeConflict when the key of a field has another type here; fields seen first get theirs fixed."""
        for number in self.fix_numbers(fields):
            measurement, key, field_type = self._numbers.field(number)
            raise FieldTypeConflict(type_conflict(measurement, key, field_type, self.of(measurement)[key]))

    def forget(self, measurement: str) -> None:
        """Forget the fields of a measurement."""
        self._known[np.array(self._numbers.of(measurement), np.int64) // _STEP] = 0
        self._types.pop(measurement, None)
